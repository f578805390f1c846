//! Consumers that a leader has given up along with their node. The node may only be partitioned, so for a while their
//! queues are neither purged nor auto-deleted when another consumer leaves. Queues from which it held messages without
//! a consumer are not purged either.

use std::collections::{BTreeMap, BTreeSet};

use ferrymq_queue::QueueId;
use ferrymq_replication::NodeId;

use super::leader_state::LOOKS_PUT_OFF;

/// Missing consumers by queue and node, with whether the last check missed them too. A queue of `None` means all
/// queues: the node never resynced with this leader.
#[derive(Default)]
pub(super) struct Missed(BTreeMap<(Option<QueueId>, NodeId), bool>);

impl Missed {
    /// Records that `node` was given up while it had a consumer of `queue`.
    pub(super) fn consumer(&mut self, node: NodeId, queue: QueueId) {
        self.0.insert((Some(queue), node), false);
    }

    /// Records that `node` was given up before it had resynced. A check that found it unheard counts towards its grace
    /// period.
    pub(super) fn unheard(&mut self, node: NodeId, was_unheard: bool) {
        self.0.insert((None, node), was_unheard);
    }

    /// Forgets a node that has resynced.
    pub(super) fn told(&mut self, node: NodeId) {
        self.0.retain(|(_, of), _| *of != node);
    }

    /// Runs a check: forgets the consumers that the last check missed too.
    pub(super) fn look(&mut self) {
        self.0.retain(|_, was_missed| !std::mem::replace(was_missed, true));
    }

    /// None of them was missed at a look so far.
    pub(super) fn forget_looks(&mut self) {
        self.0.values_mut().for_each(|was_missed| *was_missed = false);
    }

    /// Whether `node` is recorded as missing.
    pub(super) fn has(&self, node: NodeId) -> bool {
        self.0.keys().any(|(_, of)| *of == node)
    }

    /// Whether a missing consumer of `queue` may come back.
    pub(super) fn may_consume(&self, queue: QueueId) -> bool {
        let has = |of: Option<QueueId>| self.0.range((of, NodeId::MIN)..=(of, NodeId::MAX)).next().is_some();
        has(None) || has(Some(queue))
    }
}

/// Nodes that were given up with unsettled messages of a queue, which a get or a cancelled consumer may still hold
/// there, and how many checks have missed each. Only purges wait for them: they prevent no deletion and postpone no
/// check.
#[derive(Default)]
pub(super) struct Holders(BTreeMap<(QueueId, NodeId), u32>);

impl Holders {
    /// Records that `node` was given up while it held messages of `queue`.
    pub(super) fn note(&mut self, node: NodeId, queue: QueueId) {
        self.0.insert((queue, node), 0);
    }

    /// Forgets a node that has resynced.
    pub(super) fn told(&mut self, node: NodeId) {
        self.0.retain(|(_, of), _| *of != node);
    }

    /// Runs a check: forgets the nodes that the last check missed too. Nodes in `running` get the same extra time as
    /// for a consumer.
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

    /// Whether a missing node may hold messages of `queue`.
    pub(super) fn may_hold(&self, queue: QueueId) -> bool {
        self.0.range((queue, NodeId::MIN)..=(queue, NodeId::MAX)).next().is_some()
    }
}
