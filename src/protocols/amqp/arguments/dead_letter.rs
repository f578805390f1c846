//! Dead letters and the delivery limit.

use ferrymq_core::{DeadLetterStrategy, QueueAttributes, RoutingKey};

use super::{Arguments, number, text};
use crate::fault::Exception;

pub(super) fn read(arguments: &Arguments<'_>, attributes: &mut QueueAttributes) -> Result<(), Exception> {
    attributes.dead_letter_exchange = arguments.exchange("x-dead-letter-exchange")?.map(String::from);
    attributes.dead_letter_routing_key = arguments.get("x-dead-letter-routing-key", |value| {
        let key = RoutingKey::new(text(value)?).map_err(|invalid| invalid.to_string())?;
        match attributes.dead_letter_exchange {
            Some(_) => Ok(key.into()),
            None => Err("routing_key_but_no_dlx_defined".to_owned()),
        }
    })?;
    attributes.dead_letter_strategy =
        arguments.word("x-dead-letter-strategy", DeadLetterStrategy::from_word, "invalid_dlx_strategy")?;
    attributes.delivery_limit = arguments.get("x-delivery-limit", number::integer)?;
    Ok(())
}
