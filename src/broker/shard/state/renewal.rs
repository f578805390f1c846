//! What a leader says of a queue that is to go with its last consumer, and is declared again.

use ferrymq_queue::{Dispatcher, QueueId};
use ferrymq_replication::NodeId;

use super::ShardState;

/// Whether a queue is to be renewed.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Renewal {
    /// It has a consumer, or has had none.
    Needless,
    /// Nobody begins to consume it until the command for this term was applied.
    Begun { term: u64 },
}

impl ShardState {
    /// A queue is declared again. Consumers of nodes that are out of reach count as lost: their clients may be back elsewhere
    /// before they are given up. `None` where this replica does not lead, has paused, or does not know yet who consumes, and
    /// where its deletion or another renewal has begun.
    pub(crate) fn renew(&mut self, queue: QueueId, reaches: impl Fn(NodeId) -> bool) -> Option<Renewal> {
        let lead = self.lead.as_mut().filter(|lead| lead.awaited.is_empty() && !lead.is_paused)?;
        if lead.is_closing(queue) {
            return None;
        }
        let is_used = lead.dispatchers.get(&queue).is_some_and(|dispatcher| is_consumed(dispatcher, &reaches));
        if is_used || !self.machine.is_passing(queue) {
            return Some(Renewal::Needless);
        }
        // Where it waits for a consumer that is cut off, this may be the client of that one.
        lead.left.remove(&queue);
        lead.close(queue);
        Some(Renewal::Begun { term: lead.term })
    }

    /// Whether this leader deletes a queue unless a consumer comes, also where it has not seen the last one leave.
    pub(crate) fn is_to_go(&self, queue: QueueId) -> bool {
        self.lead.as_ref().is_some_and(|lead| lead.is_to_go(queue, &self.machine))
    }

    /// Whether a queue has a consumer within reach.
    pub(crate) fn has_consumer(&self, queue: QueueId, reaches: impl Fn(NodeId) -> bool) -> bool {
        let dispatcher = self.lead.as_ref().and_then(|lead| lead.dispatchers.get(&queue));
        dispatcher.is_some_and(|dispatcher| is_consumed(dispatcher, &reaches))
    }

    /// Whether a queue has a consumer within reach and is noted to go with its last one, and no renewal is about to undo that.
    pub(crate) fn is_noted(&self, queue: QueueId, reaches: impl Fn(NodeId) -> bool) -> bool {
        let is_open = self.lead.as_ref().is_some_and(|lead| !lead.is_closing(queue));
        is_open && self.machine.is_passing(queue) && self.has_consumer(queue, reaches)
    }

    /// Queues that have a consumer within reach, and are not noted to go with their last one.
    pub(crate) fn consumed_and_staying(&self, reaches: impl Fn(NodeId) -> bool) -> Vec<QueueId> {
        let Some(lead) = &self.lead else { return Vec::new() };
        let staying = lead.dispatchers.iter().filter(|(queue, _)| !self.machine.is_passing(**queue));
        let consumed = staying.filter(|(_, dispatcher)| is_consumed(dispatcher, &reaches));
        let mut queues: Vec<QueueId> = consumed.map(|(queue, _)| *queue).collect();
        // A simulation is to take the same course each time.
        queues.sort_unstable();
        queues
    }
}

fn is_consumed(dispatcher: &Dispatcher, reaches: &impl Fn(NodeId) -> bool) -> bool {
    dispatcher.keys().any(|key| reaches(key.node))
}
