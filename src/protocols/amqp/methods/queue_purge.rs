//! `queue.purge`: section 1.7.2.7.

use ferrymq_core::{Refusal, Session};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{
    codec::{QueuePurge, QueuePurgeOk},
    connection::Connection,
    fault::Stop,
};

pub(crate) async fn run<S: Session, T: AsyncRead + AsyncWrite + Unpin>(
    connection: &mut Connection<'_, S, T>,
    number: u16,
    method: QueuePurge,
) -> Result<(), Stop> {
    let (queue, session) = (connection.queue(number, method.queue)?, connection.session);
    let what = format!("purge of queue '{queue}'");
    let purged = move |connection: &mut Connection<'_, S, T>, messages: Result<u64, Refusal>| {
        let answer = messages.map(|count| QueuePurgeOk { message_count: u32::try_from(count).unwrap_or(u32::MAX) });
        connection.fail_or_answer(number, method.nowait, answer)
    };
    connection
        .ask_to_remove(number, method.nowait, what, async move { session.purge_queue(&queue).await }, purged)
        .await
}
