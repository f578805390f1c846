//! One journal per node: segments, group commit, recovery.
//!
//! Many streams append their records to one journal, and each record is on disk before its append is acknowledged. The
//! journal stores opaque bytes. Its owners know what they mean and which records are live.
//!
//! ```text
//!   append ──> waiting ──> writer: one write, one fdatasync ──> done, done, done …
//!                │               │
//!   read ────────┴───────────────┴──> segments  00000000000000000007.journal …
//!                                        ^  │
//!                              new one   │  │  nothing live in it or before it
//!                                        │  v
//!                                      spares   allocated ahead, recycled
//! ```
//!
//! | file | what is in it |
//! |---|---|
//! | `journal.rs` | [`Journal`]: open, append, read, release, close |
//! | `options.rs`, `error.rs` | the configuration; the errors of opening, appending and reading |
//! | `record.rs` | [`Record`], its [`Payload`], its [`Position`], and its [`RecordHead`] |
//! | `state.rs` | the state that appends, reads and the writer share under one lock: positions, pending and live records |
//! | `writer.rs` | the writer thread, which does the group commit |
//! | `waits.rs` | [`DiskWait`]: the operation that the writer waits for, to detect a hung disk |
//! | `segment_pool.rs` | the segment pool: a thread that preallocates files and recycles dead segments |
//! | `turns.rs` | [`Turns`]: runs the work of both threads step by step, for a simulation |
//! | `recovery.rs` | crash recovery: truncates a torn tail, and refuses any other corruption |
//! | `dead.rs` | [`FoundDead`]: the dead records found during recovery, counted by segment |
//! | `beginning.rs` | the marker file that names the oldest required segment |
//! | `segment.rs`, `scan.rs` | a segment file; scans its records |
//! | `index.rs` | the index of a sealed segment's record headers, which saves a scan during recovery |
//! | `format.rs`, `layout.rs` | the on-disk format, and the file names |
//! | `verify.rs` | [`fn@verify`]: checks a journal offline |
//! | `relocate.rs` | [`fn@relocate`]: moves a journal to another directory; [`remove_spares`]: frees disk space |
//! | `disk.rs`, `system_disk.rs`, `read_only_disk.rs` | [`Disk`]: the disk trait, and its real and read-only implementations |
//! | `watched_disk.rs` | [`WatchedDisk`]: tracks reads in flight, to detect a hung disk |
//! | `statistics.rs` | the journal's statistics, for metrics |
//! | `atomic_file.rs` | replaces small files beside the journal atomically |
//! | `fuzz.rs` | fuzzes segment records, for `cargo xtask fuzz` |
//!
//! Invariants:
//!
//! - Reopening the journal finds every acknowledged record, or fails.
//! - A batch is written only after the previous one is on disk; a segment is created only after all earlier ones are.
//! - Segments are deleted oldest first, without gaps: a record outlives all records that were appended before it.
//! - A segment is deleted only after nothing on disk marks it as required.
//! - A failed sync is never retried: every later append is refused.
//! - No thread holds the lock during disk I/O, and appends never wait for the disk.

pub mod atomic_file;
mod beginning;
mod dead;
mod disk;
mod error;
mod format;
#[cfg(feature = "fuzz")]
pub mod fuzz;
mod index;
mod journal;
mod layout;
mod options;
mod read_only_disk;
mod record;
mod recovery;
mod relocate;
mod scan;
mod segment;
mod segment_pool;
mod state;
mod statistics;
mod system_disk;
mod turns;
mod verify;
mod waits;
mod watched_disk;
mod writer;

pub use dead::FoundDead;
pub use disk::{Disk, DiskFile, DiskLock, Hand};
pub use error::{AppendError, OpenError, ReadError};
pub use format::record_bytes;
pub use journal::{Journal, RoomWanted, SegmentUse};
pub use options::Options;
pub use read_only_disk::ReadOnlyDisk;
pub use record::{Payload, Position, Record, RecordHead};
pub use recovery::is_journal;
pub use relocate::{relocate, remove_spares};
pub use segment::Visit;
pub use statistics::{SYNC_BOUNDS, Statistics, Syncs};
pub use system_disk::SystemDisk;
pub use turns::Turns;
pub use verify::{IndexReport, Report, SegmentReport, TornTail, verify, verify_and_report};
pub use waits::DiskWait;
pub use watched_disk::WatchedDisk;
