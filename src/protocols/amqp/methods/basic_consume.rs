//! `basic.consume`: section 1.8.3.3. `no-local` is ignored, as in RabbitMQ.

use std::{num::NonZeroU16, sync::Arc};

use ferrymq_core::{ByteString, ConsumerId, Refusal, Session, Subscription, Work};
use ferrymq_overseer::ConsumerDetails;
use tokio::io::{AsyncRead, AsyncWrite};
use uuid::Uuid;

use crate::{
    arguments,
    channel::{Consumer, Room},
    codec::{BasicConsume, BasicConsumeOk, DIRECT_REPLY_TO},
    connection::Connection,
    fault::{Code, Exception, Stop},
    json, replies,
};

/// The maximum number of consumers per connection, over all channels. Each uses memory here and on its queue's leader.
const MOST_CONSUMERS: usize = 10_000;
/// The approximate bytes per consumer, excluding its filter.
const BYTES: u64 = 2048;
/// The most that the register keeps of a consumer's arguments, in bytes.
const KEPT_ARGUMENTS: usize = 256;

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
    // Includes subscriptions in flight.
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
        // Prefetch does not apply to `no_ack` consumers.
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
    let (exclusive, arguments) = (method.exclusive, json::encoded(&method.arguments, KEPT_ARGUMENTS));
    let request = async move {
        let consumer = session.subscribe(subscription).await?;
        // Get the window now: the consumer may be gone by the time the answer is handled.
        Ok::<_, Refusal>((consumer, Arc::new(Room { _memory: memory, _window: session.window(consumer) })))
    };
    let subscribed = move |connection: &mut Connection<'_, S, T>,
                           subscribed: Result<(ConsumerId, Arc<Room>), Refusal>| {
        // A cancel that arrived earlier found no consumer to mark.
        let is_cancelled = no_ack && connection.channels.has_cancel_behind(number, &tag);
        let early = connection.channel(number)?.early.take().unwrap_or_default();
        if let Ok((consumer, ref room)) = subscribed {
            let registration = connection.peer.registration.add_consumer(ConsumerDetails {
                id: consumer.0,
                channel: number,
                tag: tag.clone(),
                queue: queue.clone(),
                ack_required: !no_ack,
                exclusive,
                prefetch: prefetch.filter(|_| !no_ack).map_or(0, NonZeroU16::get),
                timeout: asked.timeout.and_then(|timeout| u64::try_from(timeout.as_millis()).ok()),
                arguments,
            });
            let channel = connection.channel(number)?;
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
                registration,
            };
            channel.consumers.insert(consumer, known);
            if !no_ack && channel.is_paused {
                session.pause(consumer);
            } else if !no_ack && channel.limit(prefetch) != limit {
                // A memory shortage has begun or ended meanwhile.
                session.limit(consumer, channel.limit(prefetch));
            }
            if !nowait {
                connection.send(number, BasicConsumeOk { consumer_tag: tag });
            }
        }
        // Some events may be for a previously cancelled consumer. Those deliveries are requeued.
        early.into_iter().try_for_each(|event| connection.on_event(event))?;
        subscribed.map_err(Exception::from)?;
        connection.pause_or_resume(number);
        Ok(())
    };
    connection.ask(number, request, subscribed).await
}

/// Generates a random tag rather than a sequential one. A recovering client reuses tags generated by other processes,
/// and the Java and .NET clients forget the first of two consumers with the same tag.
fn made_tag() -> ByteString {
    format!("amq.ctag-{}", Uuid::new_v4().simple()).into()
}
