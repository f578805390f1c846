//! What a leader doubts of a node after a connection broke: what it handed out over that may not have arrived.

use std::collections::{BTreeMap, HashMap, HashSet};

use ferrymq_queue::{ConsumerKey, Dispatcher, QueueId, Unsettled};

use crate::link::Claims;

/// A node was asked to tell anew what its consumers hold. What it was taken to hold at that moment is in doubt, as the
/// hand-outs note.
pub(super) struct Doubt {
    /// Answers of this epoch settle it.
    epoch: u64,
    attached: Vec<(QueueId, ConsumerKey)>,
}

impl Doubt {
    /// Doubts what a node holds by these hand-outs.
    pub(super) fn new(epoch: u64, node: u64, dispatchers: &mut HashMap<QueueId, Dispatcher>) -> Self {
        let mut attached = Vec::new();
        for (queue, dispatcher) in dispatchers {
            dispatcher.doubt(node);
            attached.extend(dispatcher.keys().filter(|key| key.node == node).map(|key| (*queue, key)));
        }
        Self { epoch, attached }
    }

    pub(super) fn is_settled_by(&self, claims: &Claims) -> bool {
        claims.epoch >= self.epoch
    }

    /// Consumers that the node does not take to be attached.
    pub(super) fn gone(self, claims: &Claims) -> Vec<(QueueId, ConsumerKey)> {
        let there: HashSet<u64> = claims.attachments.iter().map(|attachment| attachment.consumer).collect();
        self.attached.into_iter().filter(|(_, key)| !there.contains(&key.consumer)).collect()
    }
}

/// What a node does not have of what it was taken to hold, by queue: all that is in doubt still when it has told everything, but
/// for what its gets may yet find that they took.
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
