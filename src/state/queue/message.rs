//! Messages as bytes: in entries, in snapshots, between nodes.

use bytes::Bytes;
use ferrymq_core::{ExchangeName, Message, Properties, PropertyFormat, RoutingKey};
use ferrymq_wire::{Malformed, Reader, Write};

use crate::annotations;

/// Bytes of an encoded message that are lengths and the format of its properties.
pub(crate) const FRAMING_BYTES: u64 = 17;

/// Appends a message to `out`.
pub fn encode(message: &Message, out: &mut impl Write) {
    out.write_bytes(message.exchange.as_str().as_bytes());
    out.write_bytes(message.routing_key.as_str().as_bytes());
    out.write_u8(message.properties.format as u8);
    out.write_bytes(&message.properties.bytes);
    out.write_bytes(&message.body);
    if let Some(annotations) = &message.annotations {
        annotations::encode(annotations, out);
    }
}

pub(crate) fn encoded(message: &Message) -> Bytes {
    let mut out = Vec::with_capacity(message.size() + FRAMING_BYTES as usize);
    encode(message, &mut out);
    out.into()
}

/// Reads a message; its parts are slices of `bytes`.
///
/// # Errors
///
/// [`Malformed`] if the bytes are not what [`encode`] writes.
pub fn decode(bytes: Bytes) -> Result<Message, Malformed> {
    let mut from = Reader::new(bytes);
    let name = |_| Malformed::NotText { field: "name" };
    let exchange = ExchangeName::new(from.text("exchange")?).map_err(name)?;
    let routing_key = RoutingKey::new(from.text("routing key")?).map_err(name)?;
    let number = from.u8("property format")?;
    let format = PropertyFormat::from_number(number)
        .ok_or(Malformed::Unknown { field: "property format", value: number.into() })?;
    let properties = Properties { format, bytes: from.bytes("properties")? };
    let body = from.bytes("body")?;
    let annotations = if from.is_empty() { None } else { annotations::decode(&mut from)?.boxed() };
    Ok(Message { exchange, routing_key, properties, body, annotations })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_is_read_as_it_was_written() {
        let message = Message {
            exchange: ExchangeName::new("e").unwrap(),
            routing_key: RoutingKey::new("a.b").unwrap(),
            properties: Properties { format: PropertyFormat::Amqp091, bytes: Bytes::from_static(&[1, 2]) },
            body: Bytes::from_static(b"body"),
            annotations: None,
        };
        let mut out = Vec::new();
        encode(&message, &mut out);
        assert_eq!(decode(Bytes::from(out)), Ok(message));
    }
}
