//! Requests to set a node's zone, drain and remove a node, give up a lost shard, and recover from the loss of most
//! nodes.

use serde::{Deserialize, Serialize};

/// `PUT /admin/v1/draining`, sent to any serving node: starts or cancels draining another node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Draining {
    /// Its place in the StatefulSet.
    pub ordinal: u32,
    /// Whether to drain it.
    pub draining: bool,
}

/// `PUT /admin/v1/zone`, sent to any serving node: sets another node's zone. Data must be in several zones to survive
/// the loss of one, so shards that span fewer zones than they could are moved.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ZoneOfNode {
    /// Its place in the StatefulSet.
    pub ordinal: u32,
    /// Its failure domain: a zone, a rack, a room.
    pub zone: String,
}

/// `DELETE /admin/v1/nodes`, sent to any serving node: removes another, drained node from the cluster. That node must
/// then be stopped, and never be restarted with its data.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeRemoval {
    /// Its place in the StatefulSet.
    pub ordinal: u32,
}

/// `DELETE /admin/v1/shards`, sent to any serving node: gives up a shard that cannot regain a quorum because too many
/// of its mirrors lost their volumes. Its queues continue with the remaining data.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ShardRemoval {
    /// Its number, as in [`ShardView`](crate::ShardView).
    pub shard: u32,
    /// Only reports what would happen to its queues.
    #[serde(default)]
    pub dry_run: bool,
    /// The [fingerprint](ShardLoss::fingerprint) from a dry run. The request is refused if the remaining data has
    /// changed since. An earlier build ignores this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fingerprint: Option<String>,
}

/// What becomes of the queues of a shard that is given up.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ShardLoss {
    /// For people: which queues are affected, what they keep, and what may be missing.
    pub message: String,
    /// Identifies the data that the queues keep. An earlier build does not report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fingerprint: Option<String>,
}

/// `POST /admin/v1/recovery`, sent to a node that still has its data after most others lost theirs at once. The node
/// restarts, and the cluster continues with its data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RecoveryRequest {
    /// Performs the recovery. If `false`, only reports what the cluster would keep.
    #[serde(default)]
    pub yes: bool,
}

/// What a cluster keeps after losing most of its volumes at once.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RecoveryView {
    /// For people: its queues.
    pub queues: String,
    /// The time of the latest change that the node has, in milliseconds since 1970, if known.
    pub newest: Option<u64>,
    /// For people: what may be missing, a sentence each.
    pub missing: Vec<String>,
    /// For people: what becomes of the other nodes, a sentence each.
    pub others: Vec<String>,
}
