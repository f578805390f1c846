//! Time to live, of messages and of queues.

use ferrymq_core::{MAX_TTL, QueueAttributes};

use super::{Arguments, number};
use crate::fault::Exception;

pub(super) fn read(arguments: &Arguments<'_>, attributes: &mut QueueAttributes) -> Result<(), Exception> {
    attributes.message_ttl = arguments.get("x-message-ttl", |value| number::up_to(value, MAX_TTL))?;
    attributes.expires = arguments.get("x-expires", |value| number::positive(value, MAX_TTL))?;
    Ok(())
}

/// Returns the milliseconds of the property `expiration`.
pub(crate) fn of_expiration(expiration: &[u8]) -> Result<u64, Exception> {
    let text = String::from_utf8_lossy(expiration);
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(&text);
    let leftover = unsigned.trim_start_matches(|character: char| character.is_ascii_digit());
    let reason = match unsigned.parse::<u64>() {
        _ if leftover == unsigned => "no_integer".to_owned(),
        _ if !leftover.is_empty() => format!("{{leftover_string,{leftover:?}}}"),
        Ok(0) => return Ok(0),
        _ if text.starts_with('-') => format!("{{value_negative,{text}}}"),
        Ok(ttl) if ttl <= MAX_TTL => return Ok(ttl),
        _ => format!("{{value_too_large,{unsigned}}}"),
    };
    Err(Exception::precondition(format!("invalid expiration '{text}': {reason}")))
}
