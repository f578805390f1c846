//! The location and status of a cluster's archive, and backups.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

/// The settings of an archive in a broker's configuration file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ArchiveConfiguration {
    /// The store or directory.
    pub destination: ArchiveDestination,
    /// The cluster's folder at the destination: `shop/orders/<uid>`.
    pub folder: String,
    /// A directory of secret files: `access-key-id` and `secret-access-key` for S3, `service-account.json` for Google,
    /// `access-key` for Azure, and `encryption-key` if objects are encrypted. Missing credentials default to those of
    /// the machine or pod. Without the key, objects are not encrypted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secrets: Option<PathBuf>,
    /// Objects are encrypted: without a key nothing is written.
    #[serde(default)]
    pub encrypted: bool,
    /// The maximum bytes of logs kept on disk because they are not archived yet. Defaults to a quarter of the disk.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub most_held_bytes: Option<u64>,
    /// The maximum bytes per second that a broker sends to the archive, before compression.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub most_bytes_a_second: Option<u64>,
}

/// A store or directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase", deny_unknown_fields)]
pub enum ArchiveDestination {
    /// An existing directory, for example on a mounted volume.
    Directory {
        /// The directory.
        path: PathBuf,
    },
    /// A bucket of Amazon S3 or a compatible store.
    S3 {
        /// The bucket.
        bucket: String,
        /// What the names of objects begin with; may be empty.
        #[serde(default)]
        prefix: String,
        /// The URL of the store. Defaults to Amazon's.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        endpoint: Option<String>,
        /// The region. Defaults to `us-east-1`.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        region: Option<String>,
    },
    /// A bucket of Google Cloud Storage.
    Gcs {
        /// The bucket.
        bucket: String,
        /// What the names of objects begin with; may be empty.
        #[serde(default)]
        prefix: String,
    },
    /// A container of Azure Blob Storage.
    Azure {
        /// The storage account.
        account: String,
        /// The container.
        container: String,
        /// What the names of objects begin with; may be empty.
        #[serde(default)]
        prefix: String,
    },
}

/// The archiving status of a node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ArchiveView {
    /// Why archiving fails, as a sentence; `None` if it works.
    pub problem: Option<String>,
    /// When archiving began to fail, in milliseconds since 1970.
    pub failing_since: Option<u64>,
    /// The destination has accepted a write since the node started.
    pub reached: bool,
    /// The destination ignores conditional writes and overwrites existing objects. Archiving continues anyway.
    #[serde(default)]
    pub writes_over: bool,
    /// For the shards that the node leads, everything confirmed before this time is archived. In milliseconds since
    /// 1970.
    pub archived_until: Option<u64>,
    /// How long the oldest unarchived entry of the shards that the node leads has waited, in milliseconds.
    pub lag_milliseconds: u64,
    /// Bytes that are kept on the disk because they are not archived.
    pub held_bytes: u64,
    /// The number of new gaps in the archive since the node started.
    pub gaps: u64,
    /// When the last gap occurred, in milliseconds since 1970.
    pub last_gap_at: Option<u64>,
}

/// `POST /admin/v1/backup`: starts a backup of the whole cluster, or asks for the status of an existing one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackupRequest {
    /// Its name.
    pub name: String,
    /// What it is made for, such as the uid of a resource: [`BackupView::made_for`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub made_for: Option<String>,
}

/// `DELETE /admin/v1/backup`: deletes a backup and the data that no other backup needs. Succeeds if it does not exist.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackupRemoval {
    /// Its name.
    pub name: String,
    /// Deletes the backup only if its [`BackupRequest::made_for`] has this value or is unset. Any other backup of that
    /// name stays.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub made_for: Option<String>,
}

/// The state of a backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupState {
    /// It is being made.
    Running,
    /// It is in the archive.
    Completed,
    /// It was abandoned. Requesting it again starts it over.
    Failed,
}

/// A backup, as the node that makes it knows it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackupView {
    /// Its name.
    pub name: String,
    /// What it was made for, as given in the first request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub made_for: Option<String>,
    /// Its state.
    pub state: BackupState,
    /// Shards that are done; the catalogue is one of them.
    pub shards_done: u32,
    /// The total number of shards.
    pub shards: u32,
    /// Bytes of it so far, before they are compressed.
    pub bytes: u64,
    /// When it was begun, in milliseconds since 1970.
    pub began_at: u64,
    /// When it ended, in milliseconds since 1970.
    pub ended_at: Option<u64>,
    /// Why it failed, or its current step, as a sentence.
    pub message: String,
}

/// The point to which a new cluster is restored from another's archive: a backup, a time, or by default all that is
/// archived.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RestoreOrder {
    /// A backup's name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<String>,
    /// Right before this time, in milliseconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time: Option<u64>,
    /// Skips and lists damaged or missing data.
    #[serde(default)]
    pub allow_partial: bool,
}

/// The progress of a restore from another cluster's archive.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RestorationView {
    /// The folder of the archive.
    pub folder: String,
    /// A description of what is restored from that folder.
    pub what: String,
    /// The total number of shards to restore.
    pub shards: u32,
    /// The number of shards that are not restored yet.
    pub left: u32,
    /// Why some shards are not restored yet, or what is left out of them, one sentence each.
    pub problems: Vec<String>,
    /// What was left out, a sentence each.
    pub missing: Vec<String>,
}
