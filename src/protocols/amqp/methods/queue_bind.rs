//! `queue.bind` and `queue.unbind`: sections 1.7.2.3 and 1.7.2.5.

use ferrymq_core::{BindingDeclaration, ByteString, Refusal, RoutingKey, Session};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{
    arguments::headers,
    codec::{QueueBind, QueueBindOk, QueueUnbind, QueueUnbindOk, Table},
    connection::Connection,
    convert,
    fault::{Exception, Stop},
};

pub(crate) async fn bind<S: Session, T: AsyncRead + AsyncWrite + Unpin>(
    connection: &mut Connection<'_, S, T>,
    number: u16,
    method: QueueBind,
) -> Result<(), Stop> {
    let binding = binding(connection, number, method.queue, method.exchange, method.routing_key, &method.arguments)?;
    let bound = move |connection: &mut Connection<'_, S, T>, bound: Result<(), Refusal>| {
        connection.fail_or_answer(number, method.nowait, bound.map(|()| QueueBindOk {}))
    };
    connection.ask(number, connection.session.bind(binding), bound).await
}

pub(crate) async fn unbind<S: Session, T: AsyncRead + AsyncWrite + Unpin>(
    connection: &mut Connection<'_, S, T>,
    number: u16,
    method: QueueUnbind,
) -> Result<(), Stop> {
    let binding = binding(connection, number, method.queue, method.exchange, method.routing_key, &method.arguments)?;
    let what = format!("unbinding of queue '{}'", binding.queue);
    let unbound = move |connection: &mut Connection<'_, S, T>, unbound: Result<(), Refusal>| {
        connection.fail_or_answer(number, false, unbound.map(|()| QueueUnbindOk {}))
    };
    connection.ask_to_remove(number, false, what, connection.session.unbind(binding), unbound).await
}

fn binding<S: Session, T: AsyncRead + AsyncWrite + Unpin>(
    connection: &mut Connection<'_, S, T>,
    number: u16,
    queue: ByteString,
    exchange: ByteString,
    routing_key: ByteString,
    arguments: &Table,
) -> Result<BindingDeclaration, Exception> {
    let last = queue.is_empty();
    let queue = connection.queue(number, queue)?;
    // If both the queue name and the key are empty, the last declared queue's name is also the key.
    let routing_key = if last && routing_key.is_empty() { queue.as_text().clone() } else { routing_key };
    Ok(BindingDeclaration {
        source: convert::named_exchange(exchange)?,
        queue,
        routing_key: RoutingKey::new(routing_key)?,
        arguments: headers::of_table(arguments),
    })
}
