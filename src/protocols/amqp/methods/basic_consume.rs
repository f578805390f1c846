//! `basic.consume`: section 1.8.3.3. `no-local` is passed over, as RabbitMQ does.

use std::sync::Arc;

use ferrymq_core::{ByteString, ConsumerId, Refusal, Session, Subscription, Work};
use tokio::io::{AsyncRead, AsyncWrite};
use uuid::Uuid;

use crate::{
    arguments,
    channel::{Consumer, Room},
    codec::{BasicConsume, BasicConsumeOk, DIRECT_REPLY_TO},
    connection::Connection,
    fault::{Code, Exception, Stop},
    replies,
};

/// Consumers that a connection may have, over all of its channels: each takes memory here and at its queue's leader.
const MOST_CONSUMERS: usize = 10_000;
/// Bytes that each takes without its filter, about.
const BYTES: u64 = 2048;

pub(crate) async fn run<S: Session, T: AsyncRead + AsyncWrite + Unpin>(
    connection: &mut Connection<'_, S, T>,
    number: u16,
    method: BasicConsume,
) -> Result<(), Stop> {
    let tag = if method.consumer_tag.is_empty() { made_tag() } else { method.consumer_tag.clone() };
    let channel = connection.channel(number)?;
    if channel.by_tag.contains_key(&tag) || channel.is_reply_tag(&tag) {
        return Err(Exception::new(Code::NotAllowed, format!("attempt to reuse consumer tag '{tag}'")).into());
    }
    if method.queue == DIRECT_REPLY_TO {
        return replies::consume(connection, number, tag, &method).await;
    }
    // With those whose subscriptions are under way.
    let consumers: usize =
        connection.channels.open().map(|channel| channel.consumers.len() + usize::from(channel.early.is_some())).sum();
    if consumers >= MOST_CONSUMERS {
        let sentence = format!("more than {MOST_CONSUMERS} consumers on one connection; cancel some, or open another");
        return Err(Exception::new(Code::NotAllowed, sentence).into());
    }
    let asked = arguments::of_consumer(&method.arguments, connection.session.agreed_time())?;
    let mut memory = connection.peer.memory_of_consumers.share(Work::Reading);
    if !memory.try_take(BYTES + asked.filter.as_ref().map_or(0, arguments::Keys::bytes)) {
        let sentence = "no memory for more consumers on this broker; cancel some, or give the brokers more memory";
        return Err(Exception::new(Code::ResourceError, sentence).into());
    }
    let queue = connection.queue(number, method.queue)?;
    let channel = connection.channel(number)?;
    let subscription = Subscription {
        queue: queue.clone(),
        channel: number,
        tag: tag.clone(),
        // Where nothing is acknowledged, nothing is limited.
        prefetch: channel.limit(channel.prefetch).filter(|_| !method.no_ack),
        exclusive: method.exclusive,
        priority: asked.priority,
        no_ack: method.no_ack,
        position: asked.position,
        filter: asked.filter.map(arguments::Keys::into_filter),
    };
    channel.early = Some(Vec::new());
    let (no_ack, nowait, prefetch) = (method.no_ack, method.nowait, channel.prefetch);
    let (session, limit) = (connection.session, subscription.prefetch);
    let request = async move {
        let consumer = session.subscribe(subscription).await?;
        // At once: it may have gone by the time that the answer is followed up.
        Ok::<_, Refusal>((consumer, Arc::new(Room { _memory: memory, _window: session.window(consumer) })))
    };
    let subscribed = move |connection: &mut Connection<'_, S, T>,
                           subscribed: Result<(ConsumerId, Arc<Room>), Refusal>| {
        // A cancel that came before now has found no consumer to mark.
        let is_cancelled = no_ack && connection.channels.has_cancel_behind(number, &tag);
        let channel = connection.channel(number)?;
        let early = channel.early.take().unwrap_or_default();
        if let Ok((consumer, ref room)) = subscribed {
            channel.by_tag.insert(tag.clone(), consumer);
            let known = Consumer {
                tag: tag.clone(),
                queue,
                no_ack,
                is_cancelled,
                is_giving_back: false,
                prefetch,
                timeout: asked.timeout,
                room: Arc::clone(room),
            };
            channel.consumers.insert(consumer, known);
            if !no_ack && channel.is_paused {
                session.pause(consumer);
            } else if !no_ack && channel.limit(prefetch) != limit {
                // Memory has become short meanwhile, or is so no more.
                session.limit(consumer, channel.limit(prefetch));
            }
            if !nowait {
                connection.send(number, BasicConsumeOk { consumer_tag: tag });
            }
        }
        // Some may be for a consumer that was cancelled before: they are given back.
        early.into_iter().try_for_each(|event| connection.on_event(event))?;
        subscribed.map_err(Exception::from)?;
        connection.pause_or_resume(number);
        Ok(())
    };
    connection.ask(number, request, subscribed).await
}

/// Random, and not counted: a client that recovers brings along the tags that other processes have made, and Java's and .NET's
/// forget the first of two consumers that have the same.
fn made_tag() -> ByteString {
    format!("amq.ctag-{}", Uuid::new_v4().simple()).into()
}
