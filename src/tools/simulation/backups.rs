//! Backups that are asked for while faults are thrown.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use ferrymq_broker::BackupState;
use ferrymq_testkit::{Chance, Event};
use tokio::time::{sleep, timeout};

use crate::{
    clients::{Clients, Tokens},
    world::lock,
};

/// Backups of a seed, at most: each writes the states of all shards.
const MOST: u32 = 3;
const ANSWER_WITHIN: Duration = Duration::from_secs(5);

/// A backup of which a broker said that it is complete.
#[derive(Clone)]
pub(crate) struct Backup {
    pub(crate) name: String,
    /// So many events of the history were before it was asked for first.
    pub(crate) events_before: usize,
    /// When that was, in milliseconds of the story.
    pub(crate) began: u64,
}

/// The backups that are complete. Cheap to clone; the same ones.
#[derive(Clone, Default)]
pub(crate) struct Backups(Arc<Mutex<Vec<Backup>>>);

impl Backups {
    /// Has backups made, one after the other, from when something was confirmed to this queue, and tokens move where there
    /// are any, until the clients stop.
    pub(crate) async fn make(self, clients: Clients, tokens: Option<Tokens>, queue: u32, mut chance: Chance) {
        let is_confirmed =
            |(_, event): &(u64, Event)| matches!(event, Event::Confirmed { queue: of, .. } if *of == queue);
        let has_begun = || {
            lock(&clients.history).events().iter().any(is_confirmed)
                && tokens.as_ref().is_none_or(|tokens| lock(&tokens.ledger).has_commit_since(0))
        };
        while !clients.is_to_stop() && !has_begun() {
            sleep(Duration::from_millis(200)).await;
        }
        for number in 0..MOST {
            sleep(chance.millis(0, 4000)).await;
            let events_before = lock(&clients.history).events().len();
            let backup = Backup { name: format!("backup-{number}"), events_before, began: clients.reach.now() };
            if !complete(&clients, &backup.name, &mut chance).await {
                return;
            }
            lock(&self.0).push(backup);
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        lock(&self.0).is_empty()
    }

    /// Any of them.
    pub(crate) fn pick(&self, chance: &mut Chance) -> Option<Backup> {
        chance.pick(lock(&self.0).as_slice()).cloned()
    }
}

/// Asks a broker for a backup for as long as that gets on there, and then any; false where the clients stop before it is complete.
async fn complete(clients: &Clients, name: &str, chance: &mut Chance) -> bool {
    while !clients.is_to_stop() {
        let up: Vec<_> = lock(&clients.directory).iter().flatten().cloned().collect();
        let asked = chance.pick(&up);
        while !clients.is_to_stop() {
            sleep(chance.millis(100, 300)).await;
            let Some((process, node)) = asked.cloned() else { break };
            let name = name.to_owned();
            let view = timeout(ANSWER_WITHIN, process.spawn(async move { node.back_up(&name, None).await })).await;
            let Ok(Ok(Ok(view))) = view else { break };
            match view.state {
                BackupState::Running => {}
                BackupState::Completed => return true,
                BackupState::Failed => break,
            }
        }
    }
    false
}
