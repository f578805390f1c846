//! The leader decides whether to renew a redeclared auto-delete queue.

use ferrymq_queue::{Dispatcher, QueueId};
use ferrymq_replication::NodeId;

use super::ShardState;

/// Whether a queue is to be renewed.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Renewal {
    /// The queue has a consumer, or has never had one.
    Needless,
    /// No consumer can attach until the renewal command for `term` is applied.
    Begun { term: u64 },
}

impl ShardState {
    /// Handles the redeclaration of a queue. Consumers of unreachable nodes count as lost: their clients may reconnect
    /// elsewhere before they are given up. Returns `None` if this replica does not lead, is paused or does not know the
    /// consumers yet, or if a deletion or another renewal has begun.
    pub(crate) fn renew(&mut self, queue: QueueId, reaches: impl Fn(NodeId) -> bool) -> Option<Renewal> {
        let lead = self.lead.as_mut().filter(|lead| lead.awaited.is_empty() && !lead.is_paused)?;
        if lead.is_closing(queue) {
            return None;
        }
        let is_used = lead.dispatchers.get(&queue).is_some_and(|dispatcher| is_consumed(dispatcher, &reaches));
        if is_used || !self.machine.is_passing(queue) {
            return Some(Renewal::Needless);
        }
        // If the queue waits for a partitioned consumer, the declaration may come from that consumer's client.
        lead.left.remove(&queue);
        lead.close(queue);
        Some(Renewal::Begun { term: lead.term })
    }

    /// Whether this leader will delete a queue unless a consumer attaches, even if it has not seen the last one leave.
    pub(crate) fn is_to_go(&self, queue: QueueId) -> bool {
        self.lead.as_ref().is_some_and(|lead| lead.is_to_go(queue, &self.machine))
    }

    /// Whether a queue has a consumer within reach.
    pub(crate) fn has_consumer(&self, queue: QueueId, reaches: impl Fn(NodeId) -> bool) -> bool {
        let dispatcher = self.lead.as_ref().and_then(|lead| lead.dispatchers.get(&queue));
        dispatcher.is_some_and(|dispatcher| is_consumed(dispatcher, &reaches))
    }

    /// Whether a queue has a reachable consumer and is marked for auto-deletion, and no renewal is about to undo that.
    pub(crate) fn is_noted(&self, queue: QueueId, reaches: impl Fn(NodeId) -> bool) -> bool {
        let is_open = self.lead.as_ref().is_some_and(|lead| !lead.is_closing(queue));
        is_open && self.machine.is_passing(queue) && self.has_consumer(queue, reaches)
    }

    /// Returns the queues that have a reachable consumer and are not marked for auto-deletion.
    pub(crate) fn consumed_and_staying(&self, reaches: impl Fn(NodeId) -> bool) -> Vec<QueueId> {
        let Some(lead) = &self.lead else { return Vec::new() };
        let staying = lead.dispatchers.iter().filter(|(queue, _)| !self.machine.is_passing(**queue));
        let consumed = staying.filter(|(_, dispatcher)| is_consumed(dispatcher, &reaches));
        let mut queues: Vec<QueueId> = consumed.map(|(queue, _)| *queue).collect();
        // Sorted to keep simulations deterministic.
        queues.sort_unstable();
        queues
    }
}

fn is_consumed(dispatcher: &Dispatcher, reaches: &impl Fn(NodeId) -> bool) -> bool {
    dispatcher.keys().any(|key| reaches(key.node))
}
