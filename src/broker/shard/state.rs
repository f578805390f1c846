//! The replicated state machine of a shard, and the dispatchers while this replica leads.

mod get;
mod meter;
mod renewal;
mod resync;
mod rules;

use std::{
    collections::BTreeSet,
    io,
    sync::{Arc, Mutex, PoisonError},
};

use bytes::Bytes;
use ferrymq_catalogue::OUTGROWN;
use ferrymq_pages::PageStore;
use ferrymq_queue::{
    Consumer, ConsumerKey, Dispatcher, Effects, EntryMetadata, InFlight, QueueId, SavedShard, ShardMachine, Unsettled,
};
use ferrymq_replication::{Applied, Machine, NodeId, State, StateReader};

use super::{
    action::{Act, follow_outbound},
    leader_state::LeaderState,
    logs::Logs,
    rules::AgreedTime,
};
use crate::{
    admin::QueueTotals,
    gateway::Only,
    link::{Attachment, QueueCounts},
};

pub(crate) use self::{get::Taken, meter::Reading, renewal::Renewal};

/// Deliveries, each with its encoded message.
pub(crate) type UnsettledMessages = Vec<(Unsettled, Bytes)>;

/// Unsettled messages that a node has lost, or that an unknown node (0) held. The leader of `term` requeues them.
pub(crate) struct Lost {
    pub(crate) node: NodeId,
    pub(crate) term: u64,
    pub(crate) held: Vec<(QueueId, Vec<Unsettled>)>,
}

/// Whether a queue may be deleted, as far as its leader can tell.
pub(crate) enum Closing {
    /// The queue has consumers.
    InUse,
    /// The deletion has begun in `term`. `messages` counts those that are ready.
    Begun { term: u64, messages: u64 },
}

/// How many messages of a queue a new leader scans for those that were delivered and that no node holds.
const ORPHANS: usize = 10_000;
/// How many messages a purge scans at a time. The shard is locked meanwhile.
const PURGED_AT_A_TIME: usize = 20_000;
/// How many unsettled messages of a lost node are released at a time. The shard is locked meanwhile.
const LOST_AT_A_TIME: usize = 50_000;

/// A purge in progress.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Purge {
    next: u64,
    last: u64,
    /// Messages that were ready when it began.
    pub(crate) messages: u64,
}

impl Purge {
    /// Whether there is something left to remove.
    pub(crate) fn goes_on(&self) -> bool {
        self.messages > 0 && self.next <= self.last
    }

    /// Returns the first and last message number of the remaining range.
    pub(crate) fn left(&self) -> (u64, u64) {
        (self.next, self.last)
    }
}

/// A shard's state on this node.
pub(crate) struct ShardState {
    shard: u32,
    machine: ShardMachine,
    /// The last command's entry. It is behind after a snapshot was loaded, until the next command.
    pub(super) applied: u64,
    lead: Option<LeaderState>,
    /// Empty unless this replica leads.
    meter: meter::Meter,
    logs: Logs,
    act: Box<Act>,
    time: AgreedTime,
}

impl ShardState {
    pub(crate) fn new(shard: u32, act: Box<Act>, pages: Option<Arc<dyn PageStore>>) -> Self {
        Self {
            shard,
            machine: ShardMachine::new(pages),
            applied: 0,
            lead: None,
            meter: meter::Meter::default(),
            logs: Logs::default(),
            time: Arc::new(|| None),
            act,
        }
    }

    pub(crate) fn machine(&self) -> &ShardMachine {
        &self.machine
    }

    pub(super) fn machine_and_logs(&mut self) -> (&ShardMachine, &mut Logs) {
        (&self.machine, &mut self.logs)
    }

    /// Returns an entry of the log if this replica leads and has it in memory.
    pub(super) fn cached_entry(&self, entry: u64) -> Option<Bytes> {
        self.lead.as_ref()?.bodies.get(entry)
    }

    pub(super) fn is_leading(&self) -> bool {
        self.lead.is_some()
    }

    /// Makes this replica the leader. The nodes in `awaited` must resync first.
    pub(crate) fn lead(&mut self, term: u64, awaited: BTreeSet<NodeId>) {
        self.lead = Some(LeaderState::new(term, awaited, self.time.clone()));
        self.meter = meter::Meter::default();
    }

    /// Drops the leader state.
    pub(crate) fn follow(&mut self) {
        self.lead = None;
        self.meter = meter::Meter::default();
    }

    /// Stops the deliveries of the leader of `term` until it resumes. Consumers stay attached and keep their unsettled
    /// messages.
    pub(crate) fn pause(&mut self, term: u64) {
        let Some(lead) = self.lead.as_mut().filter(|lead| lead.term == term && !lead.is_paused) else { return };
        tracing::warn!(shard = self.shard, term, "no majority of a shard's mirrors answers: nothing is handed out");
        lead.is_paused = true;
    }

    /// Resumes the deliveries of the leader of `term` if it is paused, also to consumers that attached or got credit
    /// meanwhile.
    pub(crate) fn resume(&mut self, term: u64) {
        let Some(lead) = self.lead.as_mut().filter(|lead| lead.term == term && lead.is_paused) else { return };
        tracing::info!(shard = self.shard, term, "a majority of a shard's mirrors answers again");
        lead.is_paused = false;
        lead.forget_looks();
        self.dispatch_each();
    }

    /// Whether this replica leads and is paused. Its view of the queues may then be stale.
    pub(crate) fn is_paused(&self) -> bool {
        self.lead.as_ref().is_some_and(|lead| lead.is_paused)
    }

    /// Attaches a consumer. Returns `None` if this replica does not lead, does not know the exclusive consumers yet, or
    /// the queue's deletion is being decided. Also returns `None` if the conflicting consumers may have left: while
    /// their nodes are unreachable, and until those have resynced or are gone.
    pub(crate) fn attach_or_wait(
        &mut self,
        node: NodeId,
        attachment: &Attachment,
        is_away: impl Fn(NodeId) -> bool,
    ) -> Option<bool> {
        let lead = self.lead.as_mut()?;
        let Some(id) = QueueId::new(attachment.queue) else { return Some(false) };
        if !lead.awaited.is_empty() || lead.is_closing(id) || self.machine.is_gone(id) {
            return None;
        }
        let attached = lead.attach(id, consumer_of(node, attachment), InFlight::default());
        if !attached && lead.doubts_consumers_of(id, is_away) {
            return None;
        }
        self.dispatch(id);
        Some(attached)
    }

    /// Attaches a consumer as if all nodes were reachable.
    #[cfg(test)]
    pub(crate) fn attach(&mut self, node: NodeId, attachment: &Attachment) -> Option<bool> {
        self.attach_or_wait(node, attachment, |_| false)
    }

    pub(crate) fn detach(&mut self, key: ConsumerKey, queue: u64) {
        let Some(lead) = self.lead.as_mut() else { return };
        let Some(id) = QueueId::new(queue) else { return };
        let Some(dispatcher) = lead.dispatchers.get_mut(&id) else { return };
        if dispatcher.detach(key) {
            lead.leave(self.shard, id, &self.machine, &*self.act);
            self.note_use(queue);
        }
    }

    /// Like [`ShardState::find_deserted`], but postponed for a while if this leader misses one of the nodes known to be
    /// `running`. It learns of their consumers once their links have carried the reports, or transfers the shard to a
    /// mirror that does.
    pub(crate) fn find_deserted_or_wait_for(&mut self, running: &BTreeSet<NodeId>) {
        let Some(lead) = self.lead.as_mut() else { return };
        lead.holders.look(running);
        lead.unheard.keys().for_each(|node| lead.rules.not_heard(*node));
        lead.rules.note_running(running);
        if !lead.puts_off_look(running) {
            self.find_deserted();
        }
    }

    /// Deletes queues marked for auto-deletion that have had no consumer since the last check. The delay gives a node
    /// time if it is unreachable or has yet to resync with a new leader.
    fn find_deserted(&mut self) {
        #[cfg(feature = "simulation")]
        if ferrymq_replication::simulation::Flaw::DesertedStays.is_set() {
            return;
        }
        let Some(lead) = self.lead.as_mut().filter(|lead| lead.awaited.is_empty()) else { return };
        // A node that cannot reach this leader never resyncs, which is no reason to keep every queue.
        lead.unheard.retain(|_, was_unheard| !std::mem::replace(was_unheard, true));
        lead.missed.look();
        lead.desert_left(self.shard, &self.machine, &*self.act);
        let is_deserted = |id: &QueueId| {
            !lead.is_closing(*id) && lead.dispatchers.get(id).is_none_or(|dispatcher| dispatcher.consumers() == 0)
        };
        let deserted: BTreeSet<QueueId> = self.machine.all_passing().filter(is_deserted).collect();
        for id in deserted.intersection(&std::mem::take(&mut lead.deserted)) {
            lead.desert(self.shard, *id, &*self.act);
        }
        lead.deserted = deserted;
    }

    /// Begins to delete a queue. If the deletion is conditional, no consumer can attach until it is decided. Returns
    /// `None` if this replica does not lead, is paused, or does not know the consumers yet.
    pub(crate) fn close(&mut self, queue: QueueId, only: Only) -> Option<Closing> {
        let lead = self.lead.as_mut().filter(|lead| !lead.is_paused)?;
        let dispatcher = lead.dispatchers.get(&queue);
        let messages = self.machine.queue(queue).map_or(0, |stored| match dispatcher {
            Some(dispatcher) => dispatcher.ready(stored),
            None => stored.len(),
        });
        if only.if_unused {
            if dispatcher.is_some_and(|dispatcher| dispatcher.consumers() > 0) {
                return Some(Closing::InUse);
            }
            if lead.may_have_untold_consumer(queue) {
                return None;
            }
        }
        // Every deletion of this term that keeps the queue decrements the count, and does not say which condition it
        // had.
        if only.if_unused || only.if_empty {
            lead.close(queue);
        }
        Some(Closing::Begun { term: lead.term, messages })
    }

    /// Returns a queue's message count, or `Some(None)` if it is deleted. Returns `None` if this replica cannot tell:
    /// it does not lead in `term`, or does not know the queue, like a leader that is unaware of being deposed.
    pub(crate) fn left_in(&self, queue: QueueId, term: u64) -> Option<Option<u64>> {
        self.lead.as_ref().filter(|lead| lead.term == term)?;
        let left = self.machine.queue(queue).map(|_| self.machine.remaining_in(queue));
        (left.is_some() || self.machine.is_gone(queue)).then_some(left)
    }

    pub(crate) fn grant(&mut self, key: ConsumerKey, queue: u64, deliveries: u32) {
        self.give_room(queue, |dispatcher| dispatcher.grant(key, deliveries));
    }

    pub(crate) fn limit(&mut self, key: ConsumerKey, queue: u64, prefetch: Option<u16>) {
        self.give_room(queue, |dispatcher| dispatcher.limit(key, prefetch));
    }

    /// Frees the capacity that settled messages have left, if this replica leads, and evicts large unused entries.
    /// Called once a second.
    pub(crate) fn shrink(&mut self) {
        self.logs.shrink();
        if let Some(lead) = self.lead.as_mut() {
            lead.shrink();
        }
    }

    /// Records whether a disk is short of space; called once a second. While it is, consumers that requeue everything
    /// are throttled: each requeue is written and frees nothing, so they would use up the space reserved for
    /// settlements.
    pub(crate) fn pace(&mut self, is_short: bool) {
        let Some(lead) = self.lead.as_mut() else { return };
        for queue in lead.pace(is_short) {
            self.dispatch(queue);
        }
    }

    fn give_room(&mut self, queue: u64, give: impl FnOnce(&mut Dispatcher)) {
        let Some(lead) = self.lead.as_mut() else { return };
        let Some(id) = QueueId::new(queue) else { return };
        if let Some(dispatcher) = lead.dispatchers.get_mut(&id) {
            give(dispatcher);
            self.dispatch(id);
        }
    }

    /// Handles a finished read for the leader of `term`: the first entry that it requested, and some that follow. An
    /// entry that was not found has no bytes.
    pub(crate) fn read(&mut self, term: u64, entries: Vec<(u64, Option<Bytes>)>) {
        if let Some(lead) = self.lead.as_mut().filter(|lead| lead.term == term) {
            lead.read(self.shard, entries, &self.machine, &*self.act);
        }
    }

    /// Begins to purge a queue, or continues with the range `numbers`. Returns `None` if this replica does not lead, is
    /// paused, or does not know the unsettled messages yet: consumers of a missing node may hold messages that seem
    /// ready.
    pub(crate) fn purge(&self, queue: u64, numbers: Option<(u64, u64)>) -> Option<Purge> {
        let lead = self.lead.as_ref().filter(|lead| lead.awaited.is_empty() && !lead.is_paused)?;
        let Some((id, queue)) = find(&self.machine, queue) else { return Some(Purge::default()) };
        let ready = lead.dispatchers.get(&id).map_or(queue.len(), |dispatcher| dispatcher.ready(queue));
        if ready > 0 && lead.may_have_untold_holder(id) {
            return None;
        }
        let (from, upto) = numbers.unwrap_or((0, u64::MAX));
        Some(Purge { next: queue.first().max(from), last: queue.last().min(upto), messages: ready })
    }

    /// Returns the messages that a purge removes next, which are no longer delivered from now on. Returns `None` if
    /// this replica no longer leads, or no longer knows the unsettled messages.
    ///
    /// It lists the messages to remove, not those that stay, as any number may be unsettled.
    pub(crate) fn purge_next(&mut self, queue: QueueId, purge: &mut Purge) -> Option<Vec<u64>> {
        let lead = self.lead.as_mut().filter(|lead| !lead.may_have_untold_holder(queue))?;
        let Some(stored) = self.machine.queue(queue) else {
            *purge = Purge::default();
            return Some(Vec::new());
        };
        let dispatcher = lead.dispatchers.entry(queue).or_default();
        let (ready, next) = dispatcher.purge(stored, purge.next, purge.last, PURGED_AT_A_TIME);
        purge.next = next;
        Some(ready)
    }

    /// Returns the counts of `queues`. Returns `None` if this replica does not lead, does not know the consumers and
    /// unsettled messages yet, or the deletion of one of the queues is undecided. A paused leader may not decide for
    /// any length of time, so it counts them all.
    pub(crate) fn count(&self, queues: &[u64]) -> Option<Vec<QueueCounts>> {
        let lead = self.lead.as_ref().filter(|lead| lead.awaited.is_empty())?;
        let is_undecided = |queue: &u64| QueueId::new(*queue).is_some_and(|id| lead.is_undecided(id, &self.machine));
        if !lead.is_paused && queues.iter().any(is_undecided) {
            return None;
        }
        let count = |queue: &u64| {
            let Some((id, queue)) = find(&self.machine, *queue) else { return QueueCounts::default() };
            let dispatcher = lead.dispatchers.get(&id);
            QueueCounts {
                ready: dispatcher.map_or(queue.len(), |dispatcher| dispatcher.ready(queue)),
                messages: queue.len() + self.machine.outbound_dead_letters(id),
                consumers: u32::try_from(dispatcher.map_or(0, Dispatcher::consumers)).unwrap_or(u32::MAX),
            }
        };
        Some(queues.iter().map(count).collect())
    }

    /// Adds all queues to `totals`, if this replica leads.
    pub(crate) fn add_to(
        &self,
        totals: &mut QueueTotals,
        is_log: impl Fn(QueueId) -> bool,
        is_internal: impl Fn(QueueId) -> bool,
    ) {
        let Some(lead) = &self.lead else { return };
        totals.outbound += self.machine.outbound();
        for (id, queue) in self.machine.queues() {
            if is_internal(id) {
                totals.delayed += queue.len();
                continue;
            }
            if is_log(id) {
                totals.logs += 1;
                totals.log_messages += queue.len();
                totals.log_bytes += queue.bytes();
                continue;
            }
            let ready = lead.dispatchers.get(&id).map_or(queue.len(), |dispatcher| dispatcher.ready(queue));
            totals.queues += 1;
            totals.ready += ready;
            totals.unacknowledged += queue.len().saturating_sub(ready);
            totals.bytes += queue.bytes();
        }
    }

    /// Returns the nodes that have, or may have, attached consumers or unsettled messages.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.lead.iter().flat_map(|lead| lead.nodes.iter().chain(lead.unheard.keys()).copied())
    }

    /// Drops the consumers of a node that is gone. Returns their unsettled messages, and whether those are all. If not,
    /// call this again.
    pub(crate) fn node_gone(&mut self, node: NodeId) -> (Vec<Lost>, bool) {
        let Some(lead) = self.lead.as_mut() else { return (Vec::new(), true) };
        let mut lost = Lost { node, term: lead.term, held: Vec::new() };
        let mut left = LOST_AT_A_TIME;
        for (id, dispatcher) in &mut lead.dispatchers {
            let consumers = dispatcher.consumers();
            let messages = dispatcher.node_gone(node, left);
            if dispatcher.consumers() < consumers {
                lead.missed.consumer(node, *id);
            }
            left -= messages.len();
            if !messages.is_empty() {
                lead.holders.note(node, *id);
                lost.held.push((*id, messages));
            }
        }
        if left == 0 {
            return (vec![lost], false);
        }
        if lead.awaited.remove(&node) {
            lead.missed.unheard(node, false);
        }
        if let Some(was_unheard) = lead.unheard.remove(&node) {
            lead.missed.unheard(node, was_unheard);
        }
        lead.rules.not_heard(node);
        lead.doubts.remove(&node);
        lead.nodes.remove(&node);
        let mut all = self.dispatch_all();
        all.push(lost);
        (all, true)
    }

    /// Delivers the ready messages of all queues, once all nodes have resynced. Returns the messages that an earlier
    /// leader delivered and no node holds.
    fn dispatch_all(&mut self) -> Vec<Lost> {
        let Some(lead) = self.lead.as_mut().filter(|lead| lead.awaited.is_empty()) else { return Vec::new() };
        lead.desert_left(self.shard, &self.machine, &*self.act);
        let mut lost = Vec::new();
        if !std::mem::replace(&mut lead.has_begun, true) {
            let held = self.machine.queues().filter_map(|(id, queue)| {
                if queue.passed() == 0 && !queue.has_rules() && !lead.dispatchers.contains_key(&id) {
                    return None;
                }
                let orphans = lead.dispatchers.entry(id).or_default().orphans(queue, ORPHANS);
                (!orphans.is_empty()).then_some((id, orphans))
            });
            lost.push(Lost { node: 0, term: lead.term, held: held.collect() });
        }
        self.dispatch_each();
        lost
    }

    fn dispatch(&mut self, id: QueueId) {
        if let Some(lead) = &mut self.lead {
            lead.dispatch(self.shard, id, &self.machine, &*self.act);
        }
    }

    /// Replaces the state machine, and returns the old one.
    fn replace(&mut self, machine: ShardMachine) -> ShardMachine {
        self.logs.restored();
        std::mem::replace(&mut self.machine, machine)
    }
}

impl Machine for ShardState {
    fn apply(&mut self, at: Applied, command: Bytes, freed: &mut Vec<u64>) -> Bytes {
        self.applied = at.index;
        let mut effects = Effects::default();
        let reply = self.machine.apply(
            EntryMetadata { entry: at.index, term: at.term, time: at.time },
            command.clone(),
            &mut effects,
        );
        if self.machine.is_outgrown() {
            tracing::error!(shard = self.shard, entry = at.index, "{OUTGROWN}");
            return reply;
        }
        self.logs.follow(at.index, &command, &effects, &self.machine);
        if let Some(lead) = &mut self.lead {
            follow_outbound(self.shard, &effects, &*self.act);
            self.meter.follow(&effects.happened, lead);
            lead.bodies.forget(&effects.freed);
            if self.machine.needs(at.index) {
                // An earlier leader's entry may have come over a link.
                let command = if at.term == lead.term { command } else { super::entry_cache::detached(command) };
                lead.bodies.insert(at.index, command);
            }
            for queue in lead.follow(&effects.happened, &self.machine, &*self.act) {
                lead.dispatch(self.shard, queue, &self.machine, &*self.act);
            }
        }
        *freed = effects.freed;
        reply
    }

    fn is_outgrown(&self) -> bool {
        self.machine.is_outgrown()
    }

    fn needs(&self, index: u64) -> bool {
        self.machine.needs(index)
    }

    fn needed_bytes(&self) -> Option<u64> {
        Some(self.machine.needed_bytes())
    }

    fn compact(&self, index: u64, command: Bytes) -> Bytes {
        // An entry that cannot be decoded has put nothing into any queue.
        self.machine.compact(index, command).unwrap_or_default()
    }

    fn snapshot(&self) -> Box<dyn State> {
        Box::new(Saved(self.machine.save()))
    }

    fn restore(&mut self, from: &mut StateReader) -> Result<(), String> {
        self.replace(ShardMachine::restore(from, self.machine.pages()).map_err(|error| error.to_string())?);
        Ok(())
    }

    fn restore_shared(state: &Mutex<Self>, from: &mut StateReader) -> Result<(), String> {
        let lock = || state.lock().unwrap_or_else(PoisonError::into_inner);
        let pages = lock().machine.pages();
        let machine = ShardMachine::restore(from, pages).map_err(|error| error.to_string())?;
        // Dropping the old state may take long too.
        let before = lock().replace(machine);
        drop(before);
        Ok(())
    }
}

struct Saved(SavedShard);

impl State for Saved {
    fn write(&self, pass: &mut dyn FnMut(&[u8]) -> io::Result<()>) -> io::Result<()> {
        self.0.write(pass)
    }
}

fn find(machine: &ShardMachine, queue: u64) -> Option<(QueueId, &ferrymq_queue::Queue)> {
    let id = QueueId::new(queue)?;
    Some((id, machine.queue(id)?))
}

fn consumer_of(node: NodeId, attachment: &Attachment) -> Consumer {
    Consumer {
        key: ConsumerKey { node, consumer: attachment.consumer },
        prefetch: attachment.prefetch,
        window: attachment.window,
        priority: attachment.priority,
        exclusive: attachment.exclusive,
    }
}

#[cfg(test)]
mod tests;
