//! `basic.qos`: section 1.8.3.1, with RabbitMQ's meaning of `global`: false limits each consumer created afterwards;
//! true sets a limit shared by all consumers of the channel, including existing ones.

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

/// The rate-limit cost of a shared prefetch change, per consumer. Each consumer's leader is notified, without
/// backpressure. So a few bytes from the client cause thousands of notices, which would hog the thread and pile up
/// faster than a link can send them.
const PER_CONSUMER: Duration = Duration::from_micros(100);
/// The cost per consumer against the rate limit of all connections, which share the same links.
const PER_CONSUMER_OF_ALL: Duration = Duration::from_micros(20);

/// Records that `limits` consumer limits were sent to leaders. Returns how long the next ones must wait.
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
