//! `basic.publish`: section 1.8.3.7. A method, a content header, and as many body frames as needed.

use bytes::Bytes;
use ferrymq_core::{Confirmation, ExchangeName, Message, Published, Refusal, Session, Tag};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{
    body::{Body, LEAST_ROOM},
    channel::{Incoming, IncomingContent},
    codec::{BasicPublish, BasicReturn, ContentHeader},
    connection::Connection,
    convert,
    counts::MessageCounter,
    dispatch::PUBLISH,
    fault::{Code, Exception, Stop},
    methods::channel_class,
    wire::kept,
};

/// Properties up to this size in bytes are not charged to the budget, for a few messages at a time. Most messages stay
/// within it.
const FREE_PROPERTIES: u64 = 4096;

/// The method; its content follows.
pub(crate) fn begin<S: Session, T: AsyncRead + AsyncWrite + Unpin>(
    connection: &mut Connection<'_, S, T>,
    number: u16,
    publish: BasicPublish,
) -> Result<(), Exception> {
    if publish.immediate {
        return Err(Exception::not_implemented("immediate=true"));
    }
    connection.channel(number)?.incoming = Some(Incoming { publish, content: None });
    Ok(())
}

/// The content header.
pub(crate) async fn header<S: Session, T: AsyncRead + AsyncWrite + Unpin>(
    connection: &mut Connection<'_, S, T>,
    number: u16,
    header: ContentHeader,
) -> Result<(), Stop> {
    let most = connection.settings.max_message_bytes;
    let channel = connection.channel(number)?;
    let sentence = match &mut channel.incoming {
        Some(incoming @ Incoming { content: None, .. }) => {
            let body_size = convert::body_size(header.body_size, most)?;
            incoming.content = Some(IncomingContent {
                properties: header.properties,
                kept: 0,
                body: Body::new(body_size),
                seen: None,
            });
            if body_size == 0 {
                return body(connection, number, Bytes::new()).await;
            }
            return match connection.channels.begun.replace(number) {
                Some(other) if other != number => keep_properties(connection, other).await,
                _ => Ok(()),
            };
        }
        Some(_) => "expected content body, got non content body frame instead",
        None => "expected method frame, got non method frame instead",
    };
    Err(Exception::new(Code::UnexpectedFrame, sentence).into())
}

/// Copies the properties of an incomplete message when more input is read or another message begins. This releases the
/// input buffer that they point into, which is far larger.
pub(crate) async fn keep_properties<S: Session, T: AsyncRead + AsyncWrite + Unpin>(
    connection: &mut Connection<'_, S, T>,
    number: u16,
) -> Result<(), Stop> {
    let Some(content) = connection.channels.content(number) else { return Ok(()) };
    content.properties = Bytes::copy_from_slice(&content.properties);
    let bytes = content.properties.len() as u64;
    if bytes <= FREE_PROPERTIES && connection.channels.leave_uncounted(number) {
        return Ok(());
    }
    let incoming = connection.channels.get(number).and_then(|channel| channel.incoming.as_mut());
    let Some(Incoming { publish, content: Some(content) }) = incoming else { return Ok(()) };
    if let Err(exception) = may_gather(connection.session, publish) {
        let exception = exception.at(PUBLISH);
        if !exception.ends_channel_only() {
            return Err(exception.into());
        }
        // Close the channel here, because none of its frames is being handled. Boxed, or every connection would have
        // space for this future.
        return Box::pin(channel_class::close_with(connection, number, exception)).await;
    }
    content.kept += bytes;
    gather(connection, bytes).await
}

/// Checks the write permission before a message reserves from the budget. Most messages never reserve, and are checked
/// only when they are published.
fn may_gather(session: &impl Session, publish: &BasicPublish) -> Result<(), Exception> {
    let exchange = ExchangeName::new(publish.exchange.clone())?;
    session.may_publish(&exchange).map_err(Exception::from)
}

/// Reserves `bytes` more for an incomplete message. Backpressure cannot handle an excess of these, because only more
/// input would end the wait.
async fn gather<S: Session, T: AsyncRead + AsyncWrite + Unpin>(
    connection: &mut Connection<'_, S, T>,
    bytes: u64,
) -> Result<(), Stop> {
    let most = connection.clog.most_incoming;
    let (bytes, of_frame) = connection.keep_of_frame(bytes);
    if connection.incoming.taken() + bytes > most + of_frame + connection.clog.whole_bytes {
        let sentence = format!("more than {most} bytes of unfinished messages on one connection");
        return Err(Exception::new(Code::NotAllowed, sentence).into());
    }
    if bytes == 0 {
        return Ok(());
    }
    connection.make_room(bytes).await
}

/// A piece of the body.
pub(crate) async fn body<S: Session, T: AsyncRead + AsyncWrite + Unpin>(
    connection: &mut Connection<'_, S, T>,
    number: u16,
    piece: Bytes,
) -> Result<(), Stop> {
    let channel = connection.channel(number)?;
    let Some(incoming) = channel.incoming.take() else {
        let sentence = "expected method frame, got non method frame instead";
        return Err(Exception::new(Code::UnexpectedFrame, sentence).into());
    };
    let Incoming { publish, content: Some(mut content) } = incoming else {
        let sentence = "expected content header for class 60, got non content header frame instead";
        return Err(Exception::new(Code::UnexpectedFrame, sentence).into());
    };
    let left = content.body.size() - content.body.came();
    if piece.len() > left {
        let sentence = format!("{} bytes of content where {left} are left of what was announced", piece.len());
        return Err(Exception::new(Code::FrameError, sentence).into());
    }
    if piece.len() == content.body.size() {
        // The common case: a single-frame body, used without copying.
        return publish_message(connection, number, publish, content.properties, (piece, content.kept)).await;
    }
    if content.body.came() == 0 {
        may_gather(connection.session, &publish).inspect_err(|_| connection.incoming.give_back(content.gathered()))?;
    }
    let least = if content.body.has_room() { 0 } else { content.body.size().min(LEAST_ROOM) };
    let bytes = piece.len().max(least);
    gather(connection, bytes as u64).await?;
    content.kept += (bytes - piece.len()) as u64;
    content.body.put(&piece);
    if piece.len() == left {
        let gathered = content.gathered();
        return publish_message(connection, number, publish, content.properties, (content.body.join(), gathered)).await;
    }
    connection.channel(number)?.incoming = Some(Incoming { publish, content: Some(content) });
    Ok(())
}

/// Publishes a message for which `gathered` bytes were reserved from the memory budget.
async fn publish_message<S: Session, T: AsyncRead + AsyncWrite + Unpin>(
    connection: &mut Connection<'_, S, T>,
    number: u16,
    publish: BasicPublish,
    properties: Bytes,
    (body, gathered): (Bytes, u64),
) -> Result<(), Stop> {
    // Avoid pinning the input buffer: each channel may have a publish pending for as long as a disk is full.
    let (properties, body) =
        if connection.has_waiting() { (kept(&properties), kept(&body)) } else { (properties, body) };
    let uncounted = ((properties.len() + body.len()) as u64).saturating_sub(gathered);
    let mandatory = publish.mandatory;
    connection.peer.counted.add_body(body.len());
    let (replies, transaction) = match connection.channels.get(number) {
        Some(channel) => {
            channel.listed.published += 1;
            if let Some(counted) = &mut channel.counted {
                counted.note_publish();
            }
            (channel.replies.as_deref(), channel.transaction.as_deref_mut())
        }
        None => (None, None),
    };
    let reply_address = replies.map(|replies| &replies.address);
    let converted = convert::message(publish, properties, body, &connection.peer.user, reply_address);
    let (message, partition) = converted.inspect_err(|_| connection.incoming.give_back(gathered))?;
    if let Some(transaction) = transaction {
        connection.incoming.give_back(gathered);
        connection.session.may_publish(&message.exchange).map_err(Exception::from)?;
        return Ok(transaction.publish(message, partition, mandatory, &connection.peer)?);
    }
    let before = connection.channels.published_before(number);
    let own = connection.channel(number)?.confirms.as_mut().map(|confirms| confirms.next());
    let tag = own.map(|own| Tag { channel: number, sequence: before + own });
    connection.peer.counted.add(MessageCounter::ReceivedToConfirm, usize::from(tag.is_some()));
    connection.clog.publishing_bytes += uncounted;
    connection.clog.whole_bytes += gathered;
    let published = move |connection: &mut Connection<'_, S, T>, published| {
        connection.incoming.give_back(gathered);
        connection.clog.publishing_bytes -= uncounted;
        connection.clog.whole_bytes -= gathered;
        connection.channel(number)?.publishing = false;
        answer(connection, number, (mandatory, own), published)
    };
    connection.ask(number, connection.session.publish(message, partition, tag), published).await?;
    if connection.channels.is_busy(number) {
        connection.channel(number)?.publishing = true;
        connection.notify_of_alarm();
    }
    Ok(())
}

fn answer<S: Session, T: AsyncRead + AsyncWrite + Unpin>(
    connection: &mut Connection<'_, S, T>,
    number: u16,
    (mandatory, own): (bool, Option<u64>),
    published: Result<Published, Refusal>,
) -> Result<(), Stop> {
    let is_returned = mandatory && matches!(published, Ok(Published::Unroutable(_)));
    let outcome = match published {
        Ok(Published::Routed) => return Ok(()),
        Ok(Published::Unroutable(message)) => {
            if mandatory {
                // A return does not identify its publish, and lapin attributes it to the next confirm. So its own
                // confirm must follow at once and cover no other publish: flush the decided confirms first.
                connection.report_confirms();
                return_unroutable(connection, number, message);
            }
            connection.peer.counted.add(MessageCounter::Dropped, usize::from(!mandatory));
            connection.peer.counted.add(MessageCounter::Confirmed, usize::from(own.is_some()));
            Confirmation::Stored
        }
        // In confirm mode the client gets a nack, and may retry on the same channel.
        Err(Refusal::Unavailable { .. }) if own.is_some() => Confirmation::Rejected,
        Err(refusal) => return Err(Exception::from(refusal).into()),
    };
    if let (Some(own), Some(confirms)) = (own, &mut connection.channel(number)?.confirms) {
        confirms.decide(own, outcome);
        connection.has_news(number);
        if is_returned {
            connection.report_confirms();
        }
    }
    Ok(())
}

/// Sends a mandatory message that went to no queue back to its publisher.
pub(crate) fn return_unroutable<S: Session, T: AsyncRead + AsyncWrite + Unpin>(
    connection: &mut Connection<'_, S, T>,
    number: u16,
    message: Message,
) {
    let returned = BasicReturn {
        reply_code: Code::NoRoute.number(),
        reply_text: Code::NoRoute.name().into(),
        exchange: message.exchange.as_text().clone(),
        routing_key: message.routing_key.as_text().clone(),
    };
    connection.send(number, returned);
    // Avoid pinning the input buffer: the client may never read the return.
    connection.put_content(number, &Message { body: kept(&message.body), ..message }, None);
    connection.settings.counts.was_returned();
}
