//! A queue's rules for its consumers, and the arguments of a consumer.

use std::time::Duration;

use ferrymq_core::{LogPosition, MAX_TTL, QueueAttributes};

use super::{Arguments, Keys, invalid, number, stream, unacceptable_type};
use crate::{
    codec::{Table, Value},
    fault::Exception,
};

pub(super) fn read(arguments: &Arguments<'_>, attributes: &mut QueueAttributes) -> Result<(), Exception> {
    attributes.single_active_consumer = arguments.get("x-single-active-consumer", |value| match value {
        Value::Boolean(is_single) => Ok(*is_single),
        other => Err(unacceptable_type(other)),
    })?;
    attributes.consumer_timeout = arguments.get("x-consumer-timeout", timeout)?;
    Ok(())
}

/// Applications disable the timeout with a huge number, so no value is refused as too large.
fn timeout(value: &Value) -> Result<u64, String> {
    Ok(number::positive(value, u64::MAX)?.min(MAX_TTL))
}

/// What a consumer's arguments ask for.
#[derive(Debug, PartialEq, Eq, Default)]
pub(crate) struct ConsumerArguments {
    pub(crate) priority: i32,
    /// Replaces the consumer timeout of its queue.
    pub(crate) timeout: Option<Duration>,
    /// The start position in a log.
    pub(crate) position: Option<LogPosition>,
    /// The filter for a log.
    pub(crate) filter: Option<Keys>,
}

/// Reads the arguments of `basic.consume`. A time span counts back from `agreed_time`, the brokers' agreed time in
/// milliseconds since 1970.
pub(crate) fn of_consumer(arguments: &Table, agreed_time: Option<u64>) -> Result<ConsumerArguments, Exception> {
    let priority = match arguments.get("x-priority") {
        None => 0,
        Some(value) => value
            .as_integer()
            .and_then(|priority| i32::try_from(priority).ok())
            .ok_or_else(|| invalid("x-priority", "a whole number of 32 bits is needed"))?,
    };
    // Ignore an invalid timeout: applications that send one work with the RabbitMQ versions that do not read it.
    let timeout = arguments.get("x-consumer-timeout").and_then(|value| timeout(value).ok()).map(Duration::from_millis);
    let position = arguments.get("x-stream-offset").map(|value| stream::position(value, agreed_time)).transpose()?;
    Ok(ConsumerArguments { priority, timeout, position, filter: stream::keys(arguments)? })
}
