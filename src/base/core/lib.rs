//! The domain types, and the port that front ends call.
//!
//! ```text
//!   amqp  (kafka, mqtt, stomp …)        front ends: bytes of a protocol <-> these types
//!     |
//!     v  Broker, Session                the port: what a client may ask of a node
//!   broker                              the node that answers it
//! ```
//!
//! | file | what is in it |
//! |---|---|
//! | `broker.rs` | [`Broker`] and [`Session`]: the port, which front ends call |
//! | `event.rs` | the events that a session sends to its client: deliveries, confirms, alarms |
//! | `message.rs` | [`Message`]: one type for all protocols |
//! | `annotations.rs` | [`Annotations`]: a message's priority, time to live, extra routing keys and dead-letter history |
//! | `headers.rs` | [`Headers`]: the values that a headers exchange matches |
//! | `attributes.rs` | [`QueueAttributes`]: the rules of a queue |
//! | `transaction.rs` | [`Transaction`]: publishes and settlements that take effect together |
//! | `memory.rs` | [`Memory`]: one memory budget for the data that clients have in flight |
//! | `declaration.rs` | exchanges, queues and bindings as a client declares them |
//! | `log.rs` | logs (streams): retention, and the start offset of a consumer |
//! | `name.rs` | validated names |
//! | `identity.rs` | a client's identity and permissions |
//! | `permits.rs` | [`ConnectionPermits`]: connection limits, and eviction of unauthenticated connections |
//! | `lately.rs` | [`Lately`]: rate-limits repeated log messages |
//! | `refusal.rs` | refusals: the errors that requests return |
//! | `room.rs` | decides when a collection shrinks its capacity |
//!
//! Invariant: nothing here knows of a protocol, a disk or a network.

mod annotations;
mod attributes;
mod broker;
mod declaration;
mod event;
mod headers;
mod identity;
mod lately;
mod log;
mod memory;
mod message;
mod name;
mod permits;
mod refusal;
mod room;
mod transaction;

pub use annotations::{Annotations, Death, DeathReason};
pub use attributes::{DeadLetterStrategy, MAX_DELAY, MAX_TTL, Order, Overflow, QueueAttributes, QueueType};
pub use broker::{Broker, Gotten, Published, QueueState, Session, Subscription, Tag};
pub use declaration::{
    BindingDeclaration, ExchangeBinding, ExchangeDeclaration, ExchangeKind, QueueDeclaration, UnknownExchangeKind,
};
pub use event::{
    Confirmation, ConsumerId, Delivery, DeliveryId, Event, EventReceiver, EventSender, Settlement, events,
};
pub use headers::{HeaderReader, HeaderValue, Headers};
pub use identity::{Credentials, Identity, Login, LoginRefused, counted_as};
pub use lately::Lately;
pub use log::{LogDeclaration, LogFilter, LogKey, LogPosition};
pub use memory::{Memory, Share, Work};
pub use message::{Message, Properties, PropertyFormat};
pub use name::{ExchangeName, InvalidName, MAX_NAME_BYTES, QueueName, RoutingKey, VirtualHostName};
pub use permits::{ConnectionPermit, ConnectionPermits, Lost, NoPermit, PermitLimits, unless_lost};
pub use refusal::{Kind, Refusal};
pub use room::is_mostly_empty;
pub use transaction::{Committed, Transaction};

pub use bytestring::ByteString;
