//! `queue.purge`: section 1.7.2.7.

use ferrymq_core::{Refusal, Session};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{
    codec::{QueuePurge, QueuePurgeOk},
    fault::{Exception, Stop},
    link::Link,
};

pub(crate) async fn run<S: Session, T: AsyncRead + AsyncWrite + Unpin>(
    link: &mut Link<'_, S, T>,
    number: u16,
    method: QueuePurge,
) -> Result<(), Stop> {
    let (queue, session) = (link.queue(number, method.queue)?, link.session);
    if link.has_given_up(method.nowait) {
        tracing::info!(user = %link.peer.user, queue = queue.as_str(), "a queue is not purged: who asked for that has gone");
        return Ok(());
    }
    let purged = move |link: &mut Link<'_, S, T>, messages: Result<u64, Refusal>| {
        let messages = messages.map_err(Exception::from)?;
        if !method.nowait {
            link.send(number, QueuePurgeOk { message_count: u32::try_from(messages).unwrap_or(u32::MAX) });
        }
        Ok(())
    };
    link.ask(number, async move { session.purge_queue(&queue).await }, purged).await
}
