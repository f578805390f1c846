//! Consumers that a leader has given up with their node. That may only be cut off: for a while, their queues do not go with
//! another consumer, and are not purged. Nor are those of which it held messages without a consumer.

use std::collections::{BTreeMap, BTreeSet};

use ferrymq_queue::QueueId;
use ferrymq_replication::NodeId;

use super::leader_state::LOOKS_PUT_OFF;

/// By queue and node, whether that was so when it was looked last. No queue stands for all: the node never told this leader.
#[derive(Default)]
pub(super) struct Missed(BTreeMap<(Option<QueueId>, NodeId), bool>);

impl Missed {
    /// A node was given up that had a consumer of this queue.
    pub(super) fn consumer(&mut self, node: NodeId, queue: QueueId) {
        self.0.insert((Some(queue), node), false);
    }

    /// A node was given up that had not told who consumes there. A look at which it was unheard counts towards its time.
    pub(super) fn unheard(&mut self, node: NodeId, was_unheard: bool) {
        self.0.insert((None, node), was_unheard);
    }

    /// A node has told who consumes there.
    pub(super) fn told(&mut self, node: NodeId) {
        self.0.retain(|(_, of), _| *of != node);
    }

    /// Forgets those that were missed the last time too.
    pub(super) fn look(&mut self) {
        self.0.retain(|_, was_missed| !std::mem::replace(was_missed, true));
    }

    /// None of them was missed at a look so far.
    pub(super) fn forget_looks(&mut self) {
        self.0.values_mut().for_each(|was_missed| *was_missed = false);
    }

    /// Whether a node is one of them.
    pub(super) fn has(&self, node: NodeId) -> bool {
        self.0.keys().any(|(_, of)| *of == node)
    }

    /// Whether one of them may come back for a queue.
    pub(super) fn may_consume(&self, queue: QueueId) -> bool {
        let has = |of: Option<QueueId>| self.0.range((of, NodeId::MIN)..=(of, NodeId::MAX)).next().is_some();
        has(None) || has(Some(queue))
    }
}

/// Nodes that were given up with messages of a queue, which a get or a cancelled consumer may still hold there; and at how many
/// looks each was missed. Only purges wait for these: they keep no queue from going, and put off no look for others.
#[derive(Default)]
pub(super) struct Holders(BTreeMap<(QueueId, NodeId), u32>);

impl Holders {
    /// A node was given up that held messages of this queue.
    pub(super) fn note(&mut self, node: NodeId, queue: QueueId) {
        self.0.insert((queue, node), 0);
    }

    /// A node has told what is held there.
    pub(super) fn told(&mut self, node: NodeId) {
        self.0.retain(|(_, of), _| *of != node);
    }

    /// Forgets those that were missed the last time too. Those that are known to run have as much longer as for a consumer.
    pub(super) fn look(&mut self, running: &BTreeSet<NodeId>) {
        self.0.retain(|(_, node), looks| {
            *looks += 1;
            let longer = if running.contains(node) { LOOKS_PUT_OFF } else { 0 };
            *looks <= 1 + longer
        });
    }

    /// None of them was missed at a look so far.
    pub(super) fn forget_looks(&mut self) {
        self.0.values_mut().for_each(|looks| *looks = 0);
    }

    /// Whether one of them may hold messages of a queue.
    pub(super) fn may_hold(&self, queue: QueueId) -> bool {
        self.0.range((queue, NodeId::MIN)..=(queue, NodeId::MAX)).next().is_some()
    }
}
