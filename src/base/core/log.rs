//! Logs: queues whose messages stay until retention removes them, and whose consumers each keep their own position.

use std::{fmt, sync::Arc, time::Duration};

use serde::{Deserialize, Serialize};

use crate::{ByteString, Properties, RoutingKey};

/// A log that a client wants to be there: how long and how much of it is kept. What is over either bound goes, oldest first
/// and what was stored together at once.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct LogDeclaration {
    /// The oldest that a message may be, to the millisecond; no limit where there is none.
    pub age: Option<Duration>,
    /// The most bytes of messages; no limit where there is none.
    pub bytes: Option<u64>,
}

/// Where a consumer of a log begins. An offset is a message's place in its log: it counts from 0, and never changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum LogPosition {
    /// At the oldest message that is kept.
    First,
    /// At the messages that were stored last, and together.
    Last,
    /// At what comes from now on.
    Next,
    /// At this offset; where no message has it, at the first one behind it, or at the end of the log. One that only
    /// another log has skipped to may be refused.
    Offset(u64),
    /// At the first message that was stored at this time (milliseconds since 1970) or after it.
    Time(u64),
}

/// The key that a message's properties give it in a log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LogKey {
    /// They give none.
    Missing,
    /// This one.
    Text(ByteString),
    /// One that no consumer can name.
    Other,
}

type Wants = dyn Fn(&LogKey, &RoutingKey) -> bool + Send + Sync;

/// Which messages of a log a consumer wants; the others are passed over.
#[derive(Clone)]
pub struct LogFilter {
    key_of: fn(&Properties) -> LogKey,
    wants: Arc<Wants>,
}

impl LogFilter {
    /// Those for whose key and routing key `wants` is true. All filters must find the same key in the same properties: what one
    /// has found is given to the others.
    pub fn new(
        key_of: fn(&Properties) -> LogKey,
        wants: impl Fn(&LogKey, &RoutingKey) -> bool + Send + Sync + 'static,
    ) -> Self {
        Self { key_of, wants: Arc::new(wants) }
    }

    /// Finds the key of a message, which may take a look at all of its properties.
    #[must_use]
    pub fn key_of(&self, properties: &Properties) -> LogKey {
        (self.key_of)(properties)
    }

    /// Whether a message with these keys is wanted.
    #[must_use]
    pub fn wants(&self, key: &LogKey, routing_key: &RoutingKey) -> bool {
        (self.wants)(key, routing_key)
    }
}

impl fmt::Debug for LogFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LogFilter")
    }
}
