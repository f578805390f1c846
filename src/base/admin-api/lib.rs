//! What the operator, `dev` and `ctl` say to a broker, and what it answers.
//!
//! ```text
//!   operator, dev, ctl --Client--> HTTP --> management --AdminPort--> server, broker
//!            \------------Configuration (a file) --------------------^
//! ```
//!
//! | file | what is in it |
//! |---|---|
//! | `configuration.rs` | the file that a broker starts with |
//! | `listen.rs` | how it listens at the addresses in that |
//! | `accepted.rs` | [`Accepted`]: what the system keeps for a connection there, and how that ends |
//! | `status.rs` | what a node and its cluster say of themselves |
//! | `formation.rs` | how a cluster is formed, once |
//! | `archive.rs` | where a cluster's archive is, how it is with it, and backups |
//! | `placement.rs` | where a node is; one that is emptied, and goes; most of them lost |
//! | `topic.rs`, `user.rs` | a topic and a user, as they are declared, and as they are |
//! | `attributes.rs` | the attributes of a queue, and those that are in force |
//! | `virtual_host.rs` | virtual hosts and policies |
//! | `seen.rs` | how a declaration says when it was sent |
//! | `error.rs` | why a call was refused |
//! | `port.rs` | [`AdminPort`]: what `management` serves |
//! | `routes.rs` | where each call is served |
//! | `client.rs`, `client/` | [`Client`]: what the operator, `dev` and `ctl` call with |
//! | `lists.rs` | how it asks for topics and users, in parts |
//! | `limits.rs` | what a node may cost its caller |
//!
//! All types are the JSON of `/admin/v1/…`; fields are only ever added, and a reader passes over fields unknown to it.

mod accepted;
mod archive;
mod attributes;
mod client;
mod configuration;
mod error;
mod formation;
mod limits;
mod listen;
mod lists;
mod placement;
mod port;
pub mod routes;
mod seen;
mod status;
mod topic;
mod user;
mod virtual_host;

pub use accepted::{Accepted, Lent};
pub use archive::{
    ArchiveConfiguration, ArchiveDestination, ArchiveView, BackupRemoval, BackupRequest, BackupState, BackupView,
    RestorationView, RestoreOrder,
};
pub use attributes::{Attributes, Effective};
pub use client::{CALL_TIMEOUT, CallError, Client, ClientError, HAND_OVER_TIMEOUT};
#[cfg(feature = "in-memory")]
pub use client::{InMemory, InMemoryAnswer, InMemoryCall};
pub use configuration::{Configuration, InternalTls, Listener, Protocol};
pub use error::{AdminError, Reason};
pub use ferrymq_core::{DeadLetterStrategy, Order, Overflow, QueueType};
pub use formation::{Formation, Member, NewUser};
pub use limits::with_patience;
pub use listen::listen;
pub use placement::{Draining, NodeRemoval, RecoveryRequest, RecoveryView, ShardLoss, ShardRemoval, ZoneOfNode};
pub use port::{AdminPort, VirtualHostPort};
pub use seen::{AsSeen, CatalogueView};
pub use status::{
    CertificatePurpose, CertificateView, ClusterStatus, DiskUse, NodeStatus, NodeView, Phase, Safety, ShardView,
};
pub use topic::{
    Adoption, Owner, QueueInTopic, QueueView, TopicBinding, TopicDeclaration, TopicList, TopicLog, TopicName,
    TopicRemoval, TopicView, TopicsAfter,
};
pub use user::{
    Permission, Restrictions, TopicPermission, UserDeclaration, UserDeclared, UserList, UserRemoval, UserTaken,
    UserView, UsersAfter,
};
pub use virtual_host::{
    ApplyTo, HostInSet, Policy, PolicyDeclaration, PolicyRemoval, PolicyView, QueueLookup, VirtualHost,
    VirtualHostRemoval, VirtualHostSet, VirtualHostView,
};
