//! Empties the queues of tokens at the end, and counts what was in them.

use ferrymq_core::Settlement;
use ferrymq_testkit::Chance;

use super::{
    Tokens,
    topology::{EXPIRING, QUEUES, RANKED, RANKED_LENGTH, WORK},
};
use crate::{
    clients::name,
    front_end::{Ask, Connection},
    world::lock,
};

impl Tokens {
    /// Takes all that is ready. Returns whether every queue was empty already.
    pub(crate) async fn take_inventory(&self, chance: &mut Chance) -> bool {
        let Some((_, connection)) = self.clients.connect(chance) else { return false };
        let mut were_empty = true;
        for queue in QUEUES {
            were_empty &= connection.ask(|answer| Ask::Count(name(queue), answer)).await == Some(Some(0));
            // That one must become empty by itself.
            if queue != EXPIRING {
                were_empty &= self.empty(&connection, queue).await == 0;
            }
        }
        were_empty
    }

    /// Returns how many messages it took.
    async fn empty(&self, connection: &Connection, queue: u32) -> usize {
        // A token whose acceptance is lost could be dead-lettered, and would count twice.
        let settlement = if queue == WORK { Settlement::Discard } else { Settlement::Accept };
        let (mut taken, mut priorities) = (Vec::new(), Vec::new());
        while let Some(Some(gotten)) = connection.ask(|answer| Ask::Get(name(queue), answer)).await {
            let delivery = gotten.delivery;
            let seen = self.see(queue, &delivery);
            lock(&self.ledger).count(seen, settlement);
            taken.push(delivery.id);
            if queue == RANKED && !delivery.redelivered {
                priorities.push(delivery.message.annotations.and_then(|annotations| annotations.priority));
            }
        }
        if priorities.contains(&None) || !priorities.iter().rev().is_sorted() {
            self.clients.complain(format!("queue {queue} delivered its priorities in this order: {priorities:?}"));
        }
        let count = taken.len();
        connection.tell(Ask::Settle(taken, settlement));
        count
    }

    /// Complains where a queue had more than its length allows.
    pub(crate) fn check_length(&self) {
        let length = lock(&self.ledger).counted_in(RANKED) as u64;
        if length > RANKED_LENGTH {
            self.clients.complain(format!("queue {RANKED} took {length} messages, and its limit is {RANKED_LENGTH}"));
        }
    }
}
