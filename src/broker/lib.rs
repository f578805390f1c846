//! A node: what it keeps, whom it talks to, and the port that front ends call.
//!
//! ```text
//!   front end ──> session.rs ──> catalogue/ (where does it go?)
//!                     │
//!                     ▼
//!                 gateway/outbox.rs ── one ordered way to each shard ──> shard/batcher.rs (on the leader)
//!                                                                            │ entries
//!   front end <── gateway/consumers.rs <── link/ <── shard/state.rs <── replication (on every mirror)
//! ```
//!
//! | room | what is in it |
//! |---|---|
//! | `node/` | [`Node`]: its life, its parts, and what it does when something changes |
//! | `session.rs` | a client's session |
//! | `access.rs` | what a session's user may do |
//! | `refusal.rs` | what the catalogue denied, in the words of the port |
//! | `gateway/` | this node's clients' side of the shards |
//! | `shard/` | this node's replicas |
//! | `catalogue/` | this node's copy of the metadata, whose rules are in `ferrymq-catalogue` |
//! | `archiving/` | what a node writes into its cluster's archive, and reads from another's |
//! | `link/` | how nodes talk to each other |
//! | `identity.rs` | who a node is |
//! | `counters.rs` | what is counted as messages pass |
//! | `data/` | its data directory: opened, looked at, and set aside where it is damaged |
//! | `fuzz.rs` | any bytes as what other nodes say and what is kept, for `cargo xtask fuzz` |
//!
//! Invariants: a lock of a shard may be held when one of the gateway is taken, never the other way round; what was told to
//! a client as confirmed was applied by its shard; a node never forms a cluster by itself.

mod access;
mod archiving;
mod catalogue;
mod counters;
mod data;
#[cfg(feature = "fuzz")]
pub mod fuzz;
mod gateway;
mod identity;
mod link;
mod node;
mod refusal;
mod session;
mod shard;

pub use archiving::{
    ArchiveFigures, ArchiveOpener, Archiving, BackupState, BackupView, LAG_BOUNDS as ARCHIVE_LAG_BOUNDS, RestoreTarget,
    SourceError, absent_shards,
};
pub use data::{DataProblem, DataReport, FileReport, SetAsideError, VerifyError, verify};
use ferrymq_catalogue::rights;
pub use ferrymq_replication::Timing;
use ferrymq_replication::majority;
pub use identity::IdentityError;
pub use link::{Accepting, Connecting, Listener, Lookup, Network, Stream, Tcp, resolve, without_lookup};
#[cfg(feature = "simulation")]
pub use node::ReplicaState;
pub use node::{
    Binding, ClusterView, FirstNode, FirstUser, FormError, Formation, LATEST_LEVEL, LedShard, MessageCounts, Node,
    NodeView, Objects, Phase, PlacementRefusal, QueueFigures, QueueInTopic, QueueTotals, QueueView, Recovery,
    RestorationView, RestoreOrder, SafeToStop, ScrubFigures, Scrubbing, Settings, ShardCounts, ShardLoss, ShardView,
    StartError, Statistics, Topic, TopicList, TopicLog, TopicPage, TopicRefusal, TopicView, User, UserDeclared,
    UserPermission, UserRefusal, UserView,
};
pub use session::Session;
