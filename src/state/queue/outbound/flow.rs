//! The ordered flow of messages from a shard to one queue, and the guard that deduplicates them at that queue.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::{QueueId, Target};

/// A cluster's id in eight bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ClusterTag(u64);

impl ClusterTag {
    /// Returns the tag of a cluster: FNV-1a of its id.
    #[must_use]
    pub fn of(cluster_id: &str) -> Self {
        let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
        Self(cluster_id.bytes().fold(0xcbf2_9ce4_8422_2325, step))
    }
}

/// One history of a shard. A shard that may have lost the end of its log needs a new incarnation, because it reuses
/// sequences.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Incarnation {
    /// Its cluster.
    pub cluster: ClusterTag,
    /// Its number there.
    pub shard: u32,
}

/// The messages that one incarnation of a shard has routed to one queue, in order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Flow {
    pub(crate) target: Target,
    pub(crate) source: Incarnation,
}

impl Flow {
    /// Returns the target queue. Its messages go to the shard that has this queue now.
    #[must_use]
    pub fn queue(&self) -> QueueId {
        self.target.queue
    }
}

/// The outcome of a flow's messages, up to a sequence.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt {
    /// The flow.
    pub flow: Flow,
    pub(crate) upto: u64,
    /// The sequences that the queue refused because it was full.
    pub(crate) refused: BTreeSet<u64>,
    /// The queue is gone.
    pub(crate) is_gone: bool,
}

impl Receipt {
    /// Whether the queue has taken all of the messages.
    #[must_use]
    pub fn has_taken_all(&self) -> bool {
        !self.is_gone && self.refused.is_empty()
    }
}

/// Guards by target queue and source. They are deleted with the target queue.
pub(crate) type Guards = BTreeMap<QueueId, BTreeMap<Incarnation, Guard>>;

/// A queue's deduplication state for a flow. Every shipment starts at the front of its flow, so no sequence is skipped.
#[derive(Debug, Default, Clone, Serialize, Deserialize)]
pub(crate) struct Guard {
    pub(crate) upto: u64,
    /// Refusals that the source may not have recorded yet.
    pub(crate) refused: BTreeSet<u64>,
    /// The last sequence that was dropped from `refused`.
    forgotten: u64,
}

impl Guard {
    /// Drops the refusals before the front of the flow.
    pub(crate) fn forget_before(&mut self, front: u64) {
        let kept = self.refused.split_off(&front);
        self.forgotten = self.refused.last().copied().unwrap_or(self.forgotten);
        self.refused = kept;
    }

    /// Forgotten sequences count as refused. Only a source that was rolled back acts on that answer, and a retry is
    /// better than a lost message.
    pub(crate) fn may_have_refused(&self, sequence: u64) -> bool {
        sequence <= self.forgotten || self.refused.contains(&sequence)
    }
}
