//! The effects of applying an entry, which the leader acts on.

use std::collections::BTreeMap;

use ferrymq_core::DeathReason;

use crate::{QueueId, Unsettled};

/// An event for the leader to act on. A range of messages is given as its first number and a count.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Messages were added to their queue.
    Enqueued {
        /// The queue.
        queue: QueueId,
        /// Number of the first.
        first: u64,
        /// How many.
        count: u32,
    },
    /// Messages have left their queue.
    Removed {
        /// The queue.
        queue: QueueId,
        /// Number of the first.
        first: u64,
        /// How many.
        count: u32,
    },
    /// A message was requeued at its original position.
    Returned {
        /// The queue.
        queue: QueueId,
        /// The delivery that was requeued.
        holding: Unsettled,
        /// The node whose consumer held it.
        node: u64,
    },
    /// All messages up to `upto` were removed from their queue, except unsettled ones.
    Purged {
        /// The queue.
        queue: QueueId,
        /// The last of them.
        upto: u64,
    },
    /// A queue's rules have changed.
    Configured {
        /// The queue.
        queue: QueueId,
    },
    /// A transaction no longer locks a message, which stays in its queue.
    Unlocked {
        /// The queue.
        queue: QueueId,
        /// Its number.
        message: u64,
    },
    /// A queue and its messages are gone.
    Deleted {
        /// The queue.
        queue: QueueId,
    },
    /// The leader of `term` proposed to delete or renew a queue, and the queue was kept.
    Kept {
        /// The queue.
        queue: QueueId,
        /// The term.
        term: u64,
    },
}

/// The effects of applying an entry.
#[derive(Debug, Default)]
pub struct Effects {
    /// What happened, in order.
    pub happened: Vec<Effect>,
    /// Entries that no longer hold live messages.
    pub freed: Vec<u64>,
    /// Outbound messages were scheduled, routed or completed: there may be something to route or to send.
    pub has_outbound: bool,
    /// How many messages have died in queues with rules, with or without a dead-letter exchange.
    pub deaths: BTreeMap<DeathReason, u64>,
    /// How many outbound messages were dropped, as they had no route or their target was full or gone.
    pub dropped: u64,
}
