//! What a backup is: for each shard a base and an index.

use serde::{Deserialize, Serialize};

/// A backup that is complete: what it names is in the archive.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Backup {
    /// Its name.
    pub name: String,
    /// What it was made for, by whoever asked: the uid of a resource. Another one of the same name is another backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub made_for: Option<String>,
    /// The id of the cluster that it is of.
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
    /// Whether a backup can have this name, which is part of the name of an object: up to 253 letters, digits, `-`, `_` and
    /// `.`, of which the first is no dot.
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
    /// The last entry that is in the backup as a whole.
    pub upto: u64,
    /// Of the state after that entry: see [`StateDigest`](crate::StateDigest).
    pub digest: String,
    /// Of the entries behind that, up to this one, the backup has what was published, and nothing that was settled. None where
    /// there are none, and in backups of earlier versions, which do not look at it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub published_upto: Option<u64>,
}

impl ShardCut {
    /// The last entry that a restore reads.
    #[must_use]
    pub fn last(&self) -> u64 {
        self.published_upto.map_or(self.upto, |last| last.max(self.upto))
    }
}

/// Whose archive it is.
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
