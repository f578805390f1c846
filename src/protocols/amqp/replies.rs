//! Direct reply-to: RabbitMQ's extension for answers without a queue.
//!
//! A client consumes the pseudo-queue `amq.rabbitmq.reply-to`, and names it as `reply-to` in its requests. The
//! channel's address replaces that name. Replies arrive at most once: they are dropped if the client does not read
//! them.

use std::sync::Arc;

use bytes::Bytes;
use ferrymq_core::{ByteString, Message, Refusal, RoutingKey, Session, Share};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{
    annotations,
    codec::{self, BasicConsume, BasicConsumeOk},
    connection::Connection,
    counts::MessageCounter,
    deliver::put_deliver,
    fault::{Exception, Stop},
    settings::FRAME_MAX,
    wire::kept,
};

/// A channel's consumer of the pseudo-queue.
#[derive(Debug)]
pub(crate) struct ReplyConsumer {
    pub(crate) tag: ByteString,
    pub(crate) address: RoutingKey,
    /// Only the first reply that is dropped is logged.
    has_dropped: bool,
}

/// Returns a request's properties with `reply-to` set to its channel's address.
pub(crate) fn addressed(properties: &Bytes, address: Option<&RoutingKey>) -> Result<Bytes, Exception> {
    let address = address.ok_or_else(|| Exception::precondition("fast reply consumer does not exist"))?;
    let addressed = codec::with_reply_to(properties, address.as_str())?;
    if !annotations::fits(addressed.len(), FRAME_MAX) {
        return Err(Exception::precondition("the properties leave no room for the reply address; send fewer headers"));
    }
    Ok(addressed)
}

/// `basic.consume` of the pseudo-queue.
pub(crate) async fn consume<S: Session, T: AsyncRead + AsyncWrite + Unpin>(
    connection: &mut Connection<'_, S, T>,
    number: u16,
    tag: ByteString,
    method: &BasicConsume,
) -> Result<(), Stop> {
    if !method.no_ack {
        return Err(Exception::precondition("reply consumer cannot acknowledge").into());
    }
    if connection.channel(number)?.replies.is_some() {
        return Err(Exception::precondition("reply consumer already set").into());
    }
    let nowait = method.nowait;
    let opened = move |connection: &mut Connection<'_, S, T>, address: Result<RoutingKey, Refusal>| {
        let address = address.map_err(Exception::from)?;
        connection.channel(number)?.replies =
            Some(Box::new(ReplyConsumer { tag: tag.clone(), address, has_dropped: false }));
        if !nowait {
            connection.send(number, BasicConsumeOk { consumer_tag: tag });
        }
        Ok(())
    };
    connection.ask(number, connection.session.open_replies(number), opened).await
}

impl<S: Session, T: AsyncRead + AsyncWrite + Unpin> Connection<'_, S, T> {
    /// Delivers a reply, or drops it.
    pub(crate) fn on_reply(&mut self, number: u16, message: Message, memory: Option<Arc<Share>>) {
        let is_admitted = self.admit_reply(message.size(), memory);
        let Some(channel) = self.channels.get(number).filter(|channel| !channel.is_abandoned) else { return };
        // It may be for an earlier consumer, or for an earlier channel of this number.
        let Some(consumer) = channel.replies.as_mut().filter(|consumer| consumer.address == message.routing_key) else {
            return;
        };
        if !is_admitted {
            if !std::mem::replace(&mut consumer.has_dropped, true) {
                let user = &self.peer.user;
                tracing::warn!(%user, "dropping direct replies: their client reads too slowly, or memory is short");
            }
            return;
        }
        let tag = consumer.tag.clone();
        put_deliver(&mut self.wire.output, number, &tag, channel.next_delivery_tag(), false, &message);
        self.peer.counted.add(MessageCounter::ConsumeAutoAck, 1);
        // The body may be a small part of its publisher's input buffer.
        self.put_content(number, &Message { body: kept(&message.body), ..message }, None);
    }
}
