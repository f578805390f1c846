//! A node: its data, its peers, and the port that front ends call.
//!
//! The path of a message: a front end calls `session.rs`, which routes by the catalogue, and then:
//!
//! ```text
//! client's node: gateway/                                     shard's leader: shard/
//! publish --> publishing.rs --> outbox.rs ------ Submit ----> batcher.rs --> Raft: disks of a majority
//!                                                                                |  commit
//! confirm <-- waiter.rs <-- shard_client.rs <-- Outcomes ---- batcher.rs <-------+
//! deliver <-- consumers.rs <-- consuming.rs <-- Deliver ----- action.rs <-- leader_state.rs (apply)
//! ```
//!
//! Each arrow between the columns is `Peers::send` in `link/peers.rs`, and arrives in `node/dispatch.rs`. If both columns are
//! one node, the message takes the same way, unencoded.
//!
//! Each room has one struct for its duty, which calls only those listed before it: docs/decisions/0061-the-broker-by-duty.md.
//!
//! | room | struct | field | duty |
//! |---|---|---|---|
//! | `local/` | `LocalNode` | `local` | this node's settings, identity, store and tasks |
//! | `link/` | `Peers` | `peers` | messages and calls to any node; known leaders; cluster time |
//! | `metadata/` | `CatalogueClient` | `catalogue` | reads the catalogue and proposes changes; feature levels |
//! | `gateway/` | `ShardClient` | `shards` | requests to any shard; confirms, consumers, backpressure |
//! | `shard/` | `Replicas` | `replicas` | the replicas on this node, and the work of a leader |
//! | `transactions/` | `Transactions` | `transactions` | two-phase commit, and its recovery by leaders |
//! | `clients/` | `Sessions` | `sessions` | logins, open sessions, exclusive queues, readers of logs |
//! | `archiving/` | `Backups` | `backups` | archive, backup, restore |
//! | `lifecycle/` | `Lifecycle` | `lifecycle` | form, join, reconcile, transfer leadership, recover |
//! | `admin/` | `Admin` | `admin` | topics, users, virtual hosts, policies, statistics |
//! | `node/` | `Parts` | | [`Node`]: builds the duties, starts and stops them, dispatches messages |
//! | `overseer/` | | | the ports of the management API and the console; `node/` keeps their state and passes on their calls |
//!
//! | beside the rooms | what is in it |
//! |---|---|
//! | `session.rs` | a client's session |
//! | `access.rs` | permission checks for a session's user |
//! | `refusal.rs` | converts the catalogue's denials to refusals for clients |
//! | `settings.rs`, `timeouts.rs` | a node's settings; timeouts of requests between nodes |
//! | `identity.rs` | a node's identity: `node.json` |
//! | `counters.rs` | message counters, for metrics |
//! | `data/` | opens and verifies the data directory, and sets corrupt data aside |
//! | `fuzz.rs` | fuzzes peer messages and stored data, for `cargo xtask fuzz` |
//!
//! Invariants: a shard's lock may be held while a gateway lock is taken, never the other way round; everything
//! confirmed to a client was applied by its shard; a node never forms a cluster by itself.

mod access;
mod admin;
mod archiving;
mod clients;
mod counters;
mod data;
#[cfg(feature = "fuzz")]
pub mod fuzz;
mod gateway;
mod identity;
mod lifecycle;
mod link;
mod local;
mod metadata;
mod node;
mod overseer;
mod refusal;
mod session;
mod settings;
mod shard;
mod timeouts;
mod transactions;

pub use admin::{
    Binding, DeathCounts, Effective, HostRefusal, HostView, LedShard, MessageCounts, Objects, QueueChurn, QueueFigures,
    QueueInTopic, QueueTotals, QueueView, ShardCounts, Statistics, Topic, TopicList, TopicLog, TopicPage, TopicRefusal,
    TopicView, TransactionCounts, User, UserDeclared, UserPermission, UserRefusal, UserView,
};
pub use archiving::{
    ArchiveFigures, ArchiveOpener, Archiving, BackupState, BackupView, LAG_BOUNDS as ARCHIVE_LAG_BOUNDS, RestoreTarget,
    SourceError, absent_shards,
};
pub use data::{DataProblem, DataReport, FileReport, SetAsideError, VerifyError, verify};
pub use ferrymq_catalogue::{
    ApplyTo, HostSettings, LATEST_LEVEL, Managed, Policy, PolicyKind, TopicPermission, UserLimits, rights::Pattern,
};
pub use ferrymq_replication::Timing;
use ferrymq_replication::majority;
pub use identity::IdentityError;
pub use lifecycle::{
    ClusterView, FirstNode, FirstUser, FormError, Formation, NodeView, Phase, PlacementRefusal, Recovery,
    RestorationView, RestoreOrder, SafeToStop, Scrubbing, ShardLoss, ShardView,
};
pub use link::{Accepting, Connecting, Listener, Lookup, Network, Stream, Tcp, resolve, without_lookup};
#[cfg(feature = "simulation")]
pub use node::ReplicaState;
pub use node::{Node, StartError};
pub use overseer::{Attention, OverseerSettings};
pub use session::Session;
pub use settings::Settings;
pub use shard::ScrubFigures;
