//! `basic.cancel`: section 1.8.3.5.

use ferrymq_core::Session;
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{
    codec::{BasicCancel, BasicCancelOk},
    connection::Connection,
    fault::Stop,
};

/// Deliveries already sent stay unsettled. Those held back or in flight are requeued.
pub(crate) async fn run<S: Session, T: AsyncRead + AsyncWrite + Unpin>(
    connection: &mut Connection<'_, S, T>,
    number: u16,
    method: BasicCancel,
) -> Result<(), Stop> {
    if connection.channel(number)?.is_reply_tag(&method.consumer_tag) {
        connection.channel(number)?.replies = None;
        connection.session.close_replies(number);
    }
    let consumer = connection.channel(number)?.by_tag.get(&method.consumer_tag).copied();
    let answer = move |connection: &mut Connection<'_, S, T>, ()| {
        if !method.nowait {
            connection.send(number, BasicCancelOk { consumer_tag: method.consumer_tag });
        }
        Ok(())
    };
    // An unknown consumer is not an error: its queue may have just been deleted.
    let Some(consumer) = consumer else { return answer(connection, ()) };
    if let Some(gone) = connection.channel(number)?.remove_consumer(consumer) {
        connection.unread.orphan(consumer, &gone.room);
    }
    connection.settle_rejections();
    connection.give_back_held(number, consumer);
    connection.ask(number, connection.session.cancel(consumer), answer).await
}
