//! A session's requests do not overtake its own dead letters.
//!
//! Programs reject a message and look into the dead-letter queue at once. The letter needs three commits to get there, so a get that
//! finds nothing waits for it, briefly, and looks again. An unbind, a deletion or a purge waits before it begins: the letter would
//! be dropped without its route or target.

use std::{
    collections::BTreeMap,
    sync::{MutexGuard, PoisonError, atomic::Ordering},
    time::Duration,
};

use ferrymq_queue::QueueId;
use futures::future::join_all;
use tokio::time::timeout;

use super::Session;
use crate::timeouts::{ATTEMPT, FOR_DEAD_LETTERS};

/// The number of queues that a session remembers.
const MOST_SOURCES: usize = 64;

/// The last queues in which a session may have caused dead letters that no request has waited for yet.
#[derive(Default)]
pub(super) struct Sources {
    writes: u64,
    /// The number of the last write, by queue and shard.
    last: BTreeMap<(QueueId, u32), u64>,
}

impl Sources {
    fn add(&mut self, source: (QueueId, u32)) {
        self.writes += 1;
        self.last.insert(source, self.writes);
        if self.last.len() > MOST_SOURCES {
            let oldest = self.last.values().min().copied();
            self.last.retain(|_, number| Some(*number) != oldest);
        }
    }
}

impl Session {
    fn sources(&self) -> MutexGuard<'_, Sources> {
        self.sources.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records a write that is in its outbox or has taken effect. The queue is looked up now, as its dead letters may outlive it.
    pub(super) fn note_source(&self, source: (QueueId, u32)) {
        let is_known = self.sources().last.contains_key(&source);
        if is_known || self.configuration(source.0).is_some_and(|it| it.attributes.dead_letter_exchange.is_some()) {
            self.sources().add(source);
        }
    }

    /// Waits for dead letters before a removal.
    pub(super) async fn await_rejected(&self) {
        self.await_sources(ATTEMPT).await;
    }

    /// Waits for dead letters after an empty get, and returns whether there may be any. The last publish counts too: its queue may
    /// refuse it, or a consumer may be about to reject it.
    pub(super) async fn await_own_dead_letters(&self) -> bool {
        if let Some(queue) = QueueId::new(self.last_published_to.swap(0, Ordering::Relaxed))
            && let Ok(Some(shard)) = self.node.catalogue.read(|it| Some(it.queue_by_id(queue)?.2.shard))
        {
            self.note_source((queue, shard));
        }
        self.await_sources(FOR_DEAD_LETTERS).await
    }

    /// Letters that are held up delay one request, and fail none: it may be what frees a full disk.
    async fn await_sources(&self, limit: Duration) -> bool {
        let sources = self.sources().last.clone();
        let Some(latest) = sources.values().max().copied() else { return false };
        let arrivals = sources.into_keys().map(|(queue, shard)| self.node.shards.until_forwarded(shard, queue));
        let _ = timeout(limit, join_all(arrivals)).await;
        // They are forgotten only now, so that a request on another channel waits too.
        self.sources().last.retain(|_, number| *number > latest);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_source_with_the_oldest_write_is_forgotten_first() {
        let (mut sources, queue) = (Sources::default(), |number| (QueueId::new(number).unwrap(), 1));
        (1..=MOST_SOURCES as u64).chain([1, 1000]).for_each(|number| sources.add(queue(number)));
        assert_eq!([1, 2, 3, 1000].map(|number| sources.last.contains_key(&queue(number))), [true, false, true, true]);
    }
}
