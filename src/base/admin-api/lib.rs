//! The requests that the operator, `dev` and `ctl` send to a broker, and its responses.
//!
//! ```text
//!   operator, dev, ctl --Client--> HTTP --> management --AdminPort--> server, broker
//!            \------------Configuration (a file) --------------------^
//! ```
//!
//! | file | what is in it |
//! |---|---|
//! | `configuration.rs` | a broker's configuration file |
//! | `listen.rs` | binds listening sockets to the configured addresses |
//! | `accepted.rs` | [`Accepted`]: limits the kernel buffers of an accepted socket, drains it and closes it |
//! | `status.rs` | the status of a node and of its cluster |
//! | `formation.rs` | cluster formation, which happens once |
//! | `archive.rs` | the location and status of a cluster's archive; backups |
//! | `placement.rs` | a node's zone; draining and removing a node; recovery after most nodes are lost |
//! | `topic.rs`, `user.rs` | the declaration and the status of a topic and of a user |
//! | `attributes.rs` | the declared and the effective attributes of a queue |
//! | `virtual_host.rs` | virtual hosts and policies |
//! | `seen.rs` | the catalogue index in a declaration, which keeps a late one from undoing a newer one |
//! | `error.rs` | errors, and their reasons |
//! | `port.rs` | [`AdminPort`]: the trait that `management` serves over HTTP |
//! | `routes.rs` | the URL path of each call |
//! | `client.rs`, `client/` | [`Client`]: the HTTP client of the operator, `dev` and `ctl` |
//! | `lists.rs` | pagination of the lists of topics and users |
//! | `limits.rs` | the client's limits on waiting time and response size |
//!
//! All types are the JSON of `/admin/v1/…`. Fields are only ever added, and readers ignore unknown fields.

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
