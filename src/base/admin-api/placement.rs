//! Where a node is; emptying it, and taking it out of its cluster; giving up what it took with it, and what most took.

use serde::{Deserialize, Serialize};

/// `PUT /admin/v1/draining`, asked of any node that serves: another node is to be emptied, or to have its share again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Draining {
    /// Its place in the StatefulSet.
    pub ordinal: u32,
    /// Whether it is to be emptied.
    pub draining: bool,
}

/// `PUT /admin/v1/zone`, asked of any node that serves: where another node is. What is to survive the loss of a zone is kept
/// in several: shards that are in fewer than they could be are moved.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ZoneOfNode {
    /// Its place in the StatefulSet.
    pub ordinal: u32,
    /// What may be lost together with it: a zone, a rack, a room.
    pub zone: String,
}

/// `DELETE /admin/v1/nodes`, asked of any node that serves: another node, which was emptied, is none any more. It must be
/// stopped then, and never be started again with the data that it has.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeRemoval {
    /// Its place in the StatefulSet.
    pub ordinal: u32,
}

/// `DELETE /admin/v1/shards`, asked of any node that serves: a shard of which no majority can come back, as the volumes of too
/// many of its mirrors are gone, is given up. Its queues go on with what is left of it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ShardRemoval {
    /// Its number, as in [`ShardView`](crate::ShardView).
    pub shard: u32,
    /// Only says what would become of its queues.
    #[serde(default)]
    pub dry_run: bool,
    /// The [fingerprint](ShardLoss::fingerprint) of a dry run: it is refused where something else is left by now. An earlier build
    /// passes over it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fingerprint: Option<String>,
}

/// What becomes of the queues of a shard that is given up.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ShardLoss {
    /// For people: which queues, what they go on with, and what may be missing.
    pub message: String,
    /// Stands for what they go on with. An earlier build does not say it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fingerprint: Option<String>,
}

/// `POST /admin/v1/recovery`, asked of a node that has its data where most others lost theirs at one time: the cluster goes on with
/// what this one has. The node is started again for that.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RecoveryRequest {
    /// Does it; else it is only said what the cluster would go on with.
    #[serde(default)]
    pub yes: bool,
}

/// What a cluster goes on with that lost most of its volumes at one time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RecoveryView {
    /// For people: its queues.
    pub queues: String,
    /// When the last change was made that the node has, in milliseconds since 1970, where that can be told.
    pub newest: Option<u64>,
    /// For people: what may be missing, a sentence each.
    pub missing: Vec<String>,
    /// For people: what becomes of the other nodes, a sentence each.
    pub others: Vec<String>,
}
