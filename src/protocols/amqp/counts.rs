//! AMQP-specific counters. Everything else is counted behind the port, for all protocols alike.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

/// The inclusive upper bounds, in bytes, of the buckets of [`Counts::body_sizes`]. They are those of RabbitMQ.
pub const BODY_SIZE_BOUNDS: [u32; 8] = [100, 1_000, 10_000, 100_000, 1_000_000, 10_000_000, 50_000_000, 100_000_000];

/// The message counters and the buckets of body sizes share one array, in this order.
const FIRST_BUCKET: usize = MessageCounter::Acknowledged as usize + 1;
const COUNTERS: usize = FIRST_BUCKET + BODY_SIZE_BOUNDS.len() + 1;

/// A counter of the messages on the wire.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MessageCounter {
    /// The bytes of published bodies.
    BodyBytes,
    /// Messages that were published in confirm mode.
    ReceivedToConfirm,
    /// Messages that were confirmed, including unroutable ones.
    Confirmed,
    /// Unroutable messages that were not mandatory.
    Dropped,
    /// Deliveries to consumers that do not acknowledge.
    ConsumeAutoAck,
    /// Deliveries to consumers that acknowledge.
    ConsumeManualAck,
    /// Results of `basic.get` that need no acknowledgement.
    GetAutoAck,
    /// Results of `basic.get` that need one.
    GetManualAck,
    /// Calls of `basic.get` that found no message.
    GetEmpty,
    /// Deliveries that clients acknowledged.
    Acknowledged,
}

/// Counters for all connections that share them through their [`Settings`](crate::Settings).
#[derive(Debug, Default)]
pub struct Counts {
    connections_opened: AtomicU64,
    connections_closed: AtomicU64,
    channels_opened: AtomicU64,
    channels_closed: AtomicU64,
    returned: AtomicU64,
    publishers: AtomicU64,
    messages: [AtomicU64; COUNTERS],
}

impl Counts {
    /// Channels that are open.
    #[must_use]
    pub fn channels(&self) -> u64 {
        let closed = self.channels_closed();
        self.channels_opened().saturating_sub(closed)
    }

    /// The number of channels that were ever opened.
    #[must_use]
    pub fn channels_opened(&self) -> u64 {
        self.channels_opened.load(Ordering::Relaxed)
    }

    /// The number of channels that have ended, also with their connections.
    #[must_use]
    pub fn channels_closed(&self) -> u64 {
        self.channels_closed.load(Ordering::Relaxed)
    }

    /// The number of connections that have completed the handshake.
    #[must_use]
    pub fn connections_opened(&self) -> u64 {
        self.connections_opened.load(Ordering::Relaxed)
    }

    /// The number of connections that have ended after a complete handshake.
    #[must_use]
    pub fn connections_closed(&self) -> u64 {
        self.connections_closed.load(Ordering::Relaxed)
    }

    /// The number of unroutable mandatory messages that were returned to their publishers.
    #[must_use]
    pub fn returned(&self) -> u64 {
        self.returned.load(Ordering::Relaxed)
    }

    /// The number of open channels that have published.
    #[must_use]
    pub fn publishers(&self) -> u64 {
        self.publishers.load(Ordering::Relaxed)
    }

    /// Reads a message counter.
    #[must_use]
    pub fn messages(&self, counter: MessageCounter) -> u64 {
        self.messages[counter as usize].load(Ordering::Relaxed)
    }

    /// The number of published messages in each bucket of [`BODY_SIZE_BOUNDS`], and beyond the last bound.
    #[must_use]
    pub fn body_sizes(&self) -> [u64; BODY_SIZE_BOUNDS.len() + 1] {
        std::array::from_fn(|bucket| self.messages[FIRST_BUCKET + bucket].load(Ordering::Relaxed))
    }

    pub(crate) fn was_returned(&self) {
        self.returned.fetch_add(1, Ordering::Relaxed);
    }
}

/// A guard that counts a channel as open until it is dropped.
#[derive(Debug)]
pub(crate) struct OpenChannel {
    counts: Arc<Counts>,
    has_published: bool,
}

impl OpenChannel {
    pub(crate) fn new(counts: &Arc<Counts>) -> Self {
        counts.channels_opened.fetch_add(1, Ordering::Relaxed);
        Self { counts: counts.clone(), has_published: false }
    }

    /// Counts the channel as a publisher from now on.
    #[inline]
    pub(crate) fn note_publish(&mut self) {
        if !std::mem::replace(&mut self.has_published, true) {
            self.counts.publishers.fetch_add(1, Ordering::Relaxed);
        }
    }
}

impl Drop for OpenChannel {
    fn drop(&mut self) {
        self.counts.publishers.fetch_sub(self.has_published.into(), Ordering::Relaxed);
        self.counts.channels_closed.fetch_add(1, Ordering::Relaxed);
    }
}

/// A guard that counts a connection as open until it is dropped. It also gathers the counts of its messages, so that
/// threads do not contend for the shared counters with each message.
#[derive(Debug)]
pub(crate) struct OpenConnection {
    counts: Arc<Counts>,
    pending: [u64; COUNTERS],
}

impl OpenConnection {
    pub(crate) fn new(counts: &Arc<Counts>) -> Self {
        counts.connections_opened.fetch_add(1, Ordering::Relaxed);
        Self { counts: counts.clone(), pending: [0; COUNTERS] }
    }

    #[inline]
    pub(crate) fn add(&mut self, counter: MessageCounter, by: usize) {
        self.pending[counter as usize] += by as u64;
    }

    /// Counts a published message by the size of its body.
    #[inline]
    pub(crate) fn add_body(&mut self, bytes: usize) {
        let bucket = BODY_SIZE_BOUNDS.iter().take_while(|bound| bytes > **bound as usize).count();
        self.pending[FIRST_BUCKET + bucket] += 1;
        self.add(MessageCounter::BodyBytes, bytes);
    }

    /// Moves the gathered counts to the shared counters.
    pub(crate) fn flush(&mut self) {
        for (pending, shared) in self.pending.iter_mut().zip(&self.counts.messages) {
            if *pending > 0 {
                shared.fetch_add(std::mem::take(pending), Ordering::Relaxed);
            }
        }
    }
}

impl Drop for OpenConnection {
    fn drop(&mut self) {
        self.flush();
        self.counts.connections_closed.fetch_add(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_body_is_counted_once_and_a_bound_belongs_to_its_bucket() {
        let counts = Arc::new(Counts::default());
        let mut connection = OpenConnection::new(&counts);
        connection.add_body(100);
        connection.flush();
        connection.add_body(101);
        connection.add_body(200_000_000);
        drop(connection);
        assert_eq!(counts.body_sizes(), [1, 1, 0, 0, 0, 0, 0, 0, 1]);
        assert_eq!(counts.messages(MessageCounter::BodyBytes), 200_000_201);
    }

    #[test]
    fn a_channel_is_a_publisher_from_its_first_message_until_it_closes() {
        let counts = Arc::new(Counts::default());
        let mut channel = OpenChannel::new(&counts);
        channel.note_publish();
        channel.note_publish();
        drop(OpenChannel::new(&counts));
        assert_eq!(counts.publishers(), 1);
        drop(channel);
        assert_eq!(counts.publishers(), 0);
    }
}
