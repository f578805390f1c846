//! `queue.declare`: section 1.7.2.1.

use ferrymq_core::{Kind, QueueDeclaration, QueueState, Refusal, Session};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{
    arguments::{self, Arguments},
    codec::{DIRECT_REPLY_TO, QueueDeclare, QueueDeclareOk},
    connection::Connection,
    convert,
    fault::{Exception, Stop},
};

pub(crate) async fn run<S: Session, T: AsyncRead + AsyncWrite + Unpin>(
    connection: &mut Connection<'_, S, T>,
    number: u16,
    method: QueueDeclare,
) -> Result<(), Stop> {
    let name = convert::queue_name(method.queue).map_err(Exception::from)?;
    let declared = move |connection: &mut Connection<'_, S, T>, state: Result<QueueState, Refusal>| {
        let state = state.map_err(Exception::from)?;
        let queue = state.name.as_text().clone();
        connection.channel(number)?.last_queue = Some(state.name);
        if !method.nowait {
            let message_count = u32::try_from(state.messages).unwrap_or(u32::MAX);
            connection.send(number, QueueDeclareOk { queue, message_count, consumer_count: state.consumers });
        }
        Ok(())
    };
    let session = connection.session;
    let reply_suffix = name.as_str().strip_prefix(DIRECT_REPLY_TO);
    if reply_suffix == Some("") {
        // Spring AMQP declares the pseudo-queue to learn whether there are direct replies.
        return declared(connection, Ok(QueueState { name, messages: 0, consumers: 1 }));
    }
    // A server declares a reply address to learn whether its client is still there.
    if method.passive || reply_suffix.is_some_and(|suffix| suffix.starts_with('.')) {
        connection.ask(number, async move { session.check_queue(&name).await }, declared).await
    } else {
        let virtual_host = &connection.peer.virtual_host;
        let given = Arguments { table: &method.arguments, kind: Kind::Queue, name: name.as_str(), virtual_host };
        let arguments = arguments::of_queue(&given)?;
        let declaration = QueueDeclaration {
            name,
            durable: method.durable,
            exclusive: method.exclusive,
            auto_delete: method.auto_delete,
            mirrors: arguments.mirrors,
            log: arguments.log,
            attributes: arguments.attributes,
        };
        connection.ask(number, session.declare_queue(declaration), declared).await
    }
}
