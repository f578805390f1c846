//! `exchange.bind` and `exchange.unbind`: RabbitMQ's extension, bindings between exchanges.

use ferrymq_core::{ByteString, ExchangeBinding, Refusal, RoutingKey, Session};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{
    arguments::headers,
    codec::{ExchangeBind, ExchangeBindOk, ExchangeUnbind, ExchangeUnbindOk, Table},
    connection::Connection,
    convert,
    fault::{Exception, Stop},
};

pub(crate) async fn bind<S: Session, T: AsyncRead + AsyncWrite + Unpin>(
    connection: &mut Connection<'_, S, T>,
    number: u16,
    method: ExchangeBind,
) -> Result<(), Stop> {
    let binding = binding(method.source, method.destination, method.routing_key, &method.arguments)?;
    let answer = move |connection: &mut Connection<'_, S, T>, done: Result<(), Refusal>| {
        connection.fail_or_answer(number, method.nowait, done.map(|()| ExchangeBindOk {}))
    };
    connection.ask(number, connection.session.bind_exchange(binding), answer).await
}

pub(crate) async fn unbind<S: Session, T: AsyncRead + AsyncWrite + Unpin>(
    connection: &mut Connection<'_, S, T>,
    number: u16,
    method: ExchangeUnbind,
) -> Result<(), Stop> {
    let binding = binding(method.source, method.destination, method.routing_key, &method.arguments)?;
    let answer = move |connection: &mut Connection<'_, S, T>, done: Result<(), Refusal>| {
        connection.fail_or_answer(number, method.nowait, done.map(|()| ExchangeUnbindOk {}))
    };
    let what = format!("unbinding of exchange '{}'", binding.destination);
    connection.ask_to_remove(number, method.nowait, what, connection.session.unbind_exchange(binding), answer).await
}

fn binding(
    source: ByteString,
    destination: ByteString,
    routing_key: ByteString,
    arguments: &Table,
) -> Result<ExchangeBinding, Exception> {
    Ok(ExchangeBinding {
        source: convert::named_exchange(source)?,
        destination: convert::named_exchange(destination)?,
        routing_key: RoutingKey::new(routing_key)?,
        arguments: headers::of_table(arguments),
    })
}
