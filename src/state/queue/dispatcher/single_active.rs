//! Single active consumer: which one of a queue's consumers gets its messages.

use std::cmp::Reverse;

use super::Dispatcher;
use crate::ConsumerKey;

/// How many milliseconds the next consumer waits for the messages of a consumer that has left, so that it gets them in
/// order. The wait is bounded because a cancelled consumer may keep its messages indefinitely.
const TAKEOVER_WITHIN: u64 = 2000;

impl Dispatcher {
    /// Returns the active consumer as of the last dispatch, or `None` if the queue has no single active consumer.
    #[must_use]
    pub fn active(&self) -> Option<ConsumerKey> {
        self.active.filter(|key| self.consumers.contains_key(key))
    }

    /// Restores the consumer that was active under an earlier leader, unless another one is active by now.
    pub fn keep_active(&mut self, key: ConsumerKey) {
        self.active.get_or_insert(key);
    }

    /// Returns the one consumer that may get messages now.
    pub(super) fn elect(&mut self) -> Option<ConsumerKey> {
        // A consumer that holds messages was active under the previous leader.
        if self.active.is_none() {
            self.active = self.consumers.keys().copied().find(|key| self.holdings.count(*key) > 0);
        }
        let best = self.consumers.values().min_by_key(|attached| (Reverse(attached.consumer.priority), attached.since));
        let mut next = &best?.consumer;
        match self.active.map(|key| self.consumers.get(&key).map(|attached| &attached.consumer)) {
            Some(Some(active)) if active.priority >= next.priority => next = active,
            Some(Some(active)) if self.holdings.count(active.key) > 0 => return None,
            Some(None) if self.holdings.len() > 0 => {
                let takeover = *self.takeover.get_or_insert(self.now.saturating_add(TAKEOVER_WITHIN));
                if self.now < takeover {
                    return None;
                }
            }
            _ => {}
        }
        (self.active, self.takeover) = (Some(next.key), None);
        self.active
    }
}
