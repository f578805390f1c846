//! `basic.cancel`: section 1.8.3.5.

use ferrymq_core::Session;
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{
    codec::{BasicCancel, BasicCancelOk},
    fault::Stop,
    link::Link,
};

/// What the consumer was sent stays unsettled; what is held or under way is given back.
pub(crate) async fn run<S: Session, T: AsyncRead + AsyncWrite + Unpin>(
    link: &mut Link<'_, S, T>,
    number: u16,
    method: BasicCancel,
) -> Result<(), Stop> {
    if link.channel(number)?.is_reply_tag(&method.consumer_tag) {
        link.channel(number)?.replies = None;
        link.session.close_replies(number);
    }
    let consumer = link.channel(number)?.by_tag.get(&method.consumer_tag).copied();
    let answer = move |link: &mut Link<'_, S, T>, ()| {
        if !method.nowait {
            link.send(number, BasicCancelOk { consumer_tag: method.consumer_tag });
        }
        Ok(())
    };
    // A consumer that is not there is no error: its queue may have gone a moment ago.
    let Some(consumer) = consumer else { return answer(link, ()) };
    if let Some(gone) = link.channel(number)?.remove_consumer(consumer) {
        link.unread.orphan(consumer, &gone.room);
    }
    link.give_back_held(number, consumer);
    link.ask(number, link.session.cancel(consumer), answer).await
}
