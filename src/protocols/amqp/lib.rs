//! AMQP 0-9-1, as RabbitMQ speaks it: a front end of the port [`ferrymq_core::Broker`].
//!
//! ```text
//!   socket -> wire -> codec -> dispatch -> methods/*  -> Session (the port)
//!               ^                              |
//!               +-- output <-- deliver <-- events, answers
//! ```
//!
//! | file | what is in it |
//! |---|---|
//! | `serve.rs` | [`serve()`]: serves one connection until it closes |
//! | `handshake.rs`, `credentials.rs` | the handshake up to `connection.open`; SASL credentials |
//! | `connection.rs` | the state and the event loop of an open connection |
//! | `peer.rs`, `heartbeat.rs`, `alarm.rs` | the connection's client; heartbeats; `connection.blocked` |
//! | `requests.rs` | pending requests, at most one per channel, and their responses |
//! | `shutdown.rs` | graceful shutdown: clients finish first |
//! | `dispatch.rs` | dispatches each frame to its handler |
//! | `methods/` | one file per method: parse, execute, respond |
//! | `deliver.rs` | writes session events as frames: deliveries, confirms, cancels, alarms |
//! | `channel.rs`, `slots.rs`, `body.rs`, `confirms.rs`, `held.rs`, `unsettled.rs` | channel state: numbers, partial bodies, confirms, waiting and unsettled deliveries |
//! | `listed.rs` | a channel's figures in the register |
//! | `transaction.rs` | the publishes of an open transaction, and their memory |
//! | `replies.rs` | direct reply-to |
//! | `timeouts.rs` | consumer timeouts |
//! | `release.rs` | requeues deliveries when their channel closes, and decides which count as failed |
//! | `wire.rs`, `output.rs` | the socket, and its read and write buffers |
//! | `announced.rs` | memory accounting for a large frame that has partly arrived |
//! | `clog.rs` | memory accounting for blocked publishes, and for frames queued behind requests |
//! | `unread.rs` | memory accounting for output that the client has not read |
//! | `keeping.rs`, `patience.rs` | the memory of unsettled deliveries; how long a slow client may hold memory that others wait for |
//! | `pauses.rs` | pauses consumers while their shared (global) prefetch is exhausted |
//! | `stalls.rs` | requeues their waiting deliveries if that prefetch stays exhausted |
//! | `pace.rs` | rate-limits work that has no other backpressure |
//! | `convert.rs`, `arguments/`, `annotations.rs` | converts between AMQP types and domain types |
//! | `json/` | [`JsonTranslator`]: arguments and properties as the management API writes them |
//! | `settings.rs` | the AMQP settings |
//! | `counts.rs` | AMQP-specific counters, for metrics |
//! | `complaints.rs` | logs repeated client errors once a minute |
//! | `fault.rs` | channel and connection errors, with their reply codes and texts |
//! | `codec/` | encodes and decodes the wire format |
//!
//! Invariants:
//! - One task serves a connection. No message needs its own task, channel or copy of its body (except that a body in
//!   several frames is joined once, and a small one is copied if it has to wait).
//! - Messages that a client does not read stay with the broker: a consumer gets more only after earlier ones are written.
//! - A pending request does not block other channels, events, confirms or heartbeats; see `connection.rs`.
//! - The [`Register`](ferrymq_overseer::Register) gets the figures of the channels that were used, once before each write.
//! - No client input causes a panic, or memory use beyond the limits.
//! - An unsupported feature is refused with `NOT_IMPLEMENTED` and an explanation, never ignored.

mod alarm;
mod annotations;
mod announced;
mod arguments;
mod body;
mod channel;
mod clog;
pub mod codec;
mod complaints;
mod confirms;
mod connection;
mod convert;
mod counts;
mod credentials;
mod deliver;
mod dispatch;
mod fault;
mod handshake;
mod heartbeat;
mod held;
mod json;
mod keeping;
mod listed;
mod methods;
mod output;
mod pace;
mod patience;
mod pauses;
mod peer;
mod release;
mod replies;
mod requests;
mod serve;
mod settings;
mod shutdown;
mod slots;
mod stalls;
mod timeouts;
mod transaction;
mod unread;
mod unsettled;
mod wire;

pub use arguments::headers::read_headers;
pub use complaints::Complaints;
pub use convert::check_publish;
pub use counts::{BODY_SIZE_BOUNDS, Counts, MessageCounter};
pub use handshake::RABBITMQ_VERSION;
pub use json::JsonTranslator;
pub use pace::Pace;
pub use serve::{Transport, serve, serve_watched};
pub use settings::Settings;
