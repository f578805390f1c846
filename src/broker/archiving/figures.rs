//! Statistics of archiving and backups.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Histogram bounds for the archiving lag, in milliseconds.
pub const LAG_BOUNDS: [u64; 9] = [100, 250, 500, 1000, 2500, 5000, 10_000, 30_000, 120_000];

/// A node's archiving statistics.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ArchiveFigures {
    /// The last error, and since when archiving has been failing, in milliseconds since 1970; `None` if it works.
    pub failing: Option<(String, u64)>,
    /// The destination was reached at least once since the start.
    pub reached: bool,
    /// At startup, the destination was found to overwrite existing objects. Archiving continues anyway.
    pub writes_over: bool,
    /// Everything that the shards led by this node confirmed before this time is archived. In milliseconds since 1970;
    /// `None` until known.
    pub archived_until: Option<u64>,
    /// How long the oldest unarchived entry of the shards led by this node has waited. Counts only the time that this
    /// node has observed, as leader or follower.
    pub lag: Duration,
    /// Bytes of the log that are kept on the disk because they are not archived.
    pub held_bytes: u64,
    /// Bytes of the log that were archived since the start, before they are compressed.
    pub bytes: u64,
    /// Parts of the log that were archived since the start.
    pub parts: u64,
    /// Gaps that occurred since the start because the archive was unreachable for too long.
    pub gaps: u64,
    /// When the last gap came, in milliseconds since 1970.
    pub last_gap_at: Option<u64>,
    /// How long the oldest entry of each part had waited: parts by the bounds 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 120 s, and
    /// those above.
    pub lags: [u64; LAG_BOUNDS.len() + 1],
    /// The sum of those waits.
    pub lag_sum: Duration,
}

/// The state of a backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupState {
    /// It is being made.
    Running,
    /// It is in the archive.
    Completed,
    /// It was given up.
    Failed,
}

/// A backup that this node makes, or has made.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupView {
    /// Its name.
    pub name: String,
    /// What it was made for, as given in the first request.
    pub made_for: Option<String>,
    /// Its state.
    pub state: BackupState,
    /// Shards that are done, the catalogue among them.
    pub shards_done: u32,
    /// The total number of shards.
    pub shards: u32,
    /// Bytes of its bases so far, before they are compressed.
    pub bytes: u64,
    /// When it was begun, in milliseconds since 1970.
    pub began_at: u64,
    /// When it ended, in milliseconds since 1970.
    pub ended_at: Option<u64>,
    /// The reason for its failure, or else its current activity.
    pub message: String,
}
