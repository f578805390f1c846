//! Promises that were broken.

use std::fmt;

use super::MessageId;

/// A promise that was broken.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Broken {
    /// Confirmed, and delivered to nobody.
    Lost {
        /// The queue.
        queue: u32,
        /// The message.
        message: MessageId,
    },
    /// Delivered from a queue that it was never sent to.
    NeverSent {
        /// The queue.
        queue: u32,
        /// The message.
        message: MessageId,
    },
    /// Delivered for the first time after one that its producer sent later.
    OutOfOrder {
        /// The queue.
        queue: u32,
        /// The message.
        message: MessageId,
        /// The one that came before.
        after: MessageId,
    },
    /// Delivered although its settlement was known.
    DeliveredAfterSettled {
        /// The queue.
        queue: u32,
        /// The message.
        message: MessageId,
        /// Who got it.
        consumer: u64,
    },
    /// Delivered although a consumer held it.
    DeliveredWhileHeld {
        /// The queue.
        queue: u32,
        /// The message.
        message: MessageId,
        /// Who held it.
        holder: u64,
        /// Who got it.
        consumer: u64,
    },
    /// Delivered again, and not marked.
    NotMarked {
        /// The queue.
        queue: u32,
        /// The message.
        message: MessageId,
        /// Who got it.
        consumer: u64,
    },
    /// Came to who reads a log in the place of another offset.
    Skipped {
        /// The log.
        queue: u32,
        /// The message.
        message: MessageId,
        /// The offset that was to come.
        expected: u64,
        /// The one that came.
        offset: u64,
    },
    /// Came from an offset of a log at which there was another message before.
    Replaced {
        /// The log.
        queue: u32,
        /// The message.
        message: MessageId,
        /// The one that was there.
        before: MessageId,
    },
}

impl Broken {
    /// The messages that it is about, and their queue.
    #[must_use]
    pub fn about(&self) -> Vec<(u32, MessageId)> {
        match *self {
            Self::OutOfOrder { queue, message, after: other } | Self::Replaced { queue, message, before: other } => {
                vec![(queue, other), (queue, message)]
            }
            Self::Lost { queue, message }
            | Self::NeverSent { queue, message }
            | Self::DeliveredAfterSettled { queue, message, .. }
            | Self::DeliveredWhileHeld { queue, message, .. }
            | Self::NotMarked { queue, message, .. }
            | Self::Skipped { queue, message, .. } => vec![(queue, message)],
        }
    }
}

impl fmt::Display for Broken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Lost { queue, message } => write!(f, "queue {queue}: {message} was confirmed and is lost"),
            Self::NeverSent { queue, message } => write!(f, "queue {queue}: {message} was delivered, but never sent"),
            Self::OutOfOrder { queue, message, after } => {
                write!(f, "queue {queue}: {message} was delivered for the first time after {after}")
            }
            Self::DeliveredAfterSettled { queue, message, consumer } => {
                write!(f, "queue {queue}: {message} was settled, and came again to consumer {consumer}")
            }
            Self::NotMarked { queue, message, consumer } => {
                write!(f, "queue {queue}: {message} came again, to consumer {consumer}, and was not marked")
            }
            Self::Skipped { queue, message, expected, offset } => {
                write!(f, "log {queue}: {message} was read at offset {offset}, and {expected} was to come")
            }
            Self::Replaced { queue, message, before } => {
                write!(f, "log {queue}: {message} was read where {before} was before")
            }
            Self::DeliveredWhileHeld { queue, message, holder, consumer } => {
                write!(f, "queue {queue}: {message} was held by consumer {holder}, and came to consumer {consumer}")
            }
        }
    }
}
