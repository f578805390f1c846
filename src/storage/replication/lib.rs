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
//! | `group.rs` | [`Group`]: one replica of one shard, and all that may be asked of it |
//! | `group/view.rs`, `group/members.rs` | what it knows of its group; how the members are changed |
//! | `group/requests.rs`, `group/upkeep.rs` | what other replicas ask of it; how its log is kept short |
//! | `group/unanswered.rs` | how many of their requests openraft is given while it answers none |
//! | `archived.rs`, `refill.rs` | what an archive takes of a replica, and what a new one is made of from it, or from a replica |
//! | `left.rs` | what is left of a group that never has a majority again |
//! | `machine.rs` | [`Machine`]: what is replicated; how entries reach it, how it is saved and restored |
//! | `store.rs` | [`Store`]: the journal, opened and sorted by group; upkeep |
//! | `cleaning.rs`, `rewriting.rs` | how many old segments are emptied, and how |
//! | `log.rs`, `log_index.rs`, `kept.rs` | a group's log in the journal, and what the machine needs of it; where all that lies |
//! | `log/storage.rs`, `log/moving.rs` | that log, as openraft reads and writes it, and what of it is written again |
//! | `log/marks.rs`, `log/reading.rs` | its vote and its marks; how its entries are read while they may move |
//! | `log/scrub.rs` | [`Scrub`]: its entries are read only to see that they are still there |
//! | `snapshot.rs`, `incoming.rs`, `state.rs` | a machine's state as a file, and as it comes in from another replica; a piece of it in memory at a time |
//! | `seal.rs` | what is remembered of a snapshot's file, by which it is checked as it is sent or archived |
//! | `outgoing.rs` | snapshots that are on their way to other replicas, for which the log is kept |
//! | `page_file.rs` | pages of long tables that nobody looks at, on the disk for as long as the process runs |
//! | `damage.rs` | [`Damage`]: what the disk no longer has as it was written, and who is told |
//! | `verify.rs` | [`verify_snapshots`]: looks at snapshots offline, and whether they reach their [`Logs`] |
//! | `network.rs` | [`Transport`], and the messages between replicas |
//! | `election.rs`, `runtime.rs` | the time that an election is left on slow disks; openraft's runtime, which allows for that |
//! | `majority.rs` | how many are a majority |
//! | `clock.rs` | [`Clock`]: the time that commands are stamped with |
//! | `codec.rs` | entries, votes and messages as bytes: our own, versioned |
//! | `disk_reader.rs` | [`DiskReader`]: threads that read much of the disk |
//! | `task.rs`, `blocking.rs` | tasks and the time of day, as tokio has them or as a simulation does; work that waits for the disk |
//! | `simulation/` | what a simulation puts in their place, and promises that are broken on purpose |
//! | `types.rs` | names for openraft's types, which leave this crate nowhere |
//! | `fuzz.rs` | any bytes as what replicas tell each other and keep, for `cargo xtask fuzz` |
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
mod kept;
mod left;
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
