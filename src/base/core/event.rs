//! Events that a session pushes to its client: deliveries, confirms, alarms.
//!
//! The channel has no bound of its own. It stays short because each source is bounded: deliveries by the window of each
//! consumer (see [`Subscription`](crate::Subscription)), confirms by what the session may have in flight.

use std::{num::NonZeroU64, sync::Arc};

use tokio::sync::mpsc;

use crate::{Message, Share};

/// A consumer, unique within its node's run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ConsumerId(pub u64);

/// Identifies a delivered message and its queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct DeliveryId {
    /// The shard that it came from. A shard that replaces a lost one reuses the same positions for other messages.
    pub shard: u32,
    /// The queue's number in the catalogue. Never reused.
    pub queue: NonZeroU64,
    /// The message's position in that queue; in a log, its offset.
    pub message: u64,
    /// How often the message had returned to the queue before. A client can hold a message twice if the first delivery
    /// was revoked. 0 in a log.
    pub returns: u32,
    /// The consumer that read it from a log. `None` if the queue is not a log.
    pub reader: Option<ConsumerId>,
}

/// A message delivered to a consumer.
#[derive(Debug, Clone)]
pub struct Delivery {
    /// The ID to settle it with.
    pub id: DeliveryId,
    /// It was delivered before.
    pub redelivered: bool,
    /// The message.
    pub message: Message,
    /// Its share of the memory budget, if it is counted. Hold it until the client has the message.
    pub memory: Option<Arc<Share>>,
}

/// How a delivery is settled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Settlement {
    /// Done: the message leaves the queue.
    Accept,
    /// Requeued at its original position and marked as redelivered.
    Requeue,
    /// Like `Requeue`, but counts against the delivery limit.
    Fail,
    /// Rejected: dead-lettered if the queue is configured for it, else dropped.
    Discard,
}

impl Settlement {
    /// Whether the message goes back into its queue.
    #[must_use]
    pub fn requeues(self) -> bool {
        matches!(self, Self::Requeue | Self::Fail)
    }
}

/// The outcome of a publish that needs a confirm.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Confirmation {
    /// On disk at a majority of the mirrors of every queue that it was routed to.
    Stored,
    /// At least one of its queues has not stored it, and never will.
    Rejected,
}

/// An event for the session's client.
#[derive(Debug)]
pub enum Event {
    /// Messages for one consumer, in order.
    Deliveries {
        /// The channel of its subscription.
        channel: u16,
        /// The consumer.
        consumer: ConsumerId,
        /// The messages.
        deliveries: Vec<Delivery>,
    },
    /// Outcomes of publishes on one channel, each identified by the sequence of its [`Tag`](crate::Tag).
    Confirms {
        /// The channel.
        channel: u16,
        /// Sequence numbers in no particular order.
        confirms: Vec<(u64, Confirmation)>,
    },
    /// The consumer's queue is gone, and so is the consumer.
    ConsumerGone {
        /// The channel of its subscription.
        channel: u16,
        /// The consumer.
        consumer: ConsumerId,
    },
    /// A direct reply: see [`Session::open_replies`](crate::Session::open_replies). It is not settled.
    Reply {
        /// The channel whose address it was sent to.
        channel: u16,
        /// The reply; its routing key is that address.
        message: Box<Message>,
        /// Its share of the memory budget, if it is counted. Hold it until the client has the message.
        memory: Option<Arc<Share>>,
    },
    /// Publishing is now blocked, for the given reason.
    Blocked(String),
    /// Publishing resumes.
    Unblocked,
    /// The node is stopping or the user has lost access. The front end must notify and disconnect the client.
    Closing(String),
}

/// The sending end of a session's event channel.
pub type EventSender = mpsc::UnboundedSender<Event>;

/// The receiving end, which the front end reads.
pub type EventReceiver = mpsc::UnboundedReceiver<Event>;

/// Creates a session's event channel.
#[must_use]
pub fn events() -> (EventSender, EventReceiver) {
    mpsc::unbounded_channel()
}
