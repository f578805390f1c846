//! `exchange.bind` and `exchange.unbind`: RabbitMQ's extension, bindings between exchanges.

use ferrymq_core::{ByteString, ExchangeBinding, Refusal, RoutingKey, Session};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{
    arguments::headers,
    codec::{ExchangeBind, ExchangeBindOk, ExchangeUnbind, ExchangeUnbindOk, Table},
    convert,
    fault::{Exception, Stop},
    link::Link,
};

pub(crate) async fn bind<S: Session, T: AsyncRead + AsyncWrite + Unpin>(
    link: &mut Link<'_, S, T>,
    number: u16,
    method: ExchangeBind,
) -> Result<(), Stop> {
    let binding = binding(method.source, method.destination, method.routing_key, &method.arguments)?;
    let answer = move |link: &mut Link<'_, S, T>, done: Result<(), Refusal>| {
        done.map_err(Exception::from)?;
        if !method.nowait {
            link.send(number, ExchangeBindOk {});
        }
        Ok(())
    };
    link.ask(number, link.session.bind_exchange(binding), answer).await
}

pub(crate) async fn unbind<S: Session, T: AsyncRead + AsyncWrite + Unpin>(
    link: &mut Link<'_, S, T>,
    number: u16,
    method: ExchangeUnbind,
) -> Result<(), Stop> {
    let binding = binding(method.source, method.destination, method.routing_key, &method.arguments)?;
    let answer = move |link: &mut Link<'_, S, T>, done: Result<(), Refusal>| {
        done.map_err(Exception::from)?;
        if !method.nowait {
            link.send(number, ExchangeUnbindOk {});
        }
        Ok(())
    };
    let what = format!("unbinding of exchange '{}'", binding.destination);
    link.ask_to_remove(number, method.nowait, what, link.session.unbind_exchange(binding), answer).await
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
