//! Messages that people and tools read, publish and move.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::Table;

/// Selects messages. All conditions must hold, and an empty text is no condition.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Search {
    /// The routing key contains this.
    pub routing_key: String,
    /// There is a header of this name; or, as `name=text`, one whose value contains the text.
    pub header: String,
    /// The body contains this.
    pub text: String,
    /// The message was stored at this time or later.
    pub since: Option<u64>,
    /// The message was stored before this time.
    pub until: Option<u64>,
}

/// A request to read messages without delivering, marking or reordering any.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Browse {
    /// The number to begin with. `None` begins at the oldest message, or with `newest_first` at the newest.
    pub from: Option<u64>,
    /// Reads towards older messages.
    pub newest_first: bool,
    /// The most messages to return, up to [`MAX_ROWS`](crate::MAX_ROWS).
    pub limit: usize,
    /// Bodies are cut to this length, after the search.
    pub body_bytes: usize,
    /// The messages that are wanted.
    pub search: Search,
}

/// What one call found. A call reads for at most a second or 64 MiB, and returns 4 MiB or one message.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Browsed {
    /// The messages.
    pub messages: Vec<StoredMessage>,
    /// The number of messages that were read.
    pub scanned: u64,
    /// The number of messages in the queue.
    pub total: u64,
    /// Where to go on, if the end was not reached.
    pub next: Option<u64>,
    /// Tells this queue from another of its name, in which the same numbers are other messages.
    pub incarnation: String,
}

/// A message in a queue.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct StoredMessage {
    /// Its position in the queue; in a log, its offset.
    pub number: u64,
    /// When it was stored.
    pub stored_at: Option<u64>,
    /// It has been delivered and requeued.
    pub redelivered: bool,
    /// The exchange that it was published to.
    pub exchange: String,
    /// Its routing key.
    pub routing_key: String,
    /// Its properties as a consumer would get them, with `headers` and their `x-death`.
    pub properties: Table,
    /// Its body, or the beginning of it.
    pub body: Bytes,
    /// The length of its whole body.
    pub body_bytes: u64,
}

/// A message that a get has removed from its queue.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Fetched {
    /// The message.
    pub message: StoredMessage,
    /// The ready messages behind it.
    pub remaining: u64,
}

/// A message to publish.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Draft {
    /// The exchange; empty for the default exchange.
    pub exchange: String,
    /// Its routing key.
    pub routing_key: String,
    /// Its properties.
    pub properties: Table,
    /// Its body.
    pub body: Bytes,
}

/// Messages that a user has picked.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Selection {
    /// The virtual host.
    pub vhost: String,
    /// The queue.
    pub queue: String,
    /// The [`Browsed::incarnation`] that the numbers are of.
    pub incarnation: String,
    /// Their numbers, up to [`MAX_ROWS`](crate::MAX_ROWS).
    pub numbers: Vec<u64>,
}

/// What to do with selected messages. A failure may double a message, and never loses one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Disposal {
    /// Moves each dead letter to the queue in which it died last.
    Retry,
    /// Moves them to the queue of this name.
    Move(String),
    /// Copies them to the queue of this name.
    Copy(String),
    /// Removes them, without dead-lettering.
    Delete,
}

/// What became of selected messages.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Outcome {
    /// The number that were handled.
    pub done: u64,
    /// The number that had left the queue, or that a consumer holds.
    pub gone: u64,
    /// Why the others were not handled.
    pub problem: Option<String>,
}
