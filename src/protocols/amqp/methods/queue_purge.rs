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
    let what = format!("purge of queue '{queue}'");
    let purged = move |link: &mut Link<'_, S, T>, messages: Result<u64, Refusal>| {
        let messages = messages.map_err(Exception::from)?;
        if !method.nowait {
            link.send(number, QueuePurgeOk { message_count: u32::try_from(messages).unwrap_or(u32::MAX) });
        }
        Ok(())
    };
    link.ask_to_remove(number, method.nowait, what, async move { session.purge_queue(&queue).await }, purged).await
}
