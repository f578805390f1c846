//! What the leader's tasks and other nodes ask of a shard about its queues with rules.

use std::{collections::BTreeSet, time::Duration};

use ferrymq_queue::{ConsumerKey, Queue, QueueId, TransactionId};
use ferrymq_replication::NodeId;
use tokio::time::Instant;

use super::{ShardState, find};
use crate::{
    link::ActiveConsumer,
    shard::rules::{AgreedTime, Rules},
};

impl ShardState {
    /// Sets the clock by which messages expire. Without one, none does.
    pub(in crate::shard) fn with_time(self, time: AgreedTime) -> Self {
        Self { time, ..self }
    }

    /// Returns the leader's state for rules, if this replica leads in `term`.
    pub(in crate::shard) fn rules_in(&mut self, term: u64) -> Option<&mut Rules> {
        self.lead.as_mut().filter(|lead| lead.term == term).map(|lead| &mut lead.rules)
    }

    /// Looks at one queue whose timer has run out, if there is any. Returns when the next one does.
    pub(in crate::shard) fn fire_timer(&mut self, takes_clients: bool) -> Option<Instant> {
        let lead = self.lead.as_mut()?;
        if !takes_clients {
            lead.rules.last_outage = Some(Instant::now());
        }
        if let Some(id) = lead.rules.timers.take_due() {
            if takes_clients
                && self.machine.queue(id).and_then(|queue| lead.until_expiry(id, queue)) == Some(Duration::ZERO)
            {
                // What has expired by now is dead-lettered first. That sets a timer which has run out already.
                lead.dispatch(self.shard, id, &self.machine, &*self.act);
                lead.rules.timers.remove(id);
                // More may have expired than is removed at a time.
                if self.machine.queue(id).and_then(|queue| lead.until_expiry(id, queue)) == Some(Duration::ZERO) {
                    tracing::debug!(shard = self.shard, queue = id.get(), "an unused queue expires");
                    lead.desert(self.shard, id, &*self.act);
                }
            }
            lead.dispatch(self.shard, id, &self.machine, &*self.act);
        }
        lead.rules.timers.first()
    }

    /// Notes whether messages may expire in a queue that has rules and no configuration.
    pub(in crate::shard) fn set_enforced(&mut self, id: QueueId, is_enforced: bool) {
        if let Some(lead) = &mut self.lead
            && self.machine.queue(id).is_some_and(Queue::has_rules)
        {
            lead.rules.set_enforced(id, is_enforced);
            self.dispatch(id);
        }
    }

    /// Notes that the catalogue has no newer attributes of a queue than its shard, so that the leader of this term applies them.
    pub(in crate::shard) fn set_verified(&mut self, id: QueueId, term: u64) {
        if self.rules_in(term).is_some_and(|rules| rules.unverified.remove(&id)) {
            self.dispatch(id);
        }
    }

    /// Notes that a client declares a queue or stops consuming it, which keeps it from expiring, and applies its rules as of now.
    pub(in crate::shard) fn note_use(&mut self, queue: u64) {
        if let Some(lead) = &mut self.lead
            && let Some((id, _)) = find(&self.machine, queue).filter(|(_, queue)| queue.has_rules())
        {
            lead.rules.used(id);
            self.dispatch(id);
        }
    }

    /// Restarts the expiry time of the queues of stalled transactions. Other transactions do not count as use, or
    /// publishers would keep an abandoned queue forever.
    pub(crate) fn keep_queues_of(&mut self, is_stalled: impl Fn(TransactionId) -> bool) {
        let Some(lead) = &mut self.lead else { return };
        for (_, prepared) in self.machine.prepared().filter(|(id, _)| is_stalled(*id)) {
            prepared.queues().for_each(|queue| lead.rules.used(queue));
        }
    }

    /// Returns the nodes that hold messages of a queue with a dead-letter exchange, or have yet to tell this leader whether they do.
    pub(in crate::shard) fn nodes_that_may_dead_letter(&self, id: QueueId) -> BTreeSet<NodeId> {
        let config = self.machine.queue(id).and_then(Queue::config);
        let has_exchange = config.is_some_and(|it| it.attributes.dead_letter_exchange.is_some());
        let Some(lead) = self.lead.as_ref().filter(|_| has_exchange) else { return BTreeSet::new() };
        let holds = |node: &NodeId| lead.dispatchers.get(&id).is_some_and(|it| it.held_on(*node).next().is_some());
        lead.nodes.iter().copied().filter(holds).chain(lead.awaited.iter().copied()).collect()
    }

    /// Notes which consumers of a node were the active ones under earlier leaders.
    pub(crate) fn were_active(&mut self, node: NodeId, term: u64, consumers: Vec<ActiveConsumer>) {
        let Some(lead) = self.lead.as_mut().filter(|lead| lead.term == term) else { return };
        for ActiveConsumer { queue, consumer, activation } in consumers {
            if let Some((id, _)) = find(&self.machine, queue) {
                lead.rules.was_active(id, ConsumerKey { node, consumer }, activation);
            }
        }
    }

    /// Dispatches all queues that have a dispatcher or rules, in the order of their numbers.
    pub(super) fn dispatch_each(&mut self) {
        let Some(lead) = &mut self.lead else { return };
        for (id, queue) in self.machine.queues() {
            if queue.has_rules() || lead.dispatchers.contains_key(&id) {
                lead.dispatch(self.shard, id, &self.machine, &*self.act);
            }
        }
    }
}
