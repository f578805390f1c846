//! A `basic.get` reads its session's own writes through a dead-letter exchange too.
//!
//! Programs reject a message and look into the dead-letter queue at once. The letter needs three commits to get there, so a get that
//! finds nothing waits for it, briefly, and looks again.

use std::{
    mem,
    sync::{Mutex, PoisonError},
};

use ferrymq_queue::QueueId;
use tokio::time::timeout;

use super::Session;
use crate::timeouts::FOR_DEAD_LETTERS;

/// The number of queues that are remembered.
const RECENT: usize = 8;

/// The last queues, with their shards, that a session has published to or rejected from since its last empty get.
#[derive(Default)]
pub(super) struct RecentWrites(Mutex<Vec<(QueueId, u32)>>);

impl RecentWrites {
    fn add(&self, queues: &[(QueueId, u32)]) {
        let mut recent = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        for queue in queues.iter().take(RECENT) {
            recent.retain(|known| known != queue);
            recent.truncate(RECENT - 1);
            recent.insert(0, *queue);
        }
    }

    fn take(&self) -> Vec<(QueueId, u32)> {
        mem::take(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl Session {
    /// Records a publish or a rejection, of which a dead letter may come.
    pub(super) fn note_write(&self, queues: &[(QueueId, u32)]) {
        if self.node.catalogue.has_queue_rules() {
            self.recent_writes.add(queues);
        }
    }

    /// Waits until the dead letters of this session's recent writes have arrived, and returns whether there may be any.
    /// A shard without a leader delays one get for each write, and fails none.
    pub(super) async fn await_own_dead_letters(&self) -> bool {
        let dead_letters =
            |queue| self.configuration(queue).is_some_and(|it| it.attributes.dead_letter_exchange.is_some());
        let mut sources = self.recent_writes.take();
        sources.retain(|(queue, _)| dead_letters(*queue));
        if sources.is_empty() {
            return false;
        }
        let arrivals = sources.into_iter().map(|(queue, shard)| self.node.shards.until_forwarded(shard, queue));
        let _ = timeout(FOR_DEAD_LETTERS, futures::future::join_all(arrivals)).await;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_queues_are_remembered_and_each_once() {
        let (recent, queue) = (RecentWrites::default(), |number| (QueueId::new(number).unwrap(), 1));
        (1..=20).chain([15]).for_each(|number| recent.add(&[queue(number)]));
        assert_eq!(recent.take(), [15, 20, 19, 18, 17, 16, 14, 13].map(queue));
        assert_eq!(recent.take(), []);
    }
}
