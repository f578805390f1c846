//! Integers of any width, and RabbitMQ's reasons for refusing one.

use crate::codec::Value;

/// Returns the integer. RabbitMQ reads the type `L` with a sign, and py-amqp writes it so.
pub(super) fn signed(value: &Value) -> Option<i64> {
    match value {
        Value::U64(number) => Some(number.cast_signed()),
        other => other.as_integer(),
    }
}

pub(super) fn integer(value: &Value) -> Result<i64, String> {
    signed(value).ok_or_else(|| format!("\"expected integer, got {}\"", value.type_name()))
}

/// Returns an integer from 0 to `most`.
pub(super) fn up_to(value: &Value, most: u64) -> Result<u64, String> {
    let number = integer(value)?;
    match u64::try_from(number) {
        Ok(number) if number <= most => Ok(number),
        Ok(_) => Err(format!("{{value_too_large,{number}}}")),
        Err(_) => Err(format!("{{value_negative,{number}}}")),
    }
}

pub(super) fn non_negative(value: &Value) -> Result<u64, String> {
    up_to(value, u64::MAX)
}

/// Returns an integer from 1 to `most`.
pub(super) fn positive(value: &Value, most: u64) -> Result<u64, String> {
    match up_to(value, most)? {
        0 => Err("{value_zero,0}".to_owned()),
        number => Ok(number),
    }
}
