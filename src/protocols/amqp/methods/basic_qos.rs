//! `basic.qos`: section 1.8.3.1, with RabbitMQ's meaning of `global`: false is for each consumer that is made after it,
//! true is shared by all consumers of the channel, also those that are there.

use std::{num::NonZeroU16, time::Duration};

use ferrymq_core::Session;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    time::sleep,
};

use crate::{
    codec::{BasicQos, BasicQosOk},
    connection::Connection,
    fault::{Exception, Stop},
    keeping::limit_consumers,
};

/// What a shared prefetch counts for each consumer. Its leader is told of each, and nothing waits for that: a few bytes from
/// the client are thousands of notices, which would take the thread, and gather faster than a link takes them.
const PER_CONSUMER: Duration = Duration::from_micros(100);
/// What it counts for all connections together, which have the same links.
const PER_CONSUMER_OF_ALL: Duration = Duration::from_micros(20);

/// Counts that leaders were told so many limits of consumers, and gives how long the next ones are to wait.
pub(crate) fn count_limits<S, T>(connection: &Connection<'_, S, T>, limits: usize) -> Duration {
    let limits = u32::try_from(limits).unwrap_or(u32::MAX);
    let of_all = connection.settings.prefetch_pace.count(PER_CONSUMER_OF_ALL * limits);
    connection.prefetch_pace.count(PER_CONSUMER * limits).max(of_all)
}

pub(crate) async fn run<S: Session, T: AsyncRead + AsyncWrite + Unpin>(
    connection: &mut Connection<'_, S, T>,
    number: u16,
    method: BasicQos,
) -> Result<(), Stop> {
    if method.prefetch_size != 0 {
        return Err(Exception::not_implemented(format!("prefetch_size!=0 ({})", method.prefetch_size)).into());
    }
    let most = NonZeroU16::new(method.prefetch_count);
    let session = connection.session;
    let channel = connection.channel(number)?;
    let mut pause = Duration::ZERO;
    if method.global {
        channel.shared_prefetch = most;
        limit_consumers(channel, session);
        let consumers = channel.consumers.len();
        pause = count_limits(connection, consumers);
    } else {
        channel.prefetch = most;
    }
    let answer = move |connection: &mut Connection<'_, S, T>, ()| {
        connection.send(number, BasicQosOk {});
        connection.deliver_held(number);
        Ok(())
    };
    if pause.is_zero() {
        return answer(connection, ());
    }
    connection.ask(number, sleep(pause), answer).await
}
