//! Writes this cluster's archive, and restores from another cluster's.
//!
//! ```text
//!   a group that this node leads --committed entries--> archiver.rs --parts of the log--> Archive
//!                                --a state-----------> base.rs -----bases---------------> Archive
//!   a backup: every leader makes a base, then a cut, then an end (job.rs); one node gathers them
//!
//!   Archive --base, parts of the log--> replay.rs --> the catalogue of a new cluster, its shards
//! ```
//!
//! | file | what is in it |
//! |---|---|
//! | `backups.rs` | [`Backups`]: the state that archiving, backups and restores share |
//! | `archiver.rs` | [`Archiver`]: uploads the next part of each group's log, and a base (snapshot) if one is needed |
//! | `archive_progress.rs` | the archiving progress of a group's log, and the entries that remain |
//! | `backlog.rs` | the age of the unarchived entries |
//! | `astray.rs` | detects shards whose archive has diverged: it has entries that this cluster lacks |
//! | `archive_client.rs` | the archive client: tracks failures, and paces retries |
//! | `base.rs` | writes a base, or finds a substitute for it |
//! | `gap.rs` | marks a log gap in the archive while the base that closes it is written |
//! | `job.rs`, `cut.rs` | the task that backs up one shard; the base and the cut that it produces |
//! | `noted.rs` | `archived.json`: saves each group's archiving progress for the next start |
//! | `figures.rs` | [`ArchiveFigures`]: the archive's statistics, for metrics |
//! | `prune.rs` | deletes the objects that no backup needs |
//! | `prunes.rs` | runs one prune at a time, and one more if backups are removed meanwhile |
//! | `reading.rs` | retries a read while the archive is briefly unavailable |
//! | `replay.rs` | replays a shard's archived log in order, without gaps, up to the requested end |
//! | `source.rs`, `source_error.rs` | selects the bases and log ends for a restore; the errors of that selection |
//! | `source/folders.rs` | selects the folder to restore from if several clusters have had the same name |
//! | `source/absent.rs` | finds shards that a restore needs and the archive lacks |
//! | `source/backed_up.rs` | checks that a restore to the latest state or to a point in time includes all earlier backups |
//! | `source/brought_back.rs` | detects whether an archive may mix two histories after volumes were rolled back |
//! | `source/cut.rs` | a backup's range of a shard: everything up to its cut, and the publishes after it |
//! | `source/ends.rs` | fixes the log ends for a restore to the latest state or to a future time |
//! | `source/gone.rs` | shards that were removed after the restore time, and whose archives may end before it |
//! | `source/heirs.rs` | the source of a shard that replaced an abandoned one |
//! | `source/history.rs` | checks that a folder continues the whole history of an earlier one |
//! | `source/others.rs` | warns of other folders with the same name: an earlier one may have more, a later one is ignored |
//! | `source/shard.rs`, `source/catalogue.rs` | selects the base and the log end of one shard; replays the catalogue |
//! | `continuous.rs` | continuous archiving on this node, and its reports to peers |
//! | `coordinator.rs` | coordinates a backup of the whole cluster |
//! | `pruning.rs` | prunes in the background, and resumes after a failure or a restart |
//! | `restore.rs` | restores a shard of a new cluster from an archive |
//! | `restore/overdue.rs` | reports messages of restored logs that are already past their retention |
//! | `restore/progress.rs` | the progress that one restore attempt passes to the next |
//! | `restore/room.rs` | backpressure: a restore waits while compaction frees space |
//! | `retention.rs` | log retention: keeps unarchived entries on disk, up to a limit |
//! | `search.rs` | searches an archive for the restore source of a new cluster |
//! | `fixture.rs` | archive contents for tests |
//!
//! Nothing here waits for clients, and no client for anything here: docs/decisions/0016-what-a-backup-is-made-of.md.

mod archive_client;
mod archive_progress;
mod archiver;
mod astray;
mod backlog;
mod backups;
mod base;
mod continuous;
mod coordinator;
mod cut;
mod figures;
#[cfg(test)]
mod fixture;
mod gap;
mod job;
pub(crate) mod noted;
mod prune;
mod prunes;
mod pruning;
mod reading;
mod replay;
mod restore;
mod retention;
mod search;
mod source;
mod source_error;

use std::{sync::Arc, time::Duration};

use ferrymq_archive::{Archive, ArchiveError};
use ferrymq_replication::task;
use tokio::{sync::Mutex, time::timeout};

pub(crate) use archiver::Archiver;
pub(crate) use astray::Astray;
pub(crate) use backups::Backups;
pub(crate) use base::{digest, is_passing};
pub use figures::{ArchiveFigures, BackupState, BackupView, LAG_BOUNDS};
pub(crate) use job::{BackupStep, Jobs, ShardBackup};
pub(crate) use prune::prune;
pub(crate) use reading::{read_patiently, read_to_restore};
pub(crate) use replay::{Replay, ReplayError};
pub(crate) use restore::is_only_overdue;
pub(crate) use source::{Found, base_before, find_in};
pub use source::{RestoreTarget, absent_shards};
pub use source_error::SourceError;

/// How long it may take to open an archive.
const OPENED_WITHIN: Duration = Duration::from_secs(60);

/// Opens an archive with the current settings, because credentials may change. Cheap to clone.
#[derive(Clone)]
pub struct ArchiveOpener {
    open: Arc<dyn Fn() -> Result<Archive, String> + Send + Sync>,
    /// Held by the opening thread, so that at most one thread can hang.
    turn: Arc<Mutex<()>>,
}

impl ArchiveOpener {
    /// `open` opens the archive and may block. Its error is a sentence.
    pub fn new(open: impl Fn() -> Result<Archive, String> + Send + Sync + 'static) -> Self {
        Self { open: Arc::new(open), turn: Arc::default() }
    }

    /// Opens the archive on a blocking thread, because a directory may be on an unresponsive file server.
    pub(crate) async fn open(&self) -> Result<Archive, String> {
        let this = self.clone();
        let opened = async move {
            let turn = this.turn.clone().lock_owned().await;
            let open = move || {
                let opened = (this.open)();
                drop(turn);
                opened
            };
            task::blocking(open).await.unwrap_or_else(|error| Err(error.to_string()))
        };
        let seconds = OPENED_WITHIN.as_secs();
        let late = |_| format!("cannot open the archive: there was no answer within {seconds} s");
        timeout(OPENED_WITHIN, opened).await.map_err(late)?
    }
}

/// Where a node archives what it leads.
#[derive(Clone)]
pub struct Archiving {
    /// The cluster's archive.
    pub archive: ArchiveOpener,
    /// The cluster's name, for people to read.
    pub cluster: String,
    /// The maximum bytes of unarchived log that this node retains on disk.
    pub most_held_bytes: u64,
    /// This node's upload limit in bytes per second; `None` means unlimited.
    pub most_bytes_a_second: Option<u64>,
}

/// Something was not archived.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ArchivingError {
    /// The archive cannot be opened.
    #[error("{0}")]
    Open(String),
    /// The archive refused.
    #[error(transparent)]
    Archive(#[from] ArchiveError),
    /// Reading from the local disk or replica failed.
    #[error("cannot read what is to be archived: {0}")]
    Read(#[from] std::io::Error),
    /// Another node leads the shard, and must archive it.
    #[error("another broker leads shard {0} now")]
    NotLeader(u32),
    /// This node cannot confirm that it still leads the shard. This is not a failure of the archive.
    #[error("no majority of the mirrors of shard {0} follows its leader: bring back the brokers that are away")]
    NoMajority(u32),
    /// The local replica has stalled. This is not a failure of the archive either.
    #[error(
        "the leader of shard {0} has applied nothing for minutes: look at its disk, and whether its mirrors are there"
    )]
    NotApplied(u32),
    /// The archive already has different data at this position.
    #[error(transparent)]
    Astray(#[from] Astray),
    /// The log that waited for a base was dropped, and the base is useless without it.
    #[error("more came in shard {0} than may wait for the base that ends its gap")]
    Outrun(u32),
    /// The previous leader wrote a base during the search for the archive's end. The next step searches again.
    #[error("the archive of shard {0} got another base while its end was looked for")]
    Overtaken(u32),
    /// Log entries between a backup's base and its end were dropped.
    #[error("the archive got a gap in shard {0} while its backup was made; it begins anew")]
    Broken(u32),
}
