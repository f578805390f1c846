//! `queue.delete`: section 1.7.2.9.

use ferrymq_core::{Refusal, Session};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{
    codec::{QueueDelete, QueueDeleteOk},
    connection::Connection,
    fault::Stop,
};

pub(crate) async fn run<S: Session, T: AsyncRead + AsyncWrite + Unpin>(
    connection: &mut Connection<'_, S, T>,
    number: u16,
    method: QueueDelete,
) -> Result<(), Stop> {
    let (queue, session) = (connection.queue(number, method.queue)?, connection.session);
    let what = format!("deletion of queue '{queue}'");
    let (if_unused, if_empty) = (method.if_unused, method.if_empty);
    let deleted = move |connection: &mut Connection<'_, S, T>, messages: Result<u64, Refusal>| {
        let answer = messages.map(|count| QueueDeleteOk { message_count: u32::try_from(count).unwrap_or(u32::MAX) });
        connection.fail_or_answer(number, method.nowait, answer)
    };
    connection
        .ask_to_remove(
            number,
            method.nowait,
            what,
            async move { session.delete_queue(&queue, if_unused, if_empty).await },
            deleted,
        )
        .await
}
