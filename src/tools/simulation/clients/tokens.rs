//! Programs that move tokens between queues of several shards, and keep a ledger of that.
//!
//! | file | what is in it |
//! |---|---|
//! | `tokens/topology.rs` | the queues, and the ways into them |
//! | `tokens/moving.rs` | publishes and transactions |
//! | `tokens/policies.rs` | changes of the rules, and the limit of the dead-letter queue |
//! | `tokens/inventory.rs` | what is in the queues at the end |

mod inventory;
mod moving;
mod policies;
mod topology;

use std::sync::{Arc, Mutex, atomic::AtomicU64};

use ferrymq_core::Delivery;
use ferrymq_testkit::{Chance, Ledger, Sighting};
use tokio::{
    sync::Notify,
    task::JoinSet,
    time::{sleep, timeout},
};

use super::{Clients, Producer};
use crate::{Story, world::lock};

/// Programs that commit transactions at the same time.
const MOVERS: u64 = 3;
/// About how many milliseconds a commit over several shards takes.
const COMMIT_TAKES: u64 = 25;

/// The clients that move tokens. Clones share one ledger.
#[derive(Clone)]
pub(crate) struct Tokens {
    pub(crate) clients: Clients,
    pub(crate) ledger: Arc<Mutex<Ledger>>,
    /// Policies change the rules of the queues, and the dead-letter queue is often full.
    pub(crate) changes_rules: bool,
    /// How many policies are known to have been set.
    pub(crate) policies_set: Arc<AtomicU64>,
    story: Story,
    /// Notified when a commit begins.
    committing: Arc<Notify>,
}

impl Tokens {
    pub(crate) fn new(clients: Clients, story: Story, changes_rules: bool) -> Self {
        Self {
            clients,
            ledger: Arc::default(),
            changes_rules,
            policies_set: Arc::default(),
            story,
            committing: Arc::default(),
        }
    }

    /// Returns clients of a restored cluster, with a copy of the ledger.
    pub(crate) fn restored(&self, clients: Clients) -> Self {
        Self { clients, ledger: Arc::new(Mutex::new(lock(&self.ledger).clone())), ..self.clone() }
    }

    /// Moves tokens until the clients stop.
    pub(crate) async fn run(self, mut chance: Chance) {
        // The first declaration raises the level, while other clients are at work.
        sleep(chance.millis(100, 2000)).await;
        loop {
            let Some(producer) = self.connect(&mut chance).await else { return };
            if topology::declare(&producer, self.changes_rules).await {
                break;
            }
        }
        self.story.tell("tokens begin to move");
        let mut programs = JoinSet::new();
        programs.spawn(self.clone().publish(chance.branch(0)));
        for number in 1..=MOVERS {
            programs.spawn(self.clone().transact(chance.branch(number)));
        }
        if self.changes_rules {
            programs.spawn(self.clone().change_rules(chance.branch(MOVERS + 1)));
        }
        programs.join_all().await;
    }

    /// Waits until a commit is between any two of its steps, if one begins soon. A fault at a random time seldom hits one.
    pub(crate) async fn until_within_commit(&self, chance: &mut Chance) {
        if timeout(chance.millis(200, 3000), self.committing.notified()).await.is_ok() {
            sleep(chance.millis(1, COMMIT_TAKES)).await;
        }
    }

    /// Waits a little and connects; returns none once the clients are to stop.
    async fn connect(&self, chance: &mut Chance) -> Option<Producer<'_>> {
        loop {
            sleep(chance.millis(1, 200)).await;
            if self.clients.is_to_stop() {
                return None;
            }
            if let Some((_, connection)) = self.clients.connect(chance) {
                return Some(Producer::new(&self.clients, connection));
            }
        }
    }

    /// Records a delivery.
    fn see(&self, queue: u32, delivery: &Delivery) -> Sighting {
        let message = &delivery.message;
        // What cannot be read was never published.
        let token =
            str::from_utf8(&message.body).ok().and_then(|text| text.trim_end().parse().ok()).unwrap_or(usize::MAX);
        let death =
            message.annotations.as_ref().and_then(|annotations| annotations.deaths.first()).map(|death| death.reason);
        if death.is_some() != (queue == topology::DEAD) {
            self.clients.complain(format!("token {token} came from queue {queue}, and its death is {death:?}"));
        }
        let sighting = Sighting { token, queue, message: delivery.id.message, death, at: self.story.now() };
        lock(&self.ledger).see(sighting);
        sighting
    }
}
