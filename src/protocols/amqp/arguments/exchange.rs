//! The type and the arguments of an exchange.

use ferrymq_core::{ExchangeKind, ExchangeName, UnknownExchangeKind};

use super::Arguments;
use crate::{codec::Value, fault::Exception};

/// The type of an exchange that delays messages.
pub(crate) const DELAYED: &str = "x-delayed-message";

/// What the type and the arguments of an exchange ask for.
pub(crate) struct ExchangeArguments {
    pub(crate) kind: ExchangeKind,
    pub(crate) alternate: Option<ExchangeName>,
    pub(crate) delayed: bool,
}

/// Reads the type and the arguments of `exchange.declare`.
pub(crate) fn of_exchange(kind: &str, arguments: &Arguments<'_>) -> Result<ExchangeArguments, Exception> {
    let delayed = kind == DELAYED;
    let kind = if delayed { delayed_kind(arguments)? } else { plain_kind(kind)? };
    arguments.refuse_deduplication()?;
    Ok(ExchangeArguments { kind, alternate: arguments.exchange("alternate-exchange")?, delayed })
}

/// The types of RabbitMQ's other plugins get a different error than a misspelt type.
fn plain_kind(name: &str) -> Result<ExchangeKind, Exception> {
    name.parse().map_err(|unknown: UnknownExchangeKind| {
        if !name.starts_with("x-") {
            return Exception::precondition(unknown.to_string());
        }
        Exception::not_implemented(format!(
            "exchanges of the type '{name}' are not supported; use direct, fanout, topic, headers or {DELAYED}"
        ))
    })
}

fn delayed_kind(arguments: &Arguments<'_>) -> Result<ExchangeKind, Exception> {
    let name = arguments.table.get("x-delayed-type").and_then(Value::as_text).unwrap_or_default();
    name.parse().map_err(|_| {
        Exception::precondition(match name {
            DELAYED => "Invalid argument, 'x-delayed-message' can't be used for 'x-delayed-type'",
            _ => "Invalid argument, 'x-delayed-type' must be an existing exchange type",
        })
    })
}
