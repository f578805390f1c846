//! The status of a node and of its cluster.

use serde::{Deserialize, Serialize};

use crate::{ArchiveView, RestorationView};

/// The lifecycle phase of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// It has no data and belongs to no cluster. It asks its peers to let it join, and waits for a request to form a
    /// cluster.
    Unformed,
    /// It was admitted to the cluster and is receiving its data.
    Joining,
    /// It has data, and looks for the rest of its cluster.
    Starting,
    /// It serves clients.
    Serving,
    /// It hands its work over and will stop.
    Stopping,
}

/// `GET /admin/v1/node`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeStatus {
    /// Its place in the StatefulSet.
    pub ordinal: u32,
    /// Its identity: a UUID, written when its data directory was made.
    pub uuid: String,
    /// Its lifecycle phase.
    pub phase: Phase,
    /// Why it is in that phase, as a sentence.
    pub message: String,
    /// The cluster it belongs to.
    pub cluster_id: Option<String>,
    /// Its id in that cluster; never reused for another node.
    pub node_id: Option<u64>,
    /// Whether that cluster was ever formed, according to the node's local state: `false` if the node was only assigned
    /// its membership. `None` if it does not know.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub formed: Option<bool>,
    /// The number of brokers that have started a catalogue in which the cluster is not formed yet. Only the catalogue's
    /// leader reports this, and only while all of them follow it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub begun_by: Option<u32>,
    /// The subdirectory of its data directory in which it last set its data aside. That may be the last copy of
    /// something, so it is reported until the node has been refilled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub set_aside: Option<String>,
    /// The shard in which scrubbing is stopped at damaged or unreadable data. `None` does not prove that all data is
    /// intact: a restart forgets a fault, and an earlier build reports none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub faulty_shard: Option<u32>,
    /// The version that runs.
    pub version: String,
    /// The usage of its data disk, if known.
    #[serde(default)]
    pub disk: Option<DiskUse>,
    /// The certificates that it serves with.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub certificates: Vec<CertificateView>,
    /// Its archiving status; `None` if it does not archive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archive: Option<ArchiveView>,
    /// The progress of the restore, if the cluster is restored from another's archive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restoration: Option<RestorationView>,
}

/// How full a disk is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DiskUse {
    /// Bytes used, by the broker or anything else.
    pub used_bytes: u64,
    /// Bytes used plus bytes still available to the broker.
    pub capacity_bytes: u64,
}

/// A certificate that a node serves with.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CertificateView {
    /// Its purpose.
    pub purpose: CertificatePurpose,
    /// Its serial number in hexadecimal; `None` if there is no usable certificate.
    pub serial: Option<String>,
    /// Its expiry, in seconds since the epoch.
    pub not_after: Option<u64>,
    /// What is wrong with its files. The previous certificate then stays in use.
    pub problem: Option<String>,
}

/// What a certificate is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum CertificatePurpose {
    /// Listeners for clients.
    Clients,
    /// Links between brokers, and the admin API.
    Cluster,
}

/// `GET /admin/v1/cluster`, sent to any serving node. Other nodes answer `409 NotFormed`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClusterStatus {
    /// The cluster's id.
    pub cluster_id: String,
    /// The node that leads the catalogue.
    pub catalogue_leader: Option<u64>,
    /// Its nodes, by number.
    pub nodes: Vec<NodeView>,
    /// Its shards, by number.
    pub shards: Vec<ShardView>,
    /// Messages in all queues.
    pub messages: u64,
    /// Queues in all virtual hosts.
    pub queues: u64,
    /// Its feature level. Features of a higher level are not used yet, because not every node supports them.
    #[serde(default)]
    pub level: u32,
    /// The default number of mirrors of a queue; `None` if the node's build does not report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default_mirrors: Option<u8>,
    /// This broker's [stamp](crate::UserTaken::stamp) of the user with full permissions; empty unless there is exactly
    /// one such user. `None` if the broker is too old to report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user_stamp: Option<String>,
}

impl ClusterStatus {
    /// Returns whether `shard` has a leader and a reachable quorum. A leader that loses its quorum is still reported as
    /// the leader. A reachable voter that lags counts, because it catches up by itself.
    #[must_use]
    pub fn is_led(&self, shard: &ShardView) -> bool {
        let answers = |voter: u64| self.nodes.iter().any(|node| node.id == voter && node.reachable);
        let is_there = |voter: u64| shard.in_sync.contains(&voter) || answers(voter);
        let has_majority = |side: &Vec<u64>| side.iter().filter(|voter| is_there(**voter)).count() > side.len() / 2;
        shard.leader.is_some() && shard.sides().iter().all(has_majority)
    }

    /// How many shards are not [led](Self::is_led).
    #[must_use]
    pub fn shards_without_leader(&self) -> usize {
        self.shards.iter().filter(|shard| !self.is_led(shard)).count()
    }
}

/// A node, as its cluster sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeView {
    /// Its number.
    pub id: u64,
    /// Its place in the StatefulSet.
    pub ordinal: u32,
    /// Its identity.
    pub uuid: String,
    /// Its zone, if it has one.
    pub zone: Option<String>,
    /// It is reachable from the node that answered the call.
    pub reachable: bool,
    /// The version that it runs, where known.
    pub version: Option<String>,
    /// Shards that it leads.
    pub leaders: u32,
    /// The number of shards that it holds or is assigned a replica of, excluding the catalogue. While it is draining,
    /// this includes leaderless shards, which it may still hold.
    pub replicas: u32,
    /// It is being drained. Once it holds no replicas, it can be removed.
    #[serde(default)]
    pub draining: bool,
}

/// A shard, as its cluster sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ShardView {
    /// Its number; 0 is the catalogue.
    pub id: u32,
    /// The nodes that are to hold it.
    pub placed_on: Vec<u64>,
    /// The nodes that vote in it now.
    pub voters: Vec<u64>,
    /// The old and the new voters, set only during a membership change. Each set needs its own majority.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sides: Vec<Vec<u64>>,
    /// The node that leads it.
    pub leader: Option<u64>,
    /// The voters that have all that is committed, or nearly.
    pub in_sync: Vec<u64>,
    /// It has a leader, its voters are as placed, and all of them are in sync.
    pub healthy: bool,
    /// No queue uses its number of mirrors, so it is removed if it blocks draining a node.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub removable: bool,
}

impl ShardView {
    /// Returns the voter sets that each need a majority: the voters, or the old and the new ones during a membership
    /// change.
    #[must_use]
    pub fn sides(&self) -> &[Vec<u64>] {
        if self.sides.is_empty() { std::slice::from_ref(&self.voters) } else { &self.sides }
    }
}

/// `GET /admin/v1/safe-to-stop`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Safety {
    /// Without this node, each of its shards still has a quorum that is in sync and connected.
    pub safe: bool,
    /// Why not, as a sentence.
    pub reason: String,
}
