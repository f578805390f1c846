//! The order of deliveries: priorities, and FerryMQ's own `x-order` within each.

use ferrymq_core::{Order, QueueAttributes};

use super::{Arguments, number};
use crate::fault::Exception;

pub(super) fn read(arguments: &Arguments<'_>, attributes: &mut QueueAttributes) -> Result<(), Exception> {
    attributes.max_priority = arguments.get("x-max-priority", |value| {
        let priority = number::non_negative(value)?;
        u8::try_from(priority).map_err(|_| format!("{{max_value_exceeded,{priority}}}"))
    })?;
    attributes.order = arguments.word("x-order", Order::from_word, "'fifo' or 'lifo' is needed")?;
    Ok(())
}
