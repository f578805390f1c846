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
//! | `serve.rs` | [`serve()`]: a connection from its socket to its end |
//! | `handshake.rs`, `credentials.rs` | from the first byte to the open virtual host |
//! | `connection.rs` | an open connection: its state, and how it waits for many things at a time |
//! | `peer.rs`, `heartbeat.rs`, `alarm.rs` | its client; heartbeats; `connection.blocked` |
//! | `requests.rs` | its requests that wait, and their answers |
//! | `shutdown.rs` | graceful shutdown: clients finish first |
//! | `dispatch.rs` | from a frame to the method that it is |
//! | `methods/` | one file a method: parse, do, answer |
//! | `deliver.rs` | events of the session, as frames |
//! | `channel.rs`, `slots.rs`, `body.rs`, `confirms.rs`, `held.rs`, `unsettled.rs` | a channel's state |
//! | `transaction.rs` | the publishes of an open transaction, and their memory |
//! | `replies.rs` | direct reply-to |
//! | `timeouts.rs` | consumer timeouts |
//! | `release.rs` | deliveries go back when their channel ends; which of them have failed |
//! | `wire.rs`, `output.rs` | the socket, what was read, what is to be written |
//! | `announced.rs` | a large frame that has begun to come, and whose memory that is |
//! | `clog.rs` | what waits in requests and behind them, and whose memory that is |
//! | `unread.rs` | what the client has not taken yet, and whose memory that is |
//! | `keeping.rs`, `patience.rs` | what it does not settle; how long it may keep memory that others wait for |
//! | `pauses.rs` | consumers get nothing while their shared prefetch is used up |
//! | `stalls.rs` | what has come for them goes back, where it stays used up |
//! | `pace.rs` | how fast work may be asked for that nothing else waits for |
//! | `convert.rs`, `arguments/`, `annotations.rs` | between the protocol's words and the domain's |
//! | `settings.rs` | what may be set of this protocol |
//! | `counts.rs` | what only this protocol knows to count |
//! | `complaints.rs` | what is wrong with others, told once a minute |
//! | `fault.rs` | what goes wrong, as reply codes and sentences |
//! | `codec/` | the bytes |
//!
//! Invariants:
//! - One task serves a connection; no message costs a task, a channel or a copy of its body (a body in several frames is
//!   joined once, and a small one is copied where it waits).
//! - What a client does not read stays with the broker: a consumer gets no more before what it was sent is written.
//! - While a request waits, other channels, events, confirms and heartbeats go on; see `connection.rs`.
//! - Nothing that a client sends makes it panic, or hold more memory than its limits say.
//! - What is not there is refused with `NOT_IMPLEMENTED` and a sentence, never passed over.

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
mod keeping;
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
pub use counts::Counts;
pub use pace::Pace;
pub use serve::{serve, serve_watched};
pub use settings::Settings;
