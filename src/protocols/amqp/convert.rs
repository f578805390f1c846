//! Converts between domain types and protocol types.

use bytes::{Bytes, BytesMut};
use ferrymq_core::{
    ByteString, ExchangeName, InvalidName, Kind, Message, Properties, PropertyFormat, QueueName, Refusal, RoutingKey,
};

use crate::{
    annotations,
    codec::{self, BasicPublish, PARTITION_HEADER},
    fault::{Code, Exception},
    replies,
    settings::{FRAME_MAX, MAX_MESSAGE_BYTES},
};

/// Stands for a header that is not a valid partition number. No topic has that many partitions, so a partitioned topic
/// refuses the message. For all other exchanges the header belongs to the application, as in RabbitMQ.
const NO_PARTITION: u32 = u32::MAX;
/// The prefix of the refusal for a get from a quorum queue with a single active consumer. RabbitMQ reports it as
/// `RESOURCE_LOCKED`.
const LOCKED: &str = "cannot obtain access to locked queue";

impl From<Refusal> for Exception {
    fn from(refusal: Refusal) -> Self {
        let code = match &refusal {
            Refusal::NotFound { kind: Kind::VirtualHost, name, .. } => {
                return Self::new(Code::NotAllowed, format!("vhost {name} not found"));
            }
            Refusal::Locked { .. } => {
                let sentence = format!(
                    "{refusal}. It could be originally declared on another connection or the exclusive property value \
                     does not match that of the original declaration."
                );
                return Self::new(Code::ResourceLocked, sentence);
            }
            Refusal::NoPartition { partition: NO_PARTITION, partitions, .. } => {
                let sentence = format!(
                    "invalid header '{PARTITION_HEADER}': a whole number below {partitions} is needed, counted from 0"
                );
                return Self::new(Code::PreconditionFailed, sentence);
            }
            Refusal::Precondition { reason } if reason.starts_with(LOCKED) => Code::ResourceLocked,
            Refusal::NotFound { .. } => Code::NotFound,
            Refusal::Inequivalent { .. }
            | Refusal::InUse { .. }
            | Refusal::NotEmpty { .. }
            | Refusal::NoPartition { .. }
            | Refusal::Precondition { .. }
            | Refusal::InvalidName(_) => Code::PreconditionFailed,
            Refusal::ConsumedExclusively { .. } | Refusal::Forbidden { .. } => Code::AccessRefused,
            Refusal::NotSupported { .. } => Code::NotImplemented,
            Refusal::Unavailable { .. } => Code::ResourceError,
        };
        Self::new(code, refusal.to_string())
    }
}

impl From<InvalidName> for Exception {
    fn from(invalid: InvalidName) -> Self {
        Self::new(Code::PreconditionFailed, invalid.to_string())
    }
}

/// Parses an exchange name. Refuses the default exchange, which supports only routing.
pub(crate) fn named_exchange(name: ByteString) -> Result<ExchangeName, Exception> {
    let name = ExchangeName::new(name)?;
    if name.is_default() {
        return Err(Exception::new(Code::AccessRefused, "operation not permitted on the default exchange"));
    }
    Ok(name)
}

/// Parses a queue name from a client. Strips line breaks, as RabbitMQ does.
pub(crate) fn queue_name(name: ByteString) -> Result<QueueName, InvalidName> {
    if name.contains(['\r', '\n']) {
        return QueueName::new(name.replace(['\r', '\n'], ""));
    }
    QueueName::new(name)
}

/// Checks whether a broker would accept a message from `user`, regardless of its destination. This is for callers that
/// must know before they publish. `properties` holds the flags and the list, as in a content header.
///
/// # Errors
///
/// The error text that the broker would refuse it with.
pub fn check_publish(routing_key: &str, properties: Bytes, body_bytes: u64, user: &str) -> Result<(), String> {
    check_sizes(&properties, body_bytes)?;
    let publish = BasicPublish { routing_key: routing_key.into(), ..BasicPublish::default() };
    message(publish, properties, Bytes::new(), user, None).map(drop).map_err(|refused| refused.sentence)
}

/// Checks the sizes of a message that did not arrive in frames.
pub(crate) fn check_sizes(properties: &[u8], body_bytes: u64) -> Result<(), String> {
    let mut frame = BytesMut::new();
    codec::put_content_header(&mut frame, 1, body_bytes, properties);
    codec::peek_frame(&frame, FRAME_MAX).map_err(|error| error.to_string())?;
    body_size(body_bytes, MAX_MESSAGE_BYTES).map(drop).map_err(|refused| refused.sentence)
}

/// Returns the body size that a content header announces, or an error if it exceeds `most`.
pub(crate) fn body_size(size: u64, most: u64) -> Result<usize, Exception> {
    usize::try_from(size).ok().filter(|_| size <= most).ok_or_else(|| {
        let sentence = format!("message size {size} is larger than configured max size {most}");
        Exception::new(Code::PreconditionFailed, sentence)
    })
}

/// Builds a message from its method, properties and body. Also returns its target partition, if it names one.
///
/// # Errors
///
/// Fails if the properties are malformed, name a user other than the sender, or ask for a direct reply without a
/// `reply_address`.
pub(crate) fn message(
    publish: BasicPublish,
    properties: Bytes,
    body: Bytes,
    user: &str,
    reply_address: Option<&RoutingKey>,
) -> Result<(Message, Option<u32>), Exception> {
    let scan = codec::scan_properties(&properties)?;
    if let Some(claimed) = &scan.user
        && &claimed[..] != user.as_bytes()
    {
        let claimed = String::from_utf8_lossy(claimed);
        let sentence = format!("user_id property set to '{claimed}' but authenticated user was '{user}'");
        return Err(Exception::new(Code::PreconditionFailed, sentence));
    }
    let annotations = annotations::read(&properties, &scan)?;
    let partition = if scan.partition { partition(&properties)? } else { None };
    let properties = if scan.none {
        Properties::default()
    } else {
        let mut bytes = codec::respelled(properties, &scan);
        if scan.copies {
            bytes = codec::with_headers(&bytes, &["BCC"], &[])?.freeze();
        }
        if scan.direct_reply {
            bytes = replies::addressed(&bytes, reply_address)?;
        }
        Properties { format: PropertyFormat::Amqp091, bytes }
    };
    let exchange = ExchangeName::new(publish.exchange)?;
    let routing_key = RoutingKey::new(publish.routing_key)?;
    Ok((Message { exchange, routing_key, properties, body, annotations }, partition))
}

fn partition(properties: &Bytes) -> Result<Option<u32>, Exception> {
    let Some(value) = codec::header(properties, PARTITION_HEADER)? else { return Ok(None) };
    let number = value.as_integer().and_then(|number| u32::try_from(number).ok());
    Ok(Some(number.unwrap_or(NO_PARTITION)))
}

/// Returns the property flags and list as in a content header, or an empty slice if there are none.
pub(crate) fn properties_to_amqp(properties: &Properties) -> &[u8] {
    match properties.format {
        PropertyFormat::None => &[],
        PropertyFormat::Amqp091 => &properties.bytes,
    }
}

#[cfg(test)]
mod tests {
    use bytes::BufMut;

    use super::*;
    use crate::codec::{Table, Value, Writer};

    /// Properties that have this header, and nothing else.
    fn with(name: &'static str, value: Value) -> Bytes {
        let mut out = BytesMut::new();
        out.put_u16(1 << 13);
        Table::default().with(name, value).write(&mut Writer::new(&mut out));
        out.freeze()
    }

    /// The properties that a message with these is stored with.
    fn stored(properties: Bytes) -> Bytes {
        message(BasicPublish::default(), properties, Bytes::new(), "guest", None).unwrap().0.properties.bytes
    }

    #[test]
    fn a_large_number_gets_the_type_that_all_clients_read_however_deep_it_lies() {
        let around = |number: Value| {
            let list = Value::Array(vec![number.clone(), Table::default().with("L", number.clone()).into()]);
            let headers = Table::default().with("L", number).with("text", "LLL").with("list", list);
            // A content type before the headers, and a priority behind them.
            let mut out = BytesMut::from(&b"\xa8\x00\x01L"[..]);
            headers.write(&mut Writer::new(&mut out));
            out.put_u8(b'L');
            out.freeze()
        };
        for number in [0, 1 << 31, i64::from_be_bytes(*b"LLLLLLLL"), i64::MAX] {
            assert_eq!(stored(around(Value::U64(number.cast_unsigned()))), around(Value::I64(number)));
        }
    }

    #[test]
    fn headers_that_a_client_would_read_otherwise_with_another_type_are_neither_changed_nor_copied() {
        let negative = [-1, i64::MIN].map(|number: i64| Value::U64(number.cast_unsigned()));
        for value in negative.into_iter().chain([Value::U8(1), Value::U16(1), Value::U32(1), Value::I64(-1)]) {
            let sent = with("L", value);
            let kept = stored(sent.clone());
            assert_eq!((&kept, kept.as_ptr()), (&sent, sent.as_ptr()));
        }
    }

    #[test]
    fn a_header_that_names_no_partition_is_refused_only_by_a_topic_that_has_some() {
        let wanted = |value: Value| {
            message(BasicPublish::default(), with(PARTITION_HEADER, value), Bytes::new(), "guest", None).unwrap().1
        };
        assert_eq!(wanted(Value::I64(3)), Some(3));
        for foreign in [Value::from("eu-west"), Value::I64(-1), Value::I64(1 << 32)] {
            let partition = wanted(foreign).unwrap();
            let (name, virtual_host) = ("life".to_owned(), "/".to_owned());
            let refused = Exception::from(Refusal::NoPartition { name, virtual_host, partition, partitions: 4 });
            assert_eq!(
                refused.text(),
                "PRECONDITION_FAILED - invalid header 'x-partition': a whole number below 4 is needed, counted from 0"
            );
        }
    }
}
