//! A session's requests do not overtake its own dead letters.
//!
//! Programs reject a message and look into the dead-letter queue at once. The letter needs three commits to get there, so a get that
//! finds nothing waits for it, briefly, and looks again. An unbind, a deletion or a purge waits before it begins: the letter would
//! be dropped without its route or target.

use std::{
    collections::BTreeMap,
    mem,
    sync::{Mutex, MutexGuard, PoisonError},
};

use ferrymq_queue::QueueId;
use tokio::time::timeout;

use super::Session;
use crate::timeouts::{ATTEMPT, FOR_DEAD_LETTERS};

/// The number of queues that are remembered.
const RECENT: usize = 8;
/// The number of queues whose rejections a removal waits for.
const REJECTED_FROM: usize = 64;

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

/// The last queues with a dead-letter exchange that a session has rejected from, and that no removal has waited for since.
#[derive(Default)]
pub(super) struct Rejections {
    count: u64,
    /// The number of the last rejection, by queue and shard.
    last: BTreeMap<(QueueId, u32), u64>,
}

impl Rejections {
    fn add(&mut self, source: (QueueId, u32)) {
        self.count += 1;
        self.last.insert(source, self.count);
        if self.last.len() > REJECTED_FROM {
            let oldest = self.last.values().min().copied();
            self.last.retain(|_, number| Some(*number) != oldest);
        }
    }
}

impl Session {
    fn rejections(&self) -> MutexGuard<'_, Rejections> {
        self.rejections.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn has_dead_letter_exchange(&self, queue: QueueId) -> bool {
        self.configuration(queue).is_some_and(|it| it.attributes.dead_letter_exchange.is_some())
    }

    /// Records a rejection that is in its outbox or has taken effect. The queue is looked up now, as its dead letters may outlive it.
    pub(super) fn note_rejection(&self, source: (QueueId, u32)) {
        self.note_write(&[source]);
        let is_known = self.rejections().last.contains_key(&source);
        if is_known || self.has_dead_letter_exchange(source.0) {
            self.rejections().add(source);
        }
    }

    /// Waits until the dead letters of this session's rejections have arrived. Letters that are held up delay one removal, and fail
    /// none: it may be what frees a full disk.
    pub(super) async fn await_rejected(&self) {
        let sources = self.rejections().last.clone();
        let Some(latest) = sources.values().max().copied() else { return };
        let arrivals = sources.into_keys().map(|(queue, shard)| self.node.shards.until_forwarded(shard, queue));
        let _ = timeout(ATTEMPT, futures::future::join_all(arrivals)).await;
        // They are forgotten only now, so that a removal on another channel waits too.
        self.rejections().last.retain(|_, number| *number > latest);
    }

    /// Records a publish or a rejection, of which a dead letter may come.
    pub(super) fn note_write(&self, queues: &[(QueueId, u32)]) {
        if self.node.catalogue.has_queue_rules() {
            self.recent_writes.add(queues);
        }
    }

    /// Waits until the dead letters of this session's recent writes have arrived, and returns whether there may be any.
    /// A shard without a leader delays one get for each write, and fails none.
    pub(super) async fn await_own_dead_letters(&self) -> bool {
        let mut sources = self.recent_writes.take();
        sources.retain(|(queue, _)| self.has_dead_letter_exchange(*queue));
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
