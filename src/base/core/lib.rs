//! The words of the domain, and the port that front ends call.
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
//! | `broker.rs` | [`Broker`] and [`Session`]: the port |
//! | `event.rs` | what a session tells its client unasked: deliveries, confirms, alarms |
//! | `message.rs` | [`Message`]: one type for all protocols |
//! | `annotations.rs` | [`Annotations`]: priority, time to live, further keys and deaths of a message |
//! | `headers.rs` | [`Headers`]: what a headers exchange compares |
//! | `attributes.rs` | [`QueueAttributes`]: the rules of a queue |
//! | `transaction.rs` | [`Transaction`]: publishes and settlements that take effect together |
//! | `memory.rs` | [`Memory`]: one budget for what clients have under way |
//! | `declaration.rs` | exchanges, queues and bindings as a client declares them |
//! | `log.rs` | queues that are logs: what is kept of them, and where their consumers begin |
//! | `name.rs` | names that cannot be wrong |
//! | `identity.rs` | who a client is, and what it may do |
//! | `places.rs` | [`Places`]: how many may be connected at a time |
//! | `lately.rs` | [`Lately`]: how often the same complaint is logged |
//! | `refusal.rs` | why a request was refused |
//! | `room.rs` | when a table or a list lets go of its room |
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
mod places;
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
pub use places::{Lost, MostPlaces, NoPlace, Place, Places, unless_lost};
pub use refusal::{Kind, Refusal};
pub use room::is_mostly_empty;
pub use transaction::{Committed, Transaction};

pub use bytestring::ByteString;
