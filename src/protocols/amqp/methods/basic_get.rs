//! `basic.get`: section 1.8.3.10.

use ferrymq_core::{Gotten, Refusal, Session, Settlement};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{
    codec::{BasicGet, BasicGetEmpty, BasicGetOk},
    fault::{Exception, Stop},
    link::Link,
    unsettled::Sent,
};

pub(crate) async fn run<S: Session, T: AsyncRead + AsyncWrite + Unpin>(
    link: &mut Link<'_, S, T>,
    number: u16,
    method: BasicGet,
) -> Result<(), Stop> {
    let (queue, session) = (link.queue(number, method.queue)?, link.session);
    if !method.no_ack {
        link.may_get(number)?;
    }
    let got = move |link: &mut Link<'_, S, T>, got| answer(link, number, method.no_ack, got);
    link.ask(number, async move { session.get(&queue).await }, got).await
}

fn answer<S: Session, T: AsyncRead + AsyncWrite + Unpin>(
    link: &mut Link<'_, S, T>,
    number: u16,
    no_ack: bool,
    got: Result<Option<Gotten>, Refusal>,
) -> Result<(), Stop> {
    let Some(gotten) = got.map_err(Exception::from)? else {
        link.send(number, BasicGetEmpty::default());
        return Ok(());
    };
    let delivery = gotten.delivery;
    // Its client has closed or gone while this waited, and would throw the message away.
    if no_ack && link.channel(number)?.is_abandoned {
        link.settle_later(Settlement::Requeue, |ids| ids.push(delivery.id));
        link.send(number, BasicGetEmpty::default());
        return Ok(());
    }
    link.keep(number, usize::from(!no_ack));
    let delivery_tag = link.channel(number)?.next_delivery_tag();
    if !no_ack {
        let (position, since) = (link.wire.position(), link.timeouts.start());
        link.channel(number)?.unsettled.push(Sent { delivery_tag, id: delivery.id, consumer: None, position, since });
    }
    let answer = BasicGetOk {
        delivery_tag,
        redelivered: delivery.redelivered,
        exchange: delivery.message.exchange.as_text().clone(),
        routing_key: delivery.message.routing_key.as_text().clone(),
        message_count: u32::try_from(gotten.remaining).unwrap_or(u32::MAX),
    };
    link.send(number, answer);
    link.put_content(number, &delivery.message, None);
    link.keep_until_written(delivery.memory);
    if no_ack {
        link.settle_later(Settlement::Accept, |ids| ids.push(delivery.id));
    }
    Ok(())
}
