//! Queues whose next message is to be read from the log first.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound,
};

use ferrymq_queue::QueueId;

/// The waiting queues, indexed by queue, as they take turns, and by awaited entry, as one read serves all its queues.
#[derive(Default)]
pub(super) struct Unread {
    by_queue: BTreeMap<QueueId, u64>,
    by_entry: BTreeSet<(u64, QueueId)>,
}

impl Unread {
    /// Records that `queue` waits for `entry`, in place of any earlier one.
    pub(super) fn insert(&mut self, queue: QueueId, entry: u64) {
        self.remove(queue);
        self.by_queue.insert(queue, entry);
        self.by_entry.insert((entry, queue));
    }

    pub(super) fn remove(&mut self, queue: QueueId) {
        if let Some(entry) = self.by_queue.remove(&queue) {
            self.by_entry.remove(&(entry, queue));
        }
    }

    pub(super) fn waiting_for(&self, entry: u64) -> Vec<QueueId> {
        self.by_entry.range((entry, QueueId::MIN)..=(entry, QueueId::MAX)).map(|(_, queue)| *queue).collect()
    }

    /// The queue whose turn it is after this one's.
    pub(super) fn next_after(&self, queue: QueueId) -> Option<QueueId> {
        let after = self.by_queue.range((Bound::Excluded(queue), Bound::Unbounded)).next();
        after.or_else(|| self.by_queue.first_key_value()).map(|(next, _)| *next)
    }
}
