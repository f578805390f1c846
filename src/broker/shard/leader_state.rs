//! What a shard's leader knows and does not replicate: who gets which message now, and the messages on their way.
//!
//! A message is handed out only when its body is in memory, and is then sent at once, with the shard still locked: what was
//! handed out was sent, and in that order. Where it was sent later, it could go behind the message by which its node is
//! asked what it holds, and another consumer would get it as well.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use bytes::Bytes;
use ferrymq_queue::{
    Consumer, ConsumerKey, Dispatched, Dispatcher, Effect, InFlight, Queue, QueueId, ShardMachine, Wanted,
};
use ferrymq_replication::NodeId;

use super::{
    Handed,
    action::{Act, Action},
    doubt::Doubt,
    entry_cache::{EntryCache, detached},
    missed::{Holders, Missed},
    rules::{AgreedTime, Rules},
    unread::Unread,
};

/// Entries that are read ahead of a queue's consumers, at most.
const READ_AHEAD_ENTRIES: usize = 16;
/// Looks for deserted queues that are put off on end, at most. A hand-over takes two, but there may be no mirror to take the shard,
/// and clients wait for as long as it is open whether a queue goes.
pub(super) const LOOKS_PUT_OFF: u32 = 6;
/// Looks at the disks, a second apart, after which consumers that rest are tried again.
pub(super) const LOOKS_OF_REST: u32 = 30;

/// What a leader knows.
pub(super) struct LeaderState {
    pub(super) term: u64,
    pub(super) dispatchers: HashMap<QueueId, Dispatcher>,
    /// Nodes that have not told yet what their consumers hold; nothing is handed out before they have, or are given up.
    pub(super) awaited: BTreeSet<NodeId>,
    /// Those of them that have begun to, and how many times more they are waited for.
    pub(super) telling: BTreeMap<NodeId, u32>,
    /// Nodes that were out of reach or given up then, and have not told since: they may have consumers all the same. Whether that
    /// was so when it was looked last.
    pub(super) unheard: BTreeMap<NodeId, bool>,
    /// Consumers of nodes that are gone, and may only be cut off.
    pub(super) missed: Missed,
    /// Of which queues such nodes held messages.
    pub(super) holders: Holders,
    /// How many looks for deserted queues were put off for nodes that are known to run, since none of them was missed.
    looks_put_off: u32,
    /// Nobody is awaited any more: messages are handed out.
    pub(super) has_begun: bool,
    /// No majority has answered for a while, and another one may lead: nothing is handed out.
    pub(super) is_paused: bool,
    /// While a disk is short of space: how often that was seen since consumers that rest were tried last.
    looks_short: Option<u32>,
    /// Nodes whose consumers are attached, or hold something.
    pub(super) nodes: BTreeSet<NodeId>,
    pub(super) rules: Rules,
    pub(super) bodies: EntryCache,
    /// Nodes that were asked to tell anew what their consumers hold.
    pub(super) doubts: BTreeMap<NodeId, Doubt>,
    /// Queues whose next message is to be read first.
    unread: Unread,
    /// The queue for which entries are being read: one at a time, in turns.
    reading: Option<QueueId>,
    /// Queues that are renewed, or deleted on a condition, and how many times that is being decided.
    closing: HashMap<QueueId, u32>,
    /// Queues that are to go with their last consumer, and have had none since it was looked last.
    pub(super) deserted: BTreeSet<QueueId>,
    /// Queues that a consumer has left since it was looked whether it was their last.
    pub(super) left: BTreeSet<QueueId>,
    /// Queues that had room to spare when something of them was let go of, since the last [`Self::shrink`].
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

    /// Whether it is being decided if a queue is deleted.
    pub(super) fn is_closing(&self, queue: QueueId) -> bool {
        self.closing.contains_key(&queue)
    }

    /// Nobody begins to consume a queue until it was decided whether it is deleted, in this term.
    pub(super) fn close(&mut self, queue: QueueId) {
        *self.closing.entry(queue).or_default() += 1;
    }

    /// A queue that is to go with its last consumer has none.
    pub(super) fn desert(&mut self, shard: u32, queue: QueueId, act: &Act) {
        #[cfg(feature = "simulation")]
        if ferrymq_replication::simulation::Flaw::DeleteWithoutLooking.is_set() {
            return act(Action::DeleteUnused { shard, term: self.term, queue });
        }
        self.close(queue);
        act(Action::DeleteUnused { shard, term: self.term, queue });
    }

    /// Whether a node that has not told this leader who consumes there, or is out of reach, may yet turn out to consume a queue.
    pub(super) fn may_have_untold_consumer(&self, queue: QueueId) -> bool {
        !self.awaited.is_empty() || !self.unheard.is_empty() || self.missed.may_consume(queue)
    }

    /// Whether what seems to be ready in a queue may be held at such a node, also without a consumer.
    pub(super) fn may_have_untold_holder(&self, queue: QueueId) -> bool {
        self.may_have_untold_consumer(queue) || self.holders.may_hold(queue)
    }

    /// A consumer has left a queue, which goes if that was its last. That stays open until all nodes that may have another one
    /// have told who consumes there, or count as having nobody.
    pub(super) fn leave(&mut self, shard: u32, queue: QueueId, machine: &ShardMachine, act: &Act) {
        if self.may_have_untold_consumer(queue) {
            self.left.insert(queue);
        } else if self.is_to_go(queue, machine) {
            self.desert(shard, queue, act);
        }
    }

    /// Looks which of the queues that a consumer has left go with it by now.
    pub(super) fn desert_left(&mut self, shard: u32, machine: &ShardMachine, act: &Act) {
        for queue in std::mem::take(&mut self.left) {
            self.leave(shard, queue, machine, act);
        }
    }

    /// Whether a look for deserted queues is put off, as one of these nodes may have a consumer that this leader does not hear of.
    pub(super) fn puts_off_look(&mut self, running: &BTreeSet<NodeId>) -> bool {
        let misses_one = running.iter().any(|node| self.unheard.contains_key(node) || self.missed.has(*node));
        self.looks_put_off = if misses_one { self.looks_put_off.saturating_add(1) } else { 0 };
        misses_one && self.looks_put_off <= LOOKS_PUT_OFF
    }

    /// Nodes that are missed have all of their time again: it may have been this leader that was cut off when it looked last.
    pub(super) fn forget_looks(&mut self) {
        self.deserted.clear();
        self.rules.forget_unused();
        self.unheard.values_mut().for_each(|was_unheard| *was_unheard = false);
        self.missed.forget_looks();
        self.holders.forget_looks();
    }

    /// Whether it is open if a queue stays: that is being decided, or will be once all nodes have told.
    pub(super) fn is_undecided(&self, queue: QueueId, machine: &ShardMachine) -> bool {
        self.is_closing(queue) || (self.left.contains(&queue) && self.is_to_go(queue, machine))
    }

    /// Whether a queue is to go with its last consumer, and has none here.
    pub(super) fn is_to_go(&self, queue: QueueId, machine: &ShardMachine) -> bool {
        machine.is_passing(queue) && self.dispatchers.get(&queue).is_none_or(|dispatcher| dispatcher.consumers() == 0)
    }

    /// The hand-outs of a queue, for a consumer or a get of this node.
    pub(super) fn dispatcher_for(&mut self, node: NodeId, queue: QueueId) -> &mut Dispatcher {
        self.nodes.insert(node);
        self.dispatchers.entry(queue).or_default()
    }

    /// Attaches a consumer, also one that is back; gives false where another one has the queue for itself. Where it is lost, its
    /// queue has all of its time again.
    pub(super) fn attach(&mut self, queue: QueueId, consumer: Consumer, under_way: InFlight) -> bool {
        self.deserted.remove(&queue);
        self.dispatcher_for(consumer.key.node, queue).attach(consumer, under_way)
    }

    /// Follows what happened; gives the queues in which something may be handed out by it.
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
                    // Somebody else holds it by now.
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
        // One that was never made, or was gone already, goes without an effect.
        self.closing.retain(|queue, _| !machine.is_gone(*queue));
        touched.sort_unstable();
        touched.dedup();
        touched
    }

    /// Has the hand-outs of a queue, where it has any, let go of messages. Notes where that leaves room to spare.
    fn let_go<T>(&mut self, queue: QueueId, change: impl FnOnce(&mut Dispatcher) -> T) -> Option<T> {
        let dispatcher = self.dispatchers.get_mut(&queue)?;
        let outcome = change(dispatcher);
        if dispatcher.has_spare_room() {
            self.roomy.insert(queue);
        }
        Some(outcome)
    }

    /// Lets go of the room that was noted, where it is not in use again, and of a large entry that nobody uses.
    pub(super) fn shrink(&mut self) {
        self.bodies.shrink();
        for queue in std::mem::take(&mut self.roomy) {
            if let Some(dispatcher) = self.dispatchers.get_mut(&queue) {
                dispatcher.shrink();
            }
        }
    }

    /// Notes whether a disk is short of space; gives the queues of which a consumer has rested until now.
    pub(super) fn pace(&mut self, is_short: bool) -> Vec<QueueId> {
        let before = self.looks_short;
        self.looks_short = is_short.then(|| before.map_or(0, |looks| (looks + 1) % LOOKS_OF_REST));
        if before.is_none() || self.looks_short.is_some_and(|looks| looks > 0) {
            return Vec::new();
        }
        self.dispatchers.iter_mut().filter_map(|(id, dispatcher)| dispatcher.wake().then_some(*id)).collect()
    }

    /// A node is to tell anew what its consumers hold: what was sent to it until now may not have come.
    pub(super) fn doubt(&mut self, node: NodeId, epoch: u64) {
        self.doubts.insert(node, Doubt::new(epoch, node, &mut self.dispatchers));
    }

    /// Whether all consumers of a queue are of nodes that are to tell anew, or are away: that they have left may not have
    /// come here.
    pub(super) fn doubts_consumers_of(&self, queue: QueueId, is_away: impl Fn(NodeId) -> bool) -> bool {
        let is_doubted = |key: ConsumerKey| self.doubts.contains_key(&key.node) || is_away(key.node);
        self.dispatchers.get(&queue).is_some_and(|dispatcher| dispatcher.keys().all(is_doubted))
    }

    /// Hands out what is ready in a queue to whoever has room for it, up to the first message that must be read.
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
        let mut by_consumer: BTreeMap<ConsumerKey, Handed> = BTreeMap::new();
        for Dispatched { to, holding, message } in out {
            by_consumer.entry(to).or_default().push((holding, message));
        }
        for (to, messages) in by_consumer {
            let numbers = || messages.iter().map(|(holding, _)| holding.message).collect::<Vec<_>>();
            tracing::trace!(shard, queue = id.get(), term = self.term, ?to, messages = ?numbers(), "delivers");
            act(Action::Deliver { shard, term: self.term, to, queue: id, messages });
        }
    }

    /// Has entries read from a message on, where none are being read.
    fn read_for(&mut self, shard: u32, id: QueueId, queue: &Queue, message: u64, act: &Act) {
        if self.reading.is_some() {
            return;
        }
        self.reading = Some(id);
        let ahead = queue.entries_from(message).map(|(entry, _)| entry).take(READ_AHEAD_ENTRIES);
        let entries = ahead.filter(|entry| !self.bodies.has(*entry)).collect();
        act(Action::ReadEntries { shard, term: self.term, entries });
    }

    /// These entries were read: the first of those that were asked for, and as many of the others as are small enough.
    pub(super) fn read(&mut self, shard: u32, entries: Vec<(u64, Option<Bytes>)>, machine: &ShardMachine, act: &Act) {
        let Some(id) = self.reading else { return };
        for (entry, bytes) in entries {
            if machine.needs(entry) {
                // In one that is nowhere there is nothing.
                self.bodies.insert(entry, detached(bytes.unwrap_or_default()));
                // At once: the next one may take its place in memory. Nothing else is read before all of these are.
                self.dispatch(shard, id, machine, act);
                // An entry may have messages of thousands of queues: each would have it read again.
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
