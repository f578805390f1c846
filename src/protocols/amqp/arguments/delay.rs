//! Delays: per queue (a FerryMQ extension), and per message at a delayed exchange.

use bytes::Bytes;
use ferrymq_core::{MAX_DELAY, QueueAttributes};

use super::{Arguments, number};
use crate::{
    codec::{self, DELAY_HEADER, Value},
    fault::Exception,
};

pub(super) fn read(arguments: &Arguments<'_>, attributes: &mut QueueAttributes) -> Result<(), Exception> {
    attributes.delay = arguments.get("x-delivery-delay", |value| number::up_to(value, MAX_DELAY))?;
    Ok(())
}

/// Returns the header `x-delay` in milliseconds. An invalid value is ignored, as in RabbitMQ's plugin.
pub(crate) fn of_message(properties: &Bytes) -> Option<u64> {
    let delay = match codec::header(properties, DELAY_HEADER).ok()?? {
        Value::F32(delay) => delay as u64,
        Value::F64(delay) => delay as u64,
        text @ Value::LongString(_) => text.as_text()?.parse().ok()?,
        other => u64::try_from(other.as_integer()?).ok()?,
    };
    (1..=MAX_DELAY).contains(&delay).then_some(delay)
}
