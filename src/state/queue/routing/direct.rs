//! Bindings whose key must equal the routing key.

use std::collections::{BTreeSet, HashMap};

/// Destinations by key.
#[derive(Debug)]
pub(super) struct Direct<Q>(HashMap<String, BTreeSet<Q>>);

impl<Q: Clone + Ord> Direct<Q> {
    pub(super) fn new() -> Self {
        Self(HashMap::new())
    }

    pub(super) fn insert(&mut self, key: &str, queue: Q) {
        self.0.entry(key.to_owned()).or_default().insert(queue);
    }

    pub(super) fn remove(&mut self, key: &str, queue: &Q) {
        if let Some(queues) = self.0.get_mut(key) {
            queues.remove(queue);
            if queues.is_empty() {
                self.0.remove(key);
            }
        }
    }

    pub(super) fn route(&self, key: &str, queues: &mut Vec<Q>) {
        queues.extend(self.0.get(key).into_iter().flatten().cloned());
    }
}
