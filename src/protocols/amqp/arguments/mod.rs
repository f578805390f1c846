//! Arguments of declarations, and the properties and headers that the broker acts upon. Unknown arguments are ignored.
//!
//! Errors use RabbitMQ's codes and texts, including Erlang terms, because clients and their tests compare them.
//!
//! | file | what it reads |
//! |---|---|
//! | `kind.rs` | `x-queue-type`, which arguments a type takes, and the number of replicas |
//! | `ttl.rs` | `x-message-ttl`, `x-expires`, the property `expiration` |
//! | `length.rs` | `x-max-length`, `x-max-length-bytes`, `x-overflow` |
//! | `priority.rs` | `x-max-priority`, `x-order` |
//! | `dead_letter.rs` | `x-dead-letter-…`, `x-delivery-limit` |
//! | `consumers.rs` | `x-single-active-consumer`, `x-consumer-timeout`, the arguments of `basic.consume` |
//! | `delay.rs` | `x-delivery-delay`, the header `x-delay` |
//! | `stream.rs` | retention, offsets and filters of streams |
//! | `exchange.rs` | the type of an exchange, `x-delayed-type`, `alternate-exchange` |
//! | `headers.rs` | arguments of bindings, and the headers that they match |
//! | `copies.rs` | the headers `CC` and `BCC` |
//! | `number.rs` | integers and their ranges |

mod consumers;
pub(crate) mod copies;
mod dead_letter;
pub(crate) mod delay;
mod exchange;
pub(crate) mod headers;
mod kind;
mod length;
mod number;
mod priority;
mod stream;
pub(crate) mod ttl;

use ferrymq_core::{ExchangeName, Kind, LogDeclaration, QueueAttributes};

pub(crate) use self::{
    consumers::of_consumer,
    exchange::{DELAYED, of_exchange},
    stream::{Keys, span_text},
};
use crate::{
    codec::{Table, Value},
    fault::Exception,
};

/// The arguments of a declaration, with the queue or exchange that errors name.
pub(crate) struct Arguments<'a> {
    pub(crate) table: &'a Table,
    pub(crate) kind: Kind,
    pub(crate) name: &'a str,
    pub(crate) virtual_host: &'a str,
}

impl Arguments<'_> {
    fn resource(&self) -> String {
        format!("{} '{}' in vhost '{}'", self.kind, self.name, self.virtual_host)
    }

    fn invalid(&self, key: &str, reason: &str) -> Exception {
        Exception::precondition(format!("invalid arg '{key}' for {}: {reason}", self.resource()))
    }

    /// Parses an argument, if it is there. `parse` returns the reason for a value that is invalid.
    fn get<T>(&self, key: &str, parse: impl FnOnce(&Value) -> Result<T, String>) -> Result<Option<T>, Exception> {
        self.table.get(key).map(parse).transpose().map_err(|reason| self.invalid(key, &reason))
    }

    /// Parses an argument that is one of a few words. `unknown` is the reason for any other.
    fn word<T>(&self, key: &str, parse: fn(&str) -> Option<T>, unknown: &str) -> Result<Option<T>, Exception> {
        self.get(key, |value| parse(text(value)?).ok_or_else(|| unknown.to_owned()))
    }

    /// Parses an argument that names an exchange.
    fn exchange(&self, key: &str) -> Result<Option<ExchangeName>, Exception> {
        if let Some(value) = self.table.get(key).filter(|value| !matches!(value, Value::LongString(_))) {
            let sentence = format!("invalid type '{}' for arg '{key}' in {}", value.type_name(), self.resource());
            return Err(Exception::precondition(sentence));
        }
        self.get(key, |value| ExchangeName::new(text(value)?).map_err(|invalid| invalid.to_string()))
    }

    /// Refuses the argument of the deduplication plugin: a program that relies on it would get duplicates unawares.
    fn refuse_deduplication(&self) -> Result<(), Exception> {
        const KEY: &str = "x-message-deduplication";
        if self.table.get(KEY).is_none() {
            return Ok(());
        }
        Err(Exception::not_implemented(format!(
            "the argument '{KEY}' is not supported; declare the {} without",
            self.kind
        )))
    }
}

fn invalid(key: &str, reason: &str) -> Exception {
    Exception::precondition(format!("invalid arg '{key}': {reason}"))
}

fn unacceptable_type(value: &Value) -> String {
    format!("{{unacceptable_type,{}}}", value.type_name())
}

fn text(value: &Value) -> Result<&str, String> {
    match value {
        Value::LongString(_) => value.as_text().ok_or_else(|| "the text is not UTF-8".to_owned()),
        other => Err(unacceptable_type(other)),
    }
}

/// What a queue's arguments ask for.
#[derive(Debug, PartialEq, Eq, Default)]
pub(crate) struct QueueArguments {
    /// The number of replicas, each on its own node.
    pub(crate) mirrors: Option<u8>,
    /// Set if the queue is a log.
    pub(crate) log: Option<LogDeclaration>,
    pub(crate) attributes: QueueAttributes,
}

/// Reads the arguments of `queue.declare`.
pub(crate) fn of_queue(arguments: &Arguments<'_>) -> Result<QueueArguments, Exception> {
    arguments.refuse_deduplication()?;
    let declared = kind::read(arguments)?;
    let mirrors = kind::replicas(arguments, declared)?;
    let kind::Declared::Queue(queue_type) = declared else {
        return Ok(QueueArguments { mirrors, log: Some(stream::of_log(arguments.table)?), ..Default::default() });
    };
    let mut attributes = QueueAttributes { queue_type, ..Default::default() };
    for read in [ttl::read, length::read, priority::read, dead_letter::read, consumers::read, delay::read] {
        read(arguments, &mut attributes)?;
    }
    Ok(QueueArguments { mirrors, log: None, attributes })
}
