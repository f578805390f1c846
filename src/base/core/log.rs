//! Logs: queues whose messages stay until retention removes them, and whose consumers each keep their own position.

use std::{fmt, sync::Arc, time::Duration};

use serde::{Deserialize, Serialize};

use crate::{ByteString, Properties, RoutingKey};

/// A client's declaration of a log: its retention limits. Messages beyond either limit are removed oldest first, one
/// stored batch at a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct LogDeclaration {
    /// The maximum message age, with millisecond precision. `None` means no limit.
    pub age: Option<Duration>,
    /// The maximum total size of the messages, in bytes. `None` means no limit.
    pub bytes: Option<u64>,
}

/// Where a log consumer starts. An offset is a message's position in its log: it counts from 0 and never changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum LogPosition {
    /// At the oldest message that is kept.
    First,
    /// At the last stored batch of messages.
    Last,
    /// At the next new message.
    Next,
    /// At this offset. If no message has it, at the first one after it, or at the end of the log. An offset that only
    /// another log has skipped to may be refused.
    Offset(u64),
    /// At the first message that was stored at this time (milliseconds since 1970) or after it.
    Time(u64),
}

/// The key that a message's properties give it in a log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LogKey {
    /// The properties contain no key.
    Missing,
    /// A text key.
    Text(ByteString),
    /// A key that no consumer can filter for.
    Other,
}

type Wants = dyn Fn(&LogKey, &RoutingKey) -> bool + Send + Sync;

/// Selects the messages of a log that a consumer wants. The others are skipped.
#[derive(Clone)]
pub struct LogFilter {
    key_of: fn(&Properties) -> LogKey,
    wants: Arc<Wants>,
}

impl LogFilter {
    /// Selects the messages for whose key and routing key `wants` returns true. All filters must extract the same key
    /// from the same properties, because a key extracted by one is reused for the others.
    pub fn new(
        key_of: fn(&Properties) -> LogKey,
        wants: impl Fn(&LogKey, &RoutingKey) -> bool + Send + Sync + 'static,
    ) -> Self {
        Self { key_of, wants: Arc::new(wants) }
    }

    /// Extracts a message's key. This may scan all of its properties.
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
