//! Arguments and properties as RabbitMQ's management API writes them.
//!
//! JSON is first converted to what an AMQP client would have sent, and then passes the same checks.
//!
//! | file | what is in it |
//! |---|---|
//! | `table.rs` | field tables to and from JSON; the encoded tables of the register |
//! | `properties.rs` | a message's properties to and from JSON |
//! | `queue.rs` | the arguments that declare a queue |

mod properties;
mod queue;
mod table;
#[cfg(test)]
mod tests;

use ferrymq_core::{ExchangeDeclaration, Headers, Kind, Message, QueueDeclaration};
use ferrymq_overseer::{Draft, Error, ExchangeDefinition, QueueDefinition, Result, Table as Object, Translator};

pub(crate) use self::table::encoded;
use crate::{
    annotations,
    arguments::{self, Arguments, DELAYED, QueueArguments, headers},
    codec::BasicPublish,
    convert,
    fault::Exception,
    settings::FRAME_MAX,
};

/// The [`Translator`] of AMQP 0-9-1.
#[derive(Debug, Clone, Copy, Default)]
pub struct JsonTranslator;

impl Translator for JsonTranslator {
    fn queue(&self, queue: &QueueDefinition) -> Result<QueueDeclaration> {
        let name = convert::queue_name(queue.name.as_str().into())?;
        let table = table::from_json(&queue.arguments)?;
        let given = Arguments { table: &table, kind: Kind::Queue, name: name.as_str(), virtual_host: &queue.vhost };
        let QueueArguments { mirrors, log, attributes } = arguments::of_queue(&given).map_err(invalid)?;
        let QueueDefinition { durable, auto_delete, .. } = *queue;
        Ok(QueueDeclaration { name, durable, exclusive: false, auto_delete, mirrors, log, attributes })
    }

    fn queue_arguments(&self, queue: &QueueDeclaration) -> Object {
        queue::arguments(queue)
    }

    fn exchange(&self, exchange: &ExchangeDefinition) -> Result<ExchangeDeclaration> {
        let name = convert::named_exchange(exchange.name.as_str().into()).map_err(invalid)?;
        let table = table::from_json(&exchange.arguments)?;
        let given =
            Arguments { table: &table, kind: Kind::Exchange, name: name.as_str(), virtual_host: &exchange.vhost };
        let asked = arguments::of_exchange(&exchange.kind, &given).map_err(invalid)?;
        Ok(ExchangeDeclaration {
            name,
            kind: asked.kind,
            durable: exchange.durable,
            auto_delete: exchange.auto_delete,
            internal: exchange.internal,
            alternate: asked.alternate,
            delayed: asked.delayed,
        })
    }

    fn exchange_definition(&self, vhost: &str, exchange: &ExchangeDeclaration) -> ExchangeDefinition {
        let mut arguments = Object::new();
        if let Some(alternate) = &exchange.alternate {
            arguments.insert("alternate-exchange".to_owned(), alternate.as_str().into());
        }
        if exchange.delayed {
            arguments.insert("x-delayed-type".to_owned(), exchange.kind.to_string().into());
        }
        ExchangeDefinition {
            vhost: vhost.to_owned(),
            name: exchange.name.as_str().to_owned(),
            kind: if exchange.delayed { DELAYED.to_owned() } else { exchange.kind.to_string() },
            durable: exchange.durable,
            auto_delete: exchange.auto_delete,
            internal: exchange.internal,
            arguments,
        }
    }

    fn binding(&self, arguments: &Object) -> Result<Headers> {
        Ok(headers::of_table(&table::from_json(arguments)?))
    }

    fn binding_arguments(&self, arguments: &Headers) -> Object {
        table::to_json(&headers::to_table(arguments))
    }

    fn message(&self, user: &str, draft: Draft) -> Result<(Message, Option<u32>)> {
        let properties = properties::from_json(&draft.properties)?;
        convert::check_sizes(&properties, draft.body.len() as u64).map_err(Error::Invalid)?;
        let (exchange, routing_key) = (draft.exchange.into(), draft.routing_key.into());
        let publish = BasicPublish { exchange, routing_key, ..BasicPublish::default() };
        convert::message(publish, properties, draft.body, user, None).map_err(invalid)
    }

    fn properties(&self, message: &Message) -> Object {
        // Properties are checked when they are published, so only a message without any fails to decode.
        let annotated = annotations::write(message, None, FRAME_MAX).ok().flatten();
        properties::to_json(annotated.as_ref().unwrap_or(&message.properties.bytes)).unwrap_or_default()
    }
}

fn invalid(exception: Exception) -> Error {
    Error::Invalid(exception.sentence)
}
