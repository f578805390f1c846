//! Bindings that match every message.

use std::collections::BTreeMap;

use super::take_one;

/// Destinations, each with the number of its bindings.
#[derive(Debug)]
pub(super) struct Fanout<Q>(BTreeMap<Q, u32>);

impl<Q: Clone + Ord> Fanout<Q> {
    pub(super) fn new() -> Self {
        Self(BTreeMap::new())
    }

    pub(super) fn insert(&mut self, queue: Q) {
        *self.0.entry(queue).or_default() += 1;
    }

    pub(super) fn remove(&mut self, queue: &Q) {
        take_one(&mut self.0, queue);
    }

    pub(super) fn route(&self, queues: &mut Vec<Q>) {
        queues.extend(self.0.keys().cloned());
    }
}
