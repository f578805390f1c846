//! The class `channel`: section 1.5.

use ferrymq_core::{Session, Work};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{
    channel::{Channel, ChannelState, Channels},
    codec::{ChannelClose, ChannelCloseOk, ChannelFlow, ChannelFlowOk, ChannelOpenOk},
    connection::Connection,
    counts::OpenChannel,
    fault::{Code, Exception, Stop},
    listed::Listed,
};

/// The number of channels that every connection may open, regardless of others.
const FEW: usize = 16;
/// The approximate bytes per channel, including the names and spare capacity that it may keep.
const BYTES: u64 = 2048;

/// `channel.open`
pub(crate) fn open<S: Session, T: AsyncRead + AsyncWrite + Unpin>(
    connection: &mut Connection<'_, S, T>,
    number: u16,
) -> Result<(), Exception> {
    let most = connection.peer.channel_max;
    if number > most {
        let sentence = format!("channel {number} is above the negotiated channel_max ({most})");
        return Err(Exception::new(Code::NotAllowed, sentence));
    }
    let mut memory =
        (connection.channels.count() >= FEW).then(|| connection.peer.memory_of_channels.share(Work::Reading));
    if memory.as_mut().is_some_and(|memory| !memory.try_take(BYTES)) {
        let sentence = "no memory for more channels on this broker; close some, or give the brokers more memory";
        return Err(refuse(&mut connection.channels, sentence));
    }
    if let Err(refusal) = connection.session.open_channel() {
        return Err(refuse(&mut connection.channels, &refusal.to_string()));
    }
    let counted = Some(OpenChannel::new(&connection.settings.counts));
    // If this open was queued behind a request, a close that arrived meanwhile found no channel to mark.
    let is_abandoned =
        connection.ended.is_some() || connection.wire.is_broken() || connection.channels.has_close_behind(number);
    let listed = Listed::new(connection.peer.registration.add_channel(number));
    let channel = Channel { is_abandoned, listed, counted, _memory: memory, ..Channel::default() };
    connection.channels.put(number, ChannelState::Open(Box::new(channel)));
    connection.share_anew();
    connection.send(number, ChannelOpenOk::default());
    Ok(())
}

/// Returns the error that closes a connection which gets no further channel. Its deliveries do not count as failed: a
/// worker reconnects and is refused again for as long as other connections use up the memory or its user's limit.
fn refuse(channels: &mut Channels, sentence: &str) -> Exception {
    channels.open().for_each(|channel| channel.unsettled.is_excused = true);
    Exception::new(Code::NotAllowed, sentence)
}

/// `channel.flow`: a client may not use it to pause deliveries; it can use `basic.qos` instead.
pub(crate) fn flow<S: Session, T: AsyncRead + AsyncWrite + Unpin>(
    connection: &mut Connection<'_, S, T>,
    number: u16,
    method: &ChannelFlow,
) -> Result<(), Exception> {
    if !method.active {
        return Err(Exception::not_implemented("active=false"));
    }
    connection.send(number, ChannelFlowOk { active: true });
    Ok(())
}

/// `channel.close`: releases everything that the channel held before answering.
pub(crate) async fn close<S: Session, T: AsyncRead + AsyncWrite + Unpin>(
    connection: &mut Connection<'_, S, T>,
    number: u16,
) -> Result<(), Stop> {
    // Send the decided confirms first.
    connection.report_confirms();
    let Some(channel) = connection.channels.put(number, ChannelState::Free) else {
        connection.send(number, ChannelCloseOk {});
        return Ok(());
    };
    release(connection, number, channel, None).await
}

/// Closes a channel with an exception. The client's frames on it are ignored until it answers.
pub(crate) async fn close_with<S: Session, T: AsyncRead + AsyncWrite + Unpin>(
    connection: &mut Connection<'_, S, T>,
    number: u16,
    exception: Exception,
) -> Result<(), Stop> {
    let text = exception.text();
    tracing::info!(user = %connection.peer.user, channel = number, "closing a channel: {text}");
    connection.report_confirms();
    let Some(mut channel) = connection.channels.put(number, ChannelState::Closing) else { return Ok(()) };
    // A worker is refused again with every message, for as long as other clients use up the room.
    channel.unsettled.is_excused |= exception.is_lack_of_room();
    let (class_id, method_id) = exception.method;
    let close = ChannelClose { reply_code: exception.code.number(), reply_text: text.into(), class_id, method_id };
    connection.send(number, close);
    release(connection, number, channel, Some(exception.code)).await
}

/// Closes all channels silently, after the client has closed the connection. Their deliveries are requeued together and
/// in order, because another consumer may be waiting for them.
pub(crate) async fn close_all<S: Session, T: AsyncRead + AsyncWrite + Unpin>(
    connection: &mut Connection<'_, S, T>,
) -> Result<(), Stop> {
    let channels = connection.channels.take_open();
    let decided = let_go(connection, channels, false);
    connection.ask(0, decided, |_, ()| Ok(())).await
}

/// Releases a closed channel. Only the answer to a client's close waits to learn which queues were deleted with the
/// channel's consumers, because one of them may have no leader. `closed_with` is set if the broker closed the channel.
async fn release<S: Session, T: AsyncRead + AsyncWrite + Unpin>(
    connection: &mut Connection<'_, S, T>,
    number: u16,
    channel: Box<Channel>,
    closed_with: Option<Code>,
) -> Result<(), Stop> {
    if channel.replies.is_some() {
        connection.session.close_replies(number);
    }
    let decided = let_go(connection, vec![channel], closed_with.is_some_and(Code::is_caused_by_broker));
    let released = move |connection: &mut Connection<'_, S, T>, ()| {
        if closed_with.is_none() {
            connection.send(number, ChannelCloseOk {});
        }
        Ok(())
    };
    connection.ask(number, decided, released).await
}

/// Cancels the consumers of `channels` and only then requeues their deliveries, so that they do not get them again. The
/// returned future completes once it is decided which queues are deleted with them.
#[allow(clippy::vec_box, reason = "channels are kept in boxes")]
fn let_go<'a, S: Session, T: AsyncRead + AsyncWrite + Unpin>(
    connection: &mut Connection<'a, S, T>,
    mut channels: Vec<Box<Channel>>,
    is_forced: bool,
) -> impl Future<Output = ()> + Send + use<'a, S, T> {
    connection.settle_rejections();
    let (session, mut cancels) = (connection.session, Vec::new());
    for channel in &mut channels {
        session.close_channel();
        if let Some(content) = channel.incoming.take().and_then(|incoming| incoming.content) {
            connection.incoming.give_back(content.gathered());
        }
        channel.keeping.give_back(&mut connection.kept);
        for (id, consumer) in std::mem::take(&mut channel.consumers) {
            connection.unread.orphan(id, &consumer.room);
            // The consumer's reservation covers the memory of this pending cancel.
            cancels.push((session.cancel(id), consumer.room));
        }
    }
    connection.requeue(&channels, is_forced);
    async move {
        for (cancel, _room) in cancels {
            cancel.await;
        }
    }
}
