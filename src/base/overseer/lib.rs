//! The ports through which the management API and the console see and change a cluster.
//!
//! ```text
//!   console: API and pages
//!      |  Access: one signed-in user; checks tags, narrows lists, writes the audit trail
//!      v
//!   Metadata   Monitor   Messages          the ports, which the broker implements
//!                 ^         |
//!        Register |         v Translator
//!               protocols (amqp)
//! ```
//!
//! | file | what is in it |
//! |---|---|
//! | `ports.rs` | [`Metadata`], [`Monitor`], [`Messages`], [`Translator`] |
//! | `access/` | [`Access`]: the only way from a request to a port |
//! | `principal.rs` | [`Principal`]: a signed-in user; its [`Role`] |
//! | `query.rs` | [`Query`] and [`Listing`]: filters, order and pages |
//! | `topology.rs` | virtual hosts, users, policies, exchanges, bindings and topics |
//! | `change.rs` | [`Change`]: everything that can be declared or deleted |
//! | `queue.rs`, `cluster.rs` | the figures of queues and of brokers |
//! | `client.rs`, `register.rs` | connections, channels and consumers; the [`Register`] of one broker |
//! | `message.rs` | browsing, and moving selected messages |
//! | `audit.rs` | [`AuditTrail`]: who did what |
//! | `error.rs` | [`Error`] |
//!
//! Invariants: a figure that is not known is `None`, never 0. Times are milliseconds since 1970. The ports are trait
//! objects, so that the console is compiled once and knows no broker.

mod access;
mod audit;
mod change;
mod client;
mod cluster;
mod error;
mod message;
mod ports;
mod principal;
mod query;
mod queue;
mod register;
mod topology;

pub use access::{Access, Overseer};
pub use audit::{AuditEvent, AuditTrail};
pub use change::{Applied, Change, HostLimit, Password, UserLimit};
pub use client::{Channel, ClientFilter, ClientTotals, Connection, Consumer, Origin};
pub use cluster::{Cluster, Listener, Node, NodeFigures, ObjectTotals, Shard};
pub use error::{Error, Result};
pub use message::{Browse, Browsed, Disposal, Draft, Fetched, Outcome, Search, Selection, StoredMessage};
pub use ports::{Answer, Messages, Metadata, Monitor, Translator};
pub use principal::{Principal, Role};
pub use query::{Listing, MAX_ROWS, Matcher, Query, Scope};
pub use queue::{Counter, Queue, QueueFigures, QueueKind, QueueOrder, Sample, Traffic};
pub use register::{
    ChannelFigures, ChannelRegistration, ConnectionDetails, ConnectionRegistration, ConsumerDetails,
    ConsumerRegistration, EncodedTable, Register,
};
pub use topology::{
    Binding, BindingFilter, Destination, Exchange, ExchangeDefinition, Permission, Policy, QueueDefinition, Topic,
    TopicPermission, User, VirtualHost,
};

/// Arguments, properties or a policy's definition, as RabbitMQ's management API writes them.
pub type Table = serde_json::Map<String, serde_json::Value>;

/// Returns the time by this machine's clock.
#[must_use]
pub fn now() -> u64 {
    std::time::UNIX_EPOCH.elapsed().map_or(0, |since| u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}
