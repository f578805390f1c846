//! What happens to messages and consumers, as clients see it.

use std::fmt;

/// A message: unique in a history, and counted up by its producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MessageId {
    /// The producer: one session, whose messages to a queue keep their order.
    pub producer: u64,
    /// The producer's count of its messages.
    pub sequence: u64,
}

impl fmt::Display for MessageId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.producer, self.sequence)
    }
}

/// What happened to a message in a queue, or to a consumer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Event {
    /// It is about to be published.
    Sent {
        /// The queue that it goes to.
        queue: u32,
        /// The message.
        message: MessageId,
    },
    /// Its confirm came.
    Confirmed {
        /// The queue that it went to.
        queue: u32,
        /// The message.
        message: MessageId,
    },
    /// It came to a consumer, which holds it from now on.
    Delivered {
        /// The queue that it came from.
        queue: u32,
        /// The message.
        message: MessageId,
        /// The consumer.
        consumer: u64,
        /// It is marked as delivered before.
        redelivered: bool,
    },
    /// The consumer has settled it, or given it back: it holds it no more.
    LetGo {
        /// The queue.
        queue: u32,
        /// The message.
        message: MessageId,
        /// The consumer.
        consumer: u64,
    },
    /// It is known that its settlement took effect.
    Settled {
        /// The queue.
        queue: u32,
        /// The message.
        message: MessageId,
    },
    /// The queue was purged, or may have been: what was sent to it until now need not come. Where a broker was lost or out of
    /// reach meanwhile, the same holds of what is sent until that is over: somebody may have been asked again.
    Purged {
        /// The queue.
        queue: u32,
    },
    /// Somebody reads a log from this offset on.
    Reads {
        /// Who does.
        reader: u64,
        /// The offset.
        from: u64,
    },
    /// A message of a log came to who reads it.
    Read {
        /// The log.
        queue: u32,
        /// The message.
        message: MessageId,
        /// Its place in the log.
        offset: u64,
        /// Who reads.
        reader: u64,
    },
    /// The consumer has gone: it holds nothing any more.
    Gone {
        /// The consumer.
        consumer: u64,
    },
    /// The consumer may be out of others' reach, or is again within it: nothing is promised about what it holds now.
    Reach {
        /// The consumer.
        consumer: u64,
        /// It is within reach.
        within: bool,
    },
    /// A broker was lost, or out of reach: it may be forgotten what was handed out and never seen, and what was sent until
    /// that is over may come in any order.
    Order {
        /// It is over: what is sent from now on comes in its order.
        promised: bool,
    },
    /// A broker is stopped in order: from some moment on, it tells no new leader what its consumers held.
    Stopping {
        /// Its process has ended.
        over: bool,
    },
}
