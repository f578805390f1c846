//! Shards: Raft groups over one journal.
//!
//! ```text
//!   Group::propose ──> openraft ──> log.rs ──────> the node's one journal (group commit)
//!                         │  ╲
//!                         │   network.rs ──> Transport ──> the same group on other nodes
//!                         ▼
//!                      machine.rs ──> Machine::apply, on every replica, in the same order
//! ```
//!
//! | file | what is in it |
//! |---|---|
//! | `group.rs` | [`Group`]: one replica of one shard, and its API |
//! | `group/view.rs`, `group/members.rs` | a replica's view of leader, voters and in-sync replicas; membership changes |
//! | `group/requests.rs`, `group/reconcile.rs` | handles Raft requests from other replicas; triggers snapshots and purges the log |
//! | `group/unanswered.rs` | limits the unanswered heartbeats and votes that are passed to openraft |
//! | `archived.rs`, `refill.rs` | exports entries and state to an archive; builds a new replica from an archive or another replica |
//! | `left.rs` | recovers the remaining data of a group that has lost its quorum for good |
//! | `machine.rs` | [`Machine`]: the replicated state machine; applies entries, saves and restores it |
//! | `store.rs` | [`Store`]: the open journal with its records sorted by group, and its maintenance |
//! | `cleaning.rs`, `rewriting.rs` | compaction: chooses old segments, and rewrites their live records |
//! | `log.rs`, `log_index.rs`, `live_entries.rs` | a group's Raft log in the journal; its index; purged entries that are still live |
//! | `log/storage.rs`, `log/moving.rs` | openraft's log storage; moves entries during compaction |
//! | `log/marks.rs`, `log/reading.rs` | the vote and the purge markers; reads entries that compaction may move meanwhile |
//! | `log/scrub.rs` | [`Scrub`]: reads entries only to detect corruption |
//! | `snapshot.rs`, `incoming.rs`, `state.rs` | snapshot files; receives a snapshot from another replica; streams a state in chunks |
//! | `seal.rs` | remembers a snapshot's checksum, to verify the file while it is sent or archived |
//! | `outgoing.rs` | tracks snapshots in flight to other replicas, and retains the log for them |
//! | `page_file.rs` | a temporary file for the cold pages of long tables |
//! | `damage.rs` | [`Damage`]: reports corrupt or missing data on disk |
//! | `verify.rs` | [`verify_snapshots`]: checks snapshots offline, and that no gap separates them from their [`Logs`] |
//! | `network.rs` | [`Transport`], and the messages between replicas |
//! | `election.rs`, `runtime.rs` | election timeouts on slow disks; the openraft runtime that extends them |
//! | `majority.rs` | the size of a quorum |
//! | `clock.rs` | [`Clock`]: the timestamps of commands |
//! | `codec.rs` | our own versioned encoding of entries, votes and messages |
//! | `disk_reader.rs` | [`DiskReader`]: a thread pool for bulk disk reads |
//! | `task.rs`, `blocking.rs` | tasks and wall-clock time, real or simulated; runs blocking disk I/O |
//! | `simulation/` | simulated tasks and time, and deliberately injected bugs |
//! | `types.rs` | aliases for openraft's types, which never leave this crate |
//! | `fuzz.rs` | fuzzes Raft messages and stored data, for `cargo xtask fuzz` |
//!
//! Invariants: what is confirmed was synced by a majority; openraft's types reach neither disk nor wire; a group that
//! once had a member set is never initialised again by this crate (see [`Group::initialize`]).

mod archived;
mod blocking;
mod cleaning;
mod clock;
mod codec;
mod damage;
mod disk_reader;
mod election;
#[cfg(feature = "fuzz")]
pub mod fuzz;
mod group;
mod incoming;
mod left;
mod live_entries;
mod log;
mod log_index;
mod machine;
pub mod majority;
mod network;
mod outgoing;
mod page_file;
mod refill;
mod rewriting;
mod runtime;
mod seal;
#[cfg(feature = "simulation")]
pub mod simulation;
mod snapshot;
mod state;
mod store;
pub mod task;
mod types;
mod verify;

pub use archived::{Base, Committed, LogEntry};
pub use clock::{Clock, LatestTime};
pub use damage::Damage;
pub use disk_reader::DiskReader;
pub use group::{Group, GroupView, Leadership, Pending, ProposeError, ReconfigureError, Timing};
pub use log::{Scrub, Scrubbed};
pub use machine::{Applied, Machine};
pub use network::{Lane, Transport, TransportError};
pub use refill::RefillError;
pub use snapshot::SnapshotError;
pub use state::{State, StateReader, in_memory};
pub use store::{OpenError, Store, remove_left_behind};
pub use types::{GroupId, NodeId};
pub use verify::{Logs, SnapshotReport, verify_snapshots};
