//! Whole clusters in one process, on one thread a seed, whose disks, links and clocks fail as the seed says.
//!
//! ```text
//!   seed ──> schedule.rs ──> world.rs: brokers, each a process with a disk ── links ── the others
//!               │               ^
//!               │ faults.rs ────┘     clients.rs ──> front_end.rs, in a broker's process
//!               ▼                         │
//!            healed, drained        history (testkit) ──> what was promised, and was it kept?
//! ```
//!
//! | file | what is in it |
//! |---|---|
//! | `schedule.rs` | [`simulate`]: a seed from beginning to end |
//! | `plan.rs` | what a seed has, beside what all have |
//! | `world.rs`, `broker.rs`, `condition.rs` | the cluster: brokers that are started, killed, compared and healed |
//! | `faults.rs`, `coverage.rs` | [`Fault`]: what goes wrong; [`Coverage`]: how often it hit something |
//! | `throwing.rs` | how faults are thrown, and how they end |
//! | `removing.rs` | a broker that is taken out while it runs |
//! | `disk.rs`, `network.rs`, `pipe.rs` | disks and links between the brokers and the simulation |
//! | `clients.rs`, `front_end.rs` | programs that publish and consume |
//! | `clients/tokens.rs`, `audit.rs` | tokens that move by transactions, dead letters and delays, and where they are at the end |
//! | `store.rs`, `backups.rs`, `restoring.rs` | an archive, backups in it, and a cluster that is made of it |
//! | `reach.rs` | whose deliveries are promised to stay with them |
//! | `served.rs` | which consumers get something |
//! | `story.rs` | what happened, for people and for comparing two runs |
//!
//! Invariant: two runs of a seed are the same, to the last byte on every link. Time is tokio's, paused: it goes on when
//! nothing else can. What is random follows from the seed (`follow_seed` of the testkit).

mod audit;
mod backups;
mod broker;
mod clients;
mod condition;
mod coverage;
mod disk;
mod faults;
mod front_end;
mod network;
mod pipe;
mod plan;
mod reach;
mod removing;
mod restoring;
mod schedule;
mod served;
mod store;
mod story;
mod throwing;
mod world;

pub use coverage::Coverage;
pub use faults::Fault;
pub use ferrymq_replication::simulation::Flaw;
pub(crate) use network::Links;
pub use plan::{RULES_CHANGE_FROM, has_tokens};
pub use schedule::{Outcome, simulate};
pub(crate) use story::Story;

/// What was wrong, as a sentence.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Failure(pub String);
