//! Deliveries that a broken connection to a node may have lost.

use std::collections::{BTreeMap, HashMap, HashSet};

use ferrymq_queue::{ConsumerKey, Dispatcher, QueueId, Unsettled};

use crate::link::ResyncReport;

/// A pending resync of a node. The dispatchers mark all messages that it was believed to hold at the request as in
/// doubt.
pub(super) struct PendingResync {
    /// A report of this epoch or a later one completes the resync.
    epoch: u64,
    attached: Vec<(QueueId, ConsumerKey)>,
}

impl PendingResync {
    /// Marks the unsettled messages of `node` in `dispatchers` as in doubt.
    pub(super) fn new(epoch: u64, node: u64, dispatchers: &mut HashMap<QueueId, Dispatcher>) -> Self {
        let mut attached = Vec::new();
        for (queue, dispatcher) in dispatchers {
            dispatcher.doubt(node);
            attached.extend(dispatcher.keys().filter(|key| key.node == node).map(|key| (*queue, key)));
        }
        Self { epoch, attached }
    }

    pub(super) fn is_settled_by(&self, claims: &ResyncReport) -> bool {
        claims.epoch >= self.epoch
    }

    /// Returns the consumers that the node's report does not list as attached.
    pub(super) fn gone(self, claims: &ResyncReport) -> Vec<(QueueId, ConsumerKey)> {
        let there: HashSet<u64> = claims.attachments.iter().map(|attachment| attachment.consumer).collect();
        self.attached.into_iter().filter(|(_, key)| !there.contains(&key.consumer)).collect()
    }
}

/// Returns the messages that a node was believed to hold but does not, by queue: all that are still in doubt after its
/// full report, except those that its gets in flight may yet receive.
pub(super) fn missing(
    node: u64,
    getting: &[u64],
    dispatchers: &HashMap<QueueId, Dispatcher>,
) -> BTreeMap<QueueId, Vec<Unsettled>> {
    let getting: HashSet<u64> = getting.iter().copied().collect();
    let mut missing = BTreeMap::new();
    for (queue, dispatcher) in dispatchers {
        let doubted = dispatcher.doubted_on(node).filter(|(_, key)| !getting.contains(&key.consumer));
        let mut held: Vec<Unsettled> = doubted.map(|(holding, _)| holding).collect();
        if !held.is_empty() {
            held.sort_unstable();
            missing.insert(*queue, held);
        }
    }
    missing
}
