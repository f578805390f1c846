//! `exchange.declare`: section 1.6.2.1.

use ferrymq_core::{ExchangeDeclaration, ExchangeKind, Refusal, Session};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{
    arguments,
    codec::{ExchangeDeclare, ExchangeDeclareOk},
    convert,
    fault::{Code, Exception, Stop},
    link::Link,
};

pub(crate) async fn run<S: Session, T: AsyncRead + AsyncWrite + Unpin>(
    link: &mut Link<'_, S, T>,
    number: u16,
    method: ExchangeDeclare,
) -> Result<(), Stop> {
    let name = convert::named_exchange(method.exchange)?;
    let answer = move |link: &mut Link<'_, S, T>, declared: Result<(), Refusal>| {
        declared.map_err(Exception::from)?;
        if !method.nowait {
            link.send(number, ExchangeDeclareOk {});
        }
        Ok(())
    };
    let session = link.session;
    if method.passive {
        link.ask(number, async move { session.check_exchange(&name).await }, answer).await
    } else {
        let kind = kind(&method.kind)?;
        arguments::of_exchange(&method.arguments)?;
        let declaration = ExchangeDeclaration {
            name,
            kind,
            durable: method.durable,
            auto_delete: method.auto_delete,
            internal: method.internal,
            alternate: None,
            delayed: false,
        };
        link.ask(number, session.declare_exchange(declaration), answer).await
    }
}

/// The types that are there; those that RabbitMQ has and we have not are refused in other words than a misspelt one.
fn kind(name: &str) -> Result<ExchangeKind, Exception> {
    name.parse().map_err(|unknown: ferrymq_core::UnknownExchangeKind| {
        if name == "headers" || name.starts_with("x-") {
            let sentence = format!("exchanges of the type '{name}' are not supported; use direct, fanout or topic");
            Exception::not_implemented(sentence)
        } else {
            Exception::new(Code::PreconditionFailed, unknown.to_string())
        }
    })
}
