//! The type of a queue, and the arguments that belong to other types.
//!
//! Arguments that only tune RabbitMQ's storage (`x-queue-mode`, `x-queue-version`, `x-queue-leader-locator`,
//! `x-max-in-memory-…`) have no effect, and every type takes them.

use ferrymq_core::QueueType;

use super::{Arguments, text};
use crate::fault::Exception;

const NOT_OF_STREAMS: &[&str] = &[
    "x-dead-letter-exchange",
    "x-dead-letter-routing-key",
    "x-dead-letter-strategy",
    "x-delivery-delay",
    "x-delivery-limit",
    "x-expires",
    "x-max-length",
    "x-max-priority",
    "x-message-ttl",
    "x-order",
    "x-overflow",
    "x-single-active-consumer",
];

/// What `x-queue-type` says.
#[derive(Debug, Clone, Copy)]
pub(super) enum Declared {
    /// A queue of this type, or of the default type of its virtual host.
    Queue(Option<QueueType>),
    Stream,
}

/// Returns the queue type, and refuses arguments that the type does not support.
pub(super) fn read(arguments: &Arguments<'_>) -> Result<Declared, Exception> {
    let declared = arguments.get("x-queue-type", |value| match text(value)? {
        "stream" => Ok(Declared::Stream),
        // Some RabbitMQ versions export this in their definitions, and RabbitMQ treats it as no type.
        "undefined" => Ok(Declared::Queue(None)),
        word => match QueueType::from_word(word) {
            None => Err(format!("\"unsupported queue type '{word}'\"")),
            known => Ok(Declared::Queue(known)),
        },
    })?;
    let declared = declared.unwrap_or(Declared::Queue(None));
    let (name, foreign): (_, &[&str]) = match declared {
        Declared::Stream => ("stream", NOT_OF_STREAMS),
        Declared::Queue(Some(QueueType::Quorum)) => ("quorum", &["x-max-age", "x-max-priority"]),
        Declared::Queue(Some(QueueType::Classic)) => {
            ("classic", &["x-max-age", "x-dead-letter-strategy", "x-delivery-limit"])
        }
        // The virtual host's default may be either type.
        Declared::Queue(None) => ("classic", &["x-max-age"]),
    };
    let Some(key) = foreign.iter().find(|key| arguments.table.get(key).is_some()) else { return Ok(declared) };
    let queue = arguments.resource();
    Err(Exception::precondition(format!("invalid arg '{key}' for {queue} of queue type rabbit_{name}_queue")))
}

/// Returns the number of replicas. Classic queues take it too, because they are replicated here.
pub(super) fn replicas(arguments: &Arguments<'_>, declared: Declared) -> Result<Option<u8>, Exception> {
    let key = match declared {
        Declared::Stream => "x-initial-cluster-size",
        Declared::Queue(_) => "x-quorum-initial-group-size",
    };
    let size = arguments.get(key, |value| super::number::positive(value, u8::MAX.into()))?;
    Ok(size.and_then(|size| u8::try_from(size).ok()))
}
