//! Exchanges, queues and bindings as a client declares them.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

use crate::{ExchangeName, Headers, LogDeclaration, QueueAttributes, QueueName, RoutingKey};

/// How an exchange routes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ExchangeKind {
    /// To the queues whose binding key equals the routing key.
    Direct,
    /// To every queue that is bound.
    Fanout,
    /// To the queues whose binding pattern (`*` one word, `#` any number) matches the routing key.
    Topic,
    /// To the queues whose binding arguments match the headers.
    Headers,
}

/// The text is not a known exchange type.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("unknown exchange type '{0}'")]
pub struct UnknownExchangeKind(pub String);

impl FromStr for ExchangeKind {
    type Err = UnknownExchangeKind;

    fn from_str(text: &str) -> Result<Self, UnknownExchangeKind> {
        match text {
            "direct" => Ok(Self::Direct),
            "fanout" => Ok(Self::Fanout),
            "topic" => Ok(Self::Topic),
            "headers" => Ok(Self::Headers),
            _ => Err(UnknownExchangeKind(text.to_owned())),
        }
    }
}

impl fmt::Display for ExchangeKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Direct => "direct",
            Self::Fanout => "fanout",
            Self::Topic => "topic",
            Self::Headers => "headers",
        })
    }
}

/// A client's declaration of an exchange.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExchangeDeclaration {
    /// Its name; not empty.
    pub name: ExchangeName,
    /// How it routes.
    pub kind: ExchangeKind,
    /// Kept when the cluster restarts.
    pub durable: bool,
    /// Deleted when its last binding is removed.
    pub auto_delete: bool,
    /// Clients may not publish to it.
    pub internal: bool,
    /// The exchange that receives messages that match no binding of this one.
    pub alternate: Option<ExchangeName>,
    /// It holds a delayed message and routes it once the delay is over: RabbitMQ's `x-delayed-message`.
    pub delayed: bool,
}

/// A client's declaration of a queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueueDeclaration {
    /// Its name. If empty, the broker generates one (`amq.gen-…`).
    pub name: QueueName,
    /// Declared to be kept when the cluster restarts.
    pub durable: bool,
    /// Private to this session, and deleted when the session ends.
    pub exclusive: bool,
    /// Deleted when its last consumer leaves, but only after it has had one.
    pub auto_delete: bool,
    /// The number of replicas, each on its own node. `None` uses the cluster's default.
    pub mirrors: Option<u8>,
    /// Set if the queue is a log. A log must be durable, and neither exclusive nor auto-delete.
    pub log: Option<LogDeclaration>,
    /// Its rules; a log has none.
    pub attributes: QueueAttributes,
}

/// Messages of `source` whose key matches `routing_key` go to `queue`.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct BindingDeclaration {
    /// The exchange.
    pub source: ExchangeName,
    /// The queue.
    pub queue: QueueName,
    /// The key or pattern.
    pub routing_key: RoutingKey,
    /// What a headers exchange matches, with `x-match`. Other exchanges ignore them.
    pub arguments: Headers,
}

/// Messages of `source` that match are routed by `destination` too.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct ExchangeBinding {
    /// The exchange that they come from.
    pub source: ExchangeName,
    /// The exchange that they go to.
    pub destination: ExchangeName,
    /// The key or pattern.
    pub routing_key: RoutingKey,
    /// As [`BindingDeclaration::arguments`].
    pub arguments: Headers,
}
