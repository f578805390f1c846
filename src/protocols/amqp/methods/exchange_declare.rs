//! `exchange.declare`: section 1.6.2.1.

use ferrymq_core::{ExchangeDeclaration, Kind, Refusal, Session};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{
    arguments::{self, Arguments},
    codec::{ExchangeDeclare, ExchangeDeclareOk},
    connection::Connection,
    convert,
    fault::Stop,
};

pub(crate) async fn run<S: Session, T: AsyncRead + AsyncWrite + Unpin>(
    connection: &mut Connection<'_, S, T>,
    number: u16,
    method: ExchangeDeclare,
) -> Result<(), Stop> {
    let name = convert::named_exchange(method.exchange)?;
    let answer = move |connection: &mut Connection<'_, S, T>, declared: Result<(), Refusal>| {
        connection.fail_or_answer(number, method.nowait, declared.map(|()| ExchangeDeclareOk {}))
    };
    let session = connection.session;
    if method.passive {
        connection.ask(number, async move { session.check_exchange(&name).await }, answer).await
    } else {
        let virtual_host = &connection.peer.virtual_host;
        let given = Arguments { table: &method.arguments, kind: Kind::Exchange, name: name.as_str(), virtual_host };
        let asked = arguments::of_exchange(&method.kind, &given)?;
        let declaration = ExchangeDeclaration {
            name,
            kind: asked.kind,
            durable: method.durable,
            auto_delete: method.auto_delete,
            internal: method.internal,
            alternate: asked.alternate,
            delayed: asked.delayed,
        };
        connection.ask(number, session.declare_exchange(declaration), answer).await
    }
}
