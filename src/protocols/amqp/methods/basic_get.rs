//! `basic.get`: section 1.8.3.10.

use ferrymq_core::{Gotten, Refusal, Session, Settlement};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{
    codec::{BasicGet, BasicGetEmpty, BasicGetOk},
    connection::Connection,
    counts::MessageCounter,
    fault::{Exception, Stop},
    unsettled::Sent,
};

pub(crate) async fn run<S: Session, T: AsyncRead + AsyncWrite + Unpin>(
    connection: &mut Connection<'_, S, T>,
    number: u16,
    method: BasicGet,
) -> Result<(), Stop> {
    let (queue, session) = (connection.queue(number, method.queue)?, connection.session);
    if !method.no_ack {
        connection.may_get(number)?;
    }
    let got = move |connection: &mut Connection<'_, S, T>, got| answer(connection, number, method.no_ack, got);
    connection.ask(number, async move { session.get(&queue).await }, got).await
}

fn answer<S: Session, T: AsyncRead + AsyncWrite + Unpin>(
    connection: &mut Connection<'_, S, T>,
    number: u16,
    no_ack: bool,
    got: Result<Option<Gotten>, Refusal>,
) -> Result<(), Stop> {
    let Some(gotten) = got.map_err(Exception::from)? else {
        connection.peer.counted.add(MessageCounter::GetEmpty, 1);
        connection.send(number, BasicGetEmpty::default());
        return Ok(());
    };
    let delivery = gotten.delivery;
    // The client closed or disconnected while the get was pending, and would discard the message.
    if no_ack && connection.channel(number)?.is_abandoned {
        connection.settle_later(Settlement::Requeue, |ids| ids.push(delivery.id));
        connection.send(number, BasicGetEmpty::default());
        return Ok(());
    }
    connection.keep(number, usize::from(!no_ack));
    let delivery_tag = connection.channel(number)?.next_delivery_tag();
    if !no_ack {
        let (position, since) = (connection.wire.position(), connection.timeouts.start());
        let at = connection.timeouts.clock.seconds;
        connection.channel(number)?.unsettled.push(Sent {
            delivery_tag,
            id: delivery.id,
            consumer: None,
            position,
            since,
            at,
        });
    }
    let answer = BasicGetOk {
        delivery_tag,
        redelivered: delivery.redelivered,
        exchange: delivery.message.exchange.as_text().clone(),
        routing_key: delivery.message.routing_key.as_text().clone(),
        message_count: u32::try_from(gotten.remaining).unwrap_or(u32::MAX),
    };
    connection.peer.counted.add(if no_ack { MessageCounter::GetAutoAck } else { MessageCounter::GetManualAck }, 1);
    connection.send(number, answer);
    connection.put_content(number, &delivery.message, None);
    connection.keep_until_written(delivery.memory);
    if no_ack {
        connection.settle_later(Settlement::Accept, |ids| ids.push(delivery.id));
    }
    Ok(())
}
