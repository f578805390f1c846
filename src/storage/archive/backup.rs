//! The backup manifest: a base and an index for each shard.

use serde::{Deserialize, Serialize};

/// The manifest of a complete backup. Everything it refers to is in the archive.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Backup {
    /// Its name.
    pub name: String,
    /// The uid of the resource that the requester made it for. Another resource with the same name means another
    /// backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub made_for: Option<String>,
    /// The id of the backed-up cluster.
    pub cluster_id: String,
    /// The version of the brokers that made it.
    pub version: String,
    /// When it was begun, in milliseconds since 1970.
    pub began_at: u64,
    /// When the last of its cuts was made, in milliseconds since 1970.
    pub ended_at: u64,
    /// The cut: the catalogue first, and then each shard.
    pub shards: Vec<ShardCut>,
    /// Bytes of its bases, before they are compressed.
    pub bytes: u64,
}

impl Backup {
    /// Returns whether `name` is a valid backup name, which becomes part of an object name: up to 253 letters, digits,
    /// `-`, `_` and `.`, not starting with a dot.
    #[must_use]
    pub fn is_name(name: &str) -> bool {
        let fits = |it: char| it.is_ascii_alphanumeric() || matches!(it, '-' | '.' | '_');
        (1..=253).contains(&name.len()) && name.chars().all(fits) && !name.starts_with('.')
    }
}

/// Where a backup ends in a shard.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ShardCut {
    /// The shard; 0 is the catalogue.
    pub group: u32,
    /// The base that a restore begins with.
    pub base: String,
    /// The last entry that the backup includes in full.
    pub upto: u64,
    /// The digest of the state after entry `upto`: see [`StateDigest`](crate::StateDigest).
    pub digest: String,
    /// From the entries after `upto` up to this index, the backup includes publishes but no settlements. `None` if
    /// there are no such entries, and in backups of earlier versions, which ignore this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub published_upto: Option<u64>,
    /// The backup leaves out the copies of dead letters and delayed messages that this shard sent after this entry. `None`
    /// below level 9: nothing is left out then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub forwarded_upto: Option<u64>,
}

impl ShardCut {
    /// The last entry that a restore reads.
    #[must_use]
    pub fn last(&self) -> u64 {
        self.published_upto.map_or(self.upto, |last| last.max(self.upto))
    }
}

/// Identifies the cluster that owns an archive.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClusterRecord {
    /// The cluster's id.
    pub cluster_id: String,
    /// Its name, for people to read.
    pub name: String,
    /// When its archive was begun, in milliseconds since 1970.
    pub began_at: u64,
}
