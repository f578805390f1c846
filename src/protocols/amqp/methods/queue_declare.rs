//! `queue.declare`: section 1.7.2.1.

use ferrymq_core::{QueueDeclaration, QueueState, Refusal, Session};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{
    arguments,
    codec::{QueueDeclare, QueueDeclareOk},
    convert,
    fault::{Exception, Stop},
    link::Link,
};

pub(crate) async fn run<S: Session, T: AsyncRead + AsyncWrite + Unpin>(
    link: &mut Link<'_, S, T>,
    number: u16,
    method: QueueDeclare,
) -> Result<(), Stop> {
    let name = convert::queue_name(method.queue).map_err(Exception::from)?;
    let declared = move |link: &mut Link<'_, S, T>, state: Result<QueueState, Refusal>| {
        let state = state.map_err(Exception::from)?;
        let queue = state.name.as_text().clone();
        link.channel(number)?.last_queue = Some(state.name);
        if !method.nowait {
            let message_count = u32::try_from(state.messages).unwrap_or(u32::MAX);
            link.send(number, QueueDeclareOk { queue, message_count, consumer_count: state.consumers });
        }
        Ok(())
    };
    let session = link.session;
    if method.passive {
        link.ask(number, async move { session.check_queue(&name).await }, declared).await
    } else {
        let arguments = arguments::of_queue(&method.arguments)?;
        let declaration = QueueDeclaration {
            name,
            durable: method.durable,
            exclusive: method.exclusive,
            auto_delete: method.auto_delete,
            mirrors: arguments.mirrors,
            log: arguments.log,
            attributes: <_>::default(),
        };
        link.ask(number, session.declare_queue(declaration), declared).await
    }
}
