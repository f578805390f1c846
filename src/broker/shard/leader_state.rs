//! The unreplicated state of a shard's leader: which consumer gets which message, and the deliveries in flight.
//!
//! A message is dispatched only when its body is in memory, and is sent at once, with the shard still locked. So
//! everything dispatched has been sent, in that order. A delivery that was sent later could follow the resync request
//! to its node, and another consumer would get the message too.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use bytes::Bytes;
use ferrymq_queue::{
    Consumer, ConsumerKey, Dispatched, Dispatcher, Effect, InFlight, Queue, QueueId, ShardMachine, Wanted,
};
use ferrymq_replication::NodeId;

use super::{
    UnsettledMessages,
    action::{Act, Action},
    entry_cache::{EntryCache, detached},
    missed::{Holders, Missed},
    pending_resync::PendingResync,
    rules::{AgreedTime, Rules},
    unread::Unread,
};

/// Entries that are read ahead of a queue's consumers, at most.
const READ_AHEAD_ENTRIES: usize = 16;
/// The maximum number of consecutive checks for deserted queues that are postponed. A leadership transfer takes two,
/// but there may be no mirror to take the shard, and clients wait while a queue's deletion is undecided.
pub(super) const LOOKS_PUT_OFF: u32 = 6;
/// The number of disk checks, a second apart, after which throttled consumers are tried again.
pub(super) const LOOKS_OF_REST: u32 = 30;

/// The state that only the leader has.
pub(super) struct LeaderState {
    pub(super) term: u64,
    pub(super) dispatchers: HashMap<QueueId, Dispatcher>,
    /// Nodes that have not resynced yet. Nothing is delivered until each has, or is given up.
    pub(super) awaited: BTreeSet<NodeId>,
    /// The awaited nodes that have begun to report, with the number of waits that each has left.
    pub(super) telling: BTreeMap<NodeId, u32>,
    /// Nodes that were unreachable or given up at the start of the term and have not resynced since, but may still have
    /// consumers. The value says whether the last check found them so too.
    pub(super) unheard: BTreeMap<NodeId, bool>,
    /// Consumers of nodes that count as gone, but may only be partitioned.
    pub(super) missed: Missed,
    /// The queues from which such nodes held messages.
    pub(super) holders: Holders,
    /// How many consecutive checks for deserted queues were postponed for missing nodes that are known to be running.
    looks_put_off: u32,
    /// No node is awaited any more, and delivery has begun.
    pub(super) has_begun: bool,
    /// No quorum has answered for a while and another node may lead, so nothing is delivered.
    pub(super) is_paused: bool,
    /// While a disk is short of space: the number of disk checks since throttled consumers were last tried.
    looks_short: Option<u32>,
    /// Nodes with attached consumers or unsettled messages.
    pub(super) nodes: BTreeSet<NodeId>,
    pub(super) rules: Rules,
    pub(super) bodies: EntryCache,
    /// Nodes that were asked to resync.
    pub(super) doubts: BTreeMap<NodeId, PendingResync>,
    /// Queues whose next message must be read from the log first.
    unread: Unread,
    /// The queue for which entries are being read: one at a time, in turns.
    reading: Option<QueueId>,
    /// Queues with a pending renewal or conditional deletion, and how many of these are pending.
    closing: HashMap<QueueId, u32>,
    /// Queues marked for auto-deletion that have had no consumer since the last check.
    pub(super) deserted: BTreeSet<QueueId>,
    /// Queues that a consumer has left, and that must still be checked for whether it was the last.
    pub(super) left: BTreeSet<QueueId>,
    /// Queues whose dispatcher had spare capacity after releasing messages, since the last [`Self::shrink`].
    pub(super) roomy: BTreeSet<QueueId>,
}

impl LeaderState {
    pub(super) fn new(term: u64, awaited: BTreeSet<NodeId>, time: AgreedTime) -> Self {
        Self {
            term,
            dispatchers: HashMap::new(),
            awaited,
            telling: BTreeMap::new(),
            unheard: BTreeMap::new(),
            missed: Missed::default(),
            holders: Holders::default(),
            looks_put_off: 0,
            has_begun: false,
            is_paused: false,
            looks_short: None,
            nodes: BTreeSet::new(),
            rules: Rules::new(time),
            bodies: EntryCache::default(),
            doubts: BTreeMap::new(),
            unread: Unread::default(),
            reading: None,
            closing: HashMap::new(),
            deserted: BTreeSet::new(),
            left: BTreeSet::new(),
            roomy: BTreeSet::new(),
        }
    }

    /// Whether a decision on a queue's deletion is pending.
    pub(super) fn is_closing(&self, queue: QueueId) -> bool {
        self.closing.contains_key(&queue)
    }

    /// Keeps consumers from attaching to a queue in this term until its deletion is decided.
    pub(super) fn close(&mut self, queue: QueueId) {
        *self.closing.entry(queue).or_default() += 1;
    }

    /// Starts to delete an unused queue.
    pub(super) fn desert(&mut self, shard: u32, queue: QueueId, act: &Act) {
        #[cfg(feature = "simulation")]
        if ferrymq_replication::simulation::Flaw::DeleteWithoutLooking.is_set() {
            return act(Action::DeleteUnused { shard, term: self.term, queue });
        }
        self.close(queue);
        act(Action::DeleteUnused { shard, term: self.term, queue });
    }

    /// Whether a node that has not resynced with this leader, or is unreachable, may still have a consumer of a queue.
    pub(super) fn may_have_untold_consumer(&self, queue: QueueId) -> bool {
        !self.awaited.is_empty() || !self.unheard.is_empty() || self.missed.may_consume(queue)
    }

    /// Whether such a node may hold messages that seem ready in a queue, even without a consumer.
    pub(super) fn may_have_untold_holder(&self, queue: QueueId) -> bool {
        self.may_have_untold_consumer(queue) || self.holders.may_hold(queue)
    }

    /// Handles a consumer leaving a queue: an auto-delete queue is deleted if that was its last. The decision waits
    /// until all nodes that may have another consumer have resynced, or count as having none.
    pub(super) fn leave(&mut self, shard: u32, queue: QueueId, machine: &ShardMachine, act: &Act) {
        if self.may_have_untold_consumer(queue) {
            self.left.insert(queue);
        } else if self.is_to_go(queue, machine) {
            self.desert(shard, queue, act);
        }
    }

    /// Rechecks the queues that a consumer has left, and deletes those that are now due for auto-deletion.
    pub(super) fn desert_left(&mut self, shard: u32, machine: &ShardMachine, act: &Act) {
        for queue in std::mem::take(&mut self.left) {
            self.leave(shard, queue, machine, act);
        }
    }

    /// Whether to postpone a check for deserted queues, because a node in `running` may have a consumer that this
    /// leader does not know of.
    pub(super) fn puts_off_look(&mut self, running: &BTreeSet<NodeId>) -> bool {
        let misses_one = running.iter().any(|node| self.unheard.contains_key(node) || self.missed.has(*node));
        self.looks_put_off = if misses_one { self.looks_put_off.saturating_add(1) } else { 0 };
        misses_one && self.looks_put_off <= LOOKS_PUT_OFF
    }

    /// Restarts the grace period of missing nodes: this leader may itself have been partitioned at the last check.
    pub(super) fn forget_looks(&mut self) {
        self.deserted.clear();
        self.rules.forget_unused();
        self.unheard.values_mut().for_each(|was_unheard| *was_unheard = false);
        self.missed.forget_looks();
        self.holders.forget_looks();
    }

    /// Whether a queue's deletion is undecided: the decision is pending, or waits for all nodes to resync.
    pub(super) fn is_undecided(&self, queue: QueueId, machine: &ShardMachine) -> bool {
        self.is_closing(queue) || (self.left.contains(&queue) && self.is_to_go(queue, machine))
    }

    /// Whether a queue is marked for auto-deletion and has no consumer at this leader.
    pub(super) fn is_to_go(&self, queue: QueueId, machine: &ShardMachine) -> bool {
        machine.is_passing(queue) && self.dispatchers.get(&queue).is_none_or(|dispatcher| dispatcher.consumers() == 0)
    }

    /// Returns a queue's dispatcher, for a consumer or a get of `node`.
    pub(super) fn dispatcher_for(&mut self, node: NodeId, queue: QueueId) -> &mut Dispatcher {
        self.nodes.insert(node);
        self.dispatchers.entry(queue).or_default()
    }

    /// Attaches a new or returning consumer. Returns false if another consumer has the queue exclusively. If the
    /// consumer is lost later, its queue gets the full grace period again.
    pub(super) fn attach(&mut self, queue: QueueId, consumer: Consumer, under_way: InFlight) -> bool {
        self.deserted.remove(&queue);
        self.dispatcher_for(consumer.key.node, queue).attach(consumer, under_way)
    }

    /// Updates the state by `effects`. Returns the queues that may now have something to deliver.
    pub(super) fn follow(&mut self, effects: &[Effect], machine: &ShardMachine, act: &Act) -> Vec<QueueId> {
        let mut touched: Vec<QueueId> = Vec::new();
        for effect in effects {
            let queue = match *effect {
                Effect::Enqueued { queue, .. } => queue,
                Effect::Configured { queue } => {
                    self.rules.configured(queue);
                    queue
                }
                Effect::Unlocked { queue, message } => {
                    self.let_go(queue, |dispatcher| dispatcher.unlocked(message));
                    queue
                }
                Effect::Removed { queue, first, count } => {
                    let messages = first..first + u64::from(count);
                    self.let_go(queue, |dispatcher| messages.for_each(|message| dispatcher.removed(message)));
                    queue
                }
                Effect::Returned { queue, holding, node } => {
                    if self.looks_short.is_some()
                        && let Some(dispatcher) = self.dispatchers.get_mut(&queue)
                    {
                        dispatcher.count_return(holding, node);
                    }
                    let let_go = self.let_go(queue, |dispatcher| dispatcher.returned(holding, node)).unwrap_or(false);
                    // Another consumer holds the message by now.
                    if !let_go {
                        continue;
                    }
                    queue
                }
                Effect::Purged { queue, upto } => {
                    #[cfg(feature = "simulation")]
                    if ferrymq_replication::simulation::Flaw::PurgeKeepsCredit.is_set() {
                        continue;
                    }
                    if let Some(stored) = machine.queue(queue) {
                        self.let_go(queue, |dispatcher| dispatcher.purged(stored, upto));
                    }
                    queue
                }
                Effect::Deleted { queue } => {
                    self.unread.remove(queue);
                    self.rules.deleted(queue);
                    act(Action::Count { what: crate::counters::Count::QueuesDeleted, messages: 1 });
                    for key in self.dispatchers.remove(&queue).iter().flat_map(Dispatcher::keys) {
                        act(Action::Cancel { to: key });
                    }
                    continue;
                }
                Effect::Kept { queue, term } => {
                    if term == self.term
                        && let Some(times) = self.closing.get_mut(&queue)
                    {
                        *times -= 1;
                        if *times == 0 {
                            self.closing.remove(&queue);
                        }
                    }
                    continue;
                }
            };
            if touched.last() != Some(&queue) {
                touched.push(queue);
            }
        }
        // Deleting a queue that was never created, or is gone already, produces no effect.
        self.closing.retain(|queue, _| !machine.is_gone(*queue));
        touched.sort_unstable();
        touched.dedup();
        touched
    }

    /// Runs `change`, which releases messages, on the queue's dispatcher if it has one. Records if that leaves spare
    /// capacity.
    fn let_go<T>(&mut self, queue: QueueId, change: impl FnOnce(&mut Dispatcher) -> T) -> Option<T> {
        let dispatcher = self.dispatchers.get_mut(&queue)?;
        let outcome = change(dispatcher);
        if dispatcher.has_spare_room() {
            self.roomy.insert(queue);
        }
        Some(outcome)
    }

    /// Frees the recorded spare capacity, unless it is in use again, and evicts a large unused entry.
    pub(super) fn shrink(&mut self) {
        self.bodies.shrink();
        for queue in std::mem::take(&mut self.roomy) {
            if let Some(dispatcher) = self.dispatchers.get_mut(&queue) {
                dispatcher.shrink();
            }
        }
    }

    /// Records whether a disk is short of space. Returns the queues in which a throttled consumer was woken.
    pub(super) fn pace(&mut self, is_short: bool) -> Vec<QueueId> {
        let before = self.looks_short;
        self.looks_short = is_short.then(|| before.map_or(0, |looks| (looks + 1) % LOOKS_OF_REST));
        if before.is_none() || self.looks_short.is_some_and(|looks| looks > 0) {
            return Vec::new();
        }
        self.dispatchers.iter_mut().filter_map(|(id, dispatcher)| dispatcher.wake().then_some(*id)).collect()
    }

    /// Starts a resync of `node`: the deliveries sent to it so far may have been lost.
    pub(super) fn doubt(&mut self, node: NodeId, epoch: u64) {
        self.doubts.insert(node, PendingResync::new(epoch, node, &mut self.dispatchers));
    }

    /// Whether all consumers of a queue are on nodes that must resync or are unreachable. They may have left without
    /// this leader knowing.
    pub(super) fn doubts_consumers_of(&self, queue: QueueId, is_away: impl Fn(NodeId) -> bool) -> bool {
        let is_doubted = |key: ConsumerKey| self.doubts.contains_key(&key.node) || is_away(key.node);
        self.dispatchers.get(&queue).is_some_and(|dispatcher| dispatcher.keys().all(is_doubted))
    }

    /// Delivers a queue's ready messages to consumers with credit, up to the first message that must be read from the
    /// log.
    pub(super) fn dispatch(&mut self, shard: u32, id: QueueId, machine: &ShardMachine, act: &Act) {
        self.unread.remove(id);
        if !self.awaited.is_empty() || self.is_paused {
            return;
        }
        let Some(queue) = machine.queue(id) else { return };
        let time = if queue.has_rules() { self.advance(id, machine) } else { None };
        let Some(dispatcher) = self.dispatchers.get_mut(&id) else { return };
        let mut out: Vec<Dispatched> = Vec::new();
        let mut unread = None;
        while let Some(Wanted { message, place }) =
            dispatcher.dispatch(queue, |place| self.bodies.message(machine, id, place), &mut out)
        {
            if !self.bodies.has(place.entry) {
                unread = Some((message, place.entry));
                break;
            }
            tracing::error!(
                shard,
                queue = id.get(),
                message,
                entry = place.entry,
                "a message is not in this broker's copy of its shard, and is passed over; it is handed out once another \
                 mirror leads that has it (ferrymq ctl drain this broker, and look at its disk)"
            );
            dispatcher.pass_over(message);
        }
        if queue.has_rules() {
            self.enforce(shard, (id, queue), time, act);
        }
        self.deliver(shard, id, out, act);
        if let Some((message, entry)) = unread {
            self.unread.insert(id, entry);
            self.read_for(shard, id, queue, message, act);
        }
    }

    fn deliver(&self, shard: u32, id: QueueId, out: Vec<Dispatched>, act: &Act) {
        let mut by_consumer: BTreeMap<ConsumerKey, UnsettledMessages> = BTreeMap::new();
        for Dispatched { to, holding, message } in out {
            by_consumer.entry(to).or_default().push((holding, message));
        }
        for (to, messages) in by_consumer {
            let numbers = || messages.iter().map(|(holding, _)| holding.message).collect::<Vec<_>>();
            tracing::trace!(shard, queue = id.get(), term = self.term, ?to, messages = ?numbers(), "delivers");
            act(Action::Deliver { shard, term: self.term, to, queue: id, messages });
        }
    }

    /// Starts to read the entries from `message` on, unless a read is in progress.
    fn read_for(&mut self, shard: u32, id: QueueId, queue: &Queue, message: u64, act: &Act) {
        if self.reading.is_some() {
            return;
        }
        self.reading = Some(id);
        let ahead = queue.entries_from(message).map(|(entry, _)| entry).take(READ_AHEAD_ENTRIES);
        let entries = ahead.filter(|entry| !self.bodies.has(*entry)).collect();
        act(Action::ReadEntries { shard, term: self.term, entries });
    }

    /// Handles a finished read. `entries` has the first requested entry, and as many of the others as fit the size
    /// limit.
    pub(super) fn read(&mut self, shard: u32, entries: Vec<(u64, Option<Bytes>)>, machine: &ShardMachine, act: &Act) {
        let Some(id) = self.reading else { return };
        for (entry, bytes) in entries {
            if machine.needs(entry) {
                // An entry that was not found is cached as empty.
                self.bodies.insert(entry, detached(bytes.unwrap_or_default()));
                // Dispatch at once, as the next entry may evict this one. No new read starts until all of these are
                // handled.
                self.dispatch(shard, id, machine, act);
                // An entry may have messages of thousands of queues, each of which would otherwise read it again.
                for other in self.unread.waiting_for(entry) {
                    self.dispatch(shard, other, machine, act);
                }
            }
        }
        self.reading = None;
        while self.reading.is_none() {
            let Some(next) = self.unread.next_after(id) else { return };
            self.dispatch(shard, next, machine, act);
        }
    }
}
