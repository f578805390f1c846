//! What a node writes into its cluster's archive, and reads from another's.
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
//! | `backups.rs` | [`Backups`]: what archiving, backups and restores share |
//! | `archiver.rs` | [`Archiver`]: the next part of each group's log, and bases where it needs them |
//! | `place.rs` | how far a group's log is archived, and what waits behind that |
//! | `backlog.rs` | since when that waits |
//! | `astray.rs` | shards of which the archive has what this cluster has not |
//! | `contact.rs` | whether the archive does what is asked, and when it may be asked again |
//! | `base.rs` | a base, written; or what stands in for it |
//! | `gap.rs` | a gap, noted in the archive while its base is written |
//! | `job.rs`, `cut.rs` | a shard's part in a backup: as a task, and what is made |
//! | `noted.rs` | how far each group's log was archived, noted for the next start |
//! | `figures.rs` | [`ArchiveFigures`]: how it is with the archive |
//! | `prune.rs` | what no backup needs goes |
//! | `prunes.rs` | one prune at a time, and one more for the backups that are removed meanwhile |
//! | `reading.rs` | a read, tried again where the archive is away for a moment |
//! | `replay.rs` | the log of a shard, read back: in order, without a hole, up to the end that is wanted |
//! | `source.rs`, `source_error.rs` | which bases and ends make a cluster as it was, and why none do |
//! | `source/folders.rs` | which folder that is taken from, where several clusters have had a name |
//! | `source/absent.rs` | the shards that a restore needs, and of which an archive has nothing |
//! | `source/backed_up.rs` | whether a restore to the last moment, or to a time, has all that the backups before it have |
//! | `source/brought_back.rs` | whether the shards of an archive may be of two histories |
//! | `source/cut.rs` | what a backup has of a shard: all up to its cut, and what was published behind that |
//! | `source/gone.rs` | shards that went after the time that is restored to, and whose archives may end before it |
//! | `source/history.rs` | whether a folder goes on with all that an earlier one has |
//! | `source/others.rs` | what is told of other folders of that name: an earlier one may have more, a later one is passed over |
//! | `source/shard.rs`, `source/catalogue.rs` | the base and the end of one shard; the catalogue, replayed |
//! | `continuous.rs` | what this node archives |
//! | `coordinator.rs` | backups of the cluster |
//! | `pruning.rs` | how what no backup needs goes from the archive, also after a failure or a stop |
//! | `restore.rs` | a shard of a new cluster, made of what an archive has |
//! | `retention.rs` | what stays on the disk because it is not archived yet, and its bound |
//! | `search.rs` | the search in an archive for what a new cluster begins with |
//!
//! Nothing here waits for clients, and no client for anything here: docs/decisions/0016-what-a-backup-is-made-of.md.

mod archiver;
mod astray;
mod backlog;
mod backups;
mod base;
mod contact;
mod continuous;
mod coordinator;
mod cut;
mod figures;
#[cfg(test)]
mod fixture;
mod gap;
mod job;
pub(crate) mod noted;
mod place;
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

/// Opens an archive, with what is known of it now: credentials may have changed. Cheap to clone.
#[derive(Clone)]
pub struct ArchiveOpener {
    open: Arc<dyn Fn() -> Result<Archive, String> + Send + Sync>,
    /// Held by the thread that opens it: where that hangs, no other one does.
    turn: Arc<Mutex<()>>,
}

impl ArchiveOpener {
    /// What opens it, and may block; an error is a sentence.
    pub fn new(open: impl Fn() -> Result<Archive, String> + Send + Sync + 'static) -> Self {
        Self { open: Arc::new(open), turn: Arc::default() }
    }

    /// Not on a thread that serves: a directory may be on a file server that does not answer.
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
    /// Most bytes of the log that are kept on this node's disk because they are not archived yet.
    pub most_held_bytes: u64,
    /// Most bytes that this node gives to the archive a second; as many as there are where there is none.
    pub most_bytes_a_second: Option<u64>,
}

/// Something was not archived.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ArchivingError {
    /// It cannot be opened.
    #[error("{0}")]
    Open(String),
    /// The archive refused.
    #[error(transparent)]
    Archive(#[from] ArchiveError),
    /// This node's own disk, or its replica.
    #[error("cannot read what is to be archived: {0}")]
    Read(#[from] std::io::Error),
    /// It is another one's to archive.
    #[error("another broker leads shard {0} now")]
    NotLeader(u32),
    /// Whether it is still this node's to archive is not known. That says nothing of the archive.
    #[error("no majority of the mirrors of shard {0} follows its leader: bring back the brokers that are away")]
    NoMajority(u32),
    /// Its replica here stands still. That says nothing of the archive either.
    #[error(
        "the leader of shard {0} has applied nothing for minutes: look at its disk, and whether its mirrors are there"
    )]
    NotApplied(u32),
    /// Something else is in the place of what is to be archived.
    #[error(transparent)]
    Astray(#[from] Astray),
    /// The log that waited for a base was let go of, and that base is of no use without it.
    #[error("more came in shard {0} than may wait for the base that ends its gap")]
    Outrun(u32),
    /// Who led before has written a base while it was looked where the archive ends. The next step looks anew.
    #[error("the archive of shard {0} got another base while its end was looked for")]
    Overtaken(u32),
    /// Some of the log was let go of between a backup's base and its end.
    #[error("the archive got a gap in shard {0} while its backup was made; it begins anew")]
    Broken(u32),
}
