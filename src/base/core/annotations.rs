//! What the broker knows of a message without reading its properties.

use crate::{ExchangeName, QueueName, RoutingKey};

/// Message metadata that routing and queues act on. The front end reads it from the properties on publish, and writes
/// the broker's additions into the properties on delivery. It is stored with the message.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Annotations {
    /// Further routing keys that consumers see.
    pub cc: Vec<RoutingKey>,
    /// Further routing keys that consumers do not see.
    pub bcc: Vec<RoutingKey>,
    /// A queue with priorities delivers a higher one first.
    pub priority: Option<u8>,
    /// Time to live in a queue, in milliseconds. A dead letter has none.
    pub ttl: Option<u64>,
    /// Milliseconds for which a delayed exchange keeps the message. Other exchanges ignore it.
    pub delay: Option<u64>,
    /// A delayed exchange has kept the message; `delay` is none then.
    pub was_delayed: bool,
    /// Where and why the message was dead-lettered: one for each queue and reason, the latest first.
    pub deaths: Vec<Death>,
    /// The number of failed deliveries from the current queue, if that queue counts them. Set on delivery.
    pub delivery_count: u32,
}

impl Annotations {
    /// Converts to the form that a [`Message`](crate::Message) holds: `None` if all fields have their defaults.
    #[must_use]
    pub fn boxed(self) -> Option<Box<Self>> {
        (self != Self::default()).then(|| Box::new(self))
    }

    /// Returns the approximate stored size in bytes.
    #[must_use]
    pub fn size(&self) -> usize {
        const NUMBERS: usize = 32;
        let keys = |keys: &[RoutingKey]| keys.iter().map(|key| key.as_str().len() + 4).sum::<usize>();
        let death = |death: &Death| {
            NUMBERS + death.queue.as_str().len() + death.exchange.as_str().len() + keys(&death.routing_keys)
        };
        NUMBERS + keys(&self.cc) + keys(&self.bcc) + self.deaths.iter().map(death).sum::<usize>()
    }
}

/// One queue has dead-lettered a message for one reason, once or more: a table of RabbitMQ's `x-death`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Death {
    /// The queue.
    pub queue: QueueName,
    /// Why.
    pub reason: DeathReason,
    /// How often.
    pub count: u64,
    /// When it happened first, in milliseconds since 1970.
    pub time: u64,
    /// The exchange that the message had been published to.
    pub exchange: ExchangeName,
    /// The keys that it had been published with: with CC, without BCC.
    pub routing_keys: Vec<RoutingKey>,
    /// The original per-message time to live, in milliseconds.
    pub original_ttl: Option<u64>,
    /// The message had not been dead-lettered before.
    pub is_first: bool,
}

/// Why a message was dead-lettered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum DeathReason {
    /// A consumer rejected it.
    Rejected,
    /// Its time to live ran out.
    Expired,
    /// Its queue was too long.
    MaxLength,
    /// Its delivery failed too often.
    DeliveryLimit,
}

impl DeathReason {
    /// Returns RabbitMQ's name for the reason.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Rejected => "rejected",
            Self::Expired => "expired",
            Self::MaxLength => "maxlen",
            Self::DeliveryLimit => "delivery_limit",
        }
    }
}
