//! The maximum length of a queue, and what happens beyond it.

use ferrymq_core::{Overflow, QueueAttributes};

use super::{Arguments, number};
use crate::fault::Exception;

pub(super) fn read(arguments: &Arguments<'_>, attributes: &mut QueueAttributes) -> Result<(), Exception> {
    attributes.max_length = arguments.get("x-max-length", number::non_negative)?;
    attributes.max_length_bytes = arguments.get("x-max-length-bytes", number::non_negative)?;
    attributes.overflow = arguments.word("x-overflow", Overflow::from_word, "invalid_overflow")?;
    Ok(())
}
