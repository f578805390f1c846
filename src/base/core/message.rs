//! One message type for all protocols: the routing data that the core needs, and the rest as received.

use bytes::Bytes;

use crate::{Annotations, ExchangeName, RoutingKey};

/// The encoding of the bytes in [`Properties`]. It is stored, so the numbers must never change their meaning.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[repr(u8)]
pub enum PropertyFormat {
    /// No properties.
    #[default]
    None = 0,
    /// AMQP 0-9-1, section 4.2.6.1: property flags, then the property list; as in a content header.
    Amqp091 = 1,
}

impl PropertyFormat {
    /// The format with this number, if there is one.
    #[must_use]
    pub fn from_number(number: u8) -> Option<Self> {
        match number {
            0 => Some(Self::None),
            1 => Some(Self::Amqp091),
            _ => None,
        }
    }
}

/// A message's properties in the encoding of the publisher's protocol. They are converted when another protocol reads
/// them.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Properties {
    /// How to read the bytes.
    pub format: PropertyFormat,
    /// The properties, encoded.
    pub bytes: Bytes,
}

/// A message, as it was published.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Message {
    /// The exchange that it was published to.
    pub exchange: ExchangeName,
    /// The key that it was published with.
    pub routing_key: RoutingKey,
    /// The other metadata that its publisher set.
    pub properties: Properties,
    /// The content, opaque to the broker.
    pub body: Bytes,
    /// What routing and queues act upon; most messages have none.
    pub annotations: Option<Box<Annotations>>,
}

impl Message {
    /// Bytes of content, properties and names: what flow control counts.
    #[must_use]
    pub fn size(&self) -> usize {
        self.body.len()
            + self.properties.bytes.len()
            + self.exchange.as_str().len()
            + self.routing_key.as_str().len()
            + self.annotations.as_deref().map_or(0, Annotations::size)
    }
}
