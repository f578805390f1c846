//! The leader takes single messages for gets.

use ferrymq_queue::{ConsumerKey, Dispatcher, Location, QueueId};

use super::{Lost, ShardState, find};
use crate::link::GetReply;

/// What a get took.
pub(crate) enum Taken {
    /// There was nothing.
    Nothing,
    /// A message, with its content.
    Message(GetReply),
    /// A message whose content must be read from this location.
    Elsewhere(GetReply, Location),
}

impl ShardState {
    /// Takes a message for a get. Returns `None` if this replica does not lead or is paused. A retried get receives the
    /// message that it took before.
    ///
    /// Also returns `None` if `meant_for` is an earlier term; 0 means any term. Another leader may have answered the
    /// get meanwhile, and nobody would requeue what it took here.
    pub(crate) fn get(&mut self, key: ConsumerKey, queue: u64, again: bool, meant_for: u64) -> Option<Taken> {
        let lead = self.lead.as_mut().filter(|lead| meant_for == 0 || meant_for >= lead.term)?;
        if !lead.awaited.is_empty() || lead.is_paused {
            return None;
        }
        let Some((id, queue)) = find(&self.machine, queue) else { return Some(Taken::Nothing) };
        if queue.has_rules() {
            // The queue may have expired, but a get that is answered must keep it alive.
            if lead.is_closing(id) {
                return None;
            }
            lead.rules.used(id);
            lead.advance(id, &self.machine);
        }
        let dispatcher = lead.dispatcher_for(key.node, id);
        let taken = dispatcher.taken(key).filter(|_| again).or_else(|| dispatcher.take(queue, key));
        let remaining = dispatcher.ready(queue);
        if queue.has_rules() {
            lead.dispatch(self.shard, id, &self.machine, &*self.act);
            // More has expired than is removed at a time, and live messages may be behind it.
            if taken.is_none() && remaining > 0 && queue.config().is_none_or(|it| it.attributes.delay.is_none()) {
                return None;
            }
        }
        tracing::trace!(shard = self.shard, ?key, again, ?taken, "a get takes");
        let Some((holding, place)) = taken.and_then(|holding| Some((holding, queue.place(holding.message)?))) else {
            return Some(Taken::Nothing);
        };
        let term = lead.term;
        let reply = |bytes| GetReply { term, holding, bytes, remaining };
        Some(match lead.bodies.message(&self.machine, id, place) {
            Some(bytes) => Taken::Message(reply(queue.for_delivery(holding.message, bytes).to_vec())),
            None => Taken::Elsewhere(reply(Vec::new()), place),
        })
    }

    /// Returns the message that an abandoned get took, unless it is being requeued already.
    pub(crate) fn given_up(&mut self, get: ConsumerKey, queue: u64) -> Option<Lost> {
        let lead = self.lead.as_mut()?;
        let queue = QueueId::new(queue)?;
        let dispatcher = lead.dispatchers.get_mut(&queue)?;
        let taken = dispatcher.taken(get).filter(|taken| dispatcher.holder_gone(*taken))?;
        Some(Lost { node: get.node, term: lead.term, held: vec![(queue, vec![taken])] })
    }

    /// Whether a message is ready. Returns `None` if this replica does not lead, or does not know the unsettled messages yet.
    pub(crate) fn is_ready(&self, id: QueueId, message: u64) -> Option<bool> {
        let lead = self.lead.as_ref().filter(|lead| lead.awaited.is_empty() && !lead.is_paused)?;
        Some(self.machine.queue(id).is_some_and(|queue| match lead.dispatchers.get(&id) {
            Some(dispatcher) => dispatcher.is_ready(queue, message),
            None => Dispatcher::default().is_ready(queue, message),
        }))
    }
}
