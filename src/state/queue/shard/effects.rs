//! What applying an entry tells the leader.

use std::collections::BTreeMap;

use ferrymq_core::DeathReason;

use crate::{QueueId, Unsettled};

/// What happened, for the leader to act upon. Messages are a first number and how many follow it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Messages are in their queue.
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
    /// A message is back in its place.
    Returned {
        /// The queue.
        queue: QueueId,
        /// What came back, as it was held.
        holding: Unsettled,
        /// The node whose consumer held it.
        node: u64,
    },
    /// All messages up to a number have left their queue, but for those that somebody holds.
    Purged {
        /// The queue.
        queue: QueueId,
        /// The last of them.
        upto: u64,
    },
    /// A queue has other rules.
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
    /// A queue was to be deleted or renewed by the leader of a term, and stays.
    Kept {
        /// The queue.
        queue: QueueId,
        /// The term.
        term: u64,
    },
}

/// What applying an entry brought about.
#[derive(Debug, Default)]
pub struct Effects {
    /// What happened, in order.
    pub happened: Vec<Effect>,
    /// Entries in which nothing lies any more.
    pub freed: Vec<u64>,
    /// Outbound messages were scheduled, routed or completed: there may be something to route or to send.
    pub has_outbound: bool,
    /// How many messages have died in queues with rules, with or without a dead-letter exchange.
    pub deaths: BTreeMap<DeathReason, u64>,
    /// How many outbound messages were dropped, as they had no route or their target was full or gone.
    pub dropped: u64,
}
