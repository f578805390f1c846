//! What a shard's leader decides, and the one place that carries it out.
//!
//! Actions are carried out before the shard is unlocked, through no channel. A delivery that waited could go out behind the
//! `Leads` that asks its node to resync: the leader would take it for lost, and a second consumer would get it too.

use std::sync::Arc;

use ferrymq_queue::{ConsumerKey, Effects, Enforcement, QueueId};

use super::{Replicas, ShardState, UnsettledMessages};
use crate::{
    counters::Count,
    link::{Activation, Notice, Notification},
};

/// What a shard's leader has decided, and [`Replicas::carry_out`] does.
pub(crate) enum Action {
    /// Send messages to a consumer.
    Deliver { shard: u32, term: u64, to: ConsumerKey, queue: QueueId, messages: UnsettledMessages },
    /// Cancel a consumer, as its queue is gone or has another, exclusive consumer.
    Cancel { to: ConsumerKey },
    /// Look for outbound messages that are to be routed or sent.
    Forward { shard: u32 },
    /// Count messages or queues for the metrics. Only leaders do, so each counts once in the cluster.
    Count { what: Count, messages: u64 },
    /// Tell a consumer's node that it is the single active one.
    Activate { to: ConsumerKey, activation: Activation },
    /// Write what has expired or overflowed, and how much does not count towards the queue's length.
    Enforce { shard: u32, term: u64, queue: QueueId, found: Enforcement },
    /// Read entries of the log, and pass them to [`ShardState::read`].
    ReadEntries { shard: u32, term: u64, entries: Vec<u64> },
    /// Delete a queue that has expired, or an auto-delete queue without consumers. No consumer can attach in this term
    /// until that is decided.
    DeleteUnused { shard: u32, term: u64, queue: QueueId },
}

/// Takes a leader's actions: [`Replicas::carry_out`], or a test's closure.
pub(crate) type Act = dyn Fn(Action) + Send + Sync;

/// Acts on the deaths and the outbound messages of an entry that the leader has applied.
pub(super) fn follow_outbound(shard: u32, effects: &Effects, act: &Act) {
    for (&reason, &messages) in &effects.deaths {
        act(Action::Count { what: reason.into(), messages });
    }
    if effects.dropped > 0 {
        act(Action::Count { what: Count::OutboundDropped, messages: effects.dropped });
    }
    if effects.has_outbound {
        act(Action::Forward { shard });
    }
}

impl Replicas {
    /// Returns the empty state of a shard whose actions this node carries out. The state does not keep the node alive.
    pub(crate) fn new_state(self: &Arc<Self>, shard: u32) -> ShardState {
        let weak = Arc::downgrade(self);
        let act = move |action| {
            if let Some(this) = weak.upgrade() {
                this.carry_out(action);
            }
        };
        let peers = Arc::downgrade(&self.peers);
        let time = move || peers.upgrade()?.time_to_trim_by();
        ShardState::new(shard, Box::new(act), Some(self.local.store.pages())).with_time(Arc::new(time))
    }

    /// Carries out an action. The shard is locked meanwhile, so this must neither wait nor come back to the shard.
    fn carry_out(self: &Arc<Self>, action: Action) {
        match action {
            Action::Deliver { shard, term, to, queue, messages } => {
                self.peers.send(to.node, Notification::Deliver { shard, term, to, queue, messages });
            }
            Action::Cancel { to } => self.peers.notify(to.node, Notice::Gone { consumer: to.consumer }),
            Action::Forward { shard } => self.wake_forwarding(shard),
            Action::Count { what, messages } => self.shards.counters().add(what, messages),
            Action::Activate { to, activation } => {
                self.peers.notify(to.node, Notice::Activated { consumer: to.consumer, activation });
            }
            Action::Enforce { shard, term, queue, found } => {
                self.shards.put(shard, None, |commands| commands.enforce(queue, term, &found));
            }
            Action::ReadEntries { shard, term, entries } => {
                if let Some(replica) = self.get(shard) {
                    replica.read(&self.reader, term, entries);
                }
            }
            Action::DeleteUnused { shard, term, queue } => {
                let this = self.clone();
                self.local.spawn(async move { this.delete_deserted(shard, queue, term).await });
            }
        }
    }
}
