//! The queues of one shard: every replica applies the same commands in the same order, and ends in the same state.

mod effects;
mod forwarding;
mod operations;
mod settling;
mod storing;
mod transactions;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque, btree_map::Entry},
    mem,
    sync::Arc,
};

use bytes::Bytes;
use ferrymq_pages::PageStore;
use ferrymq_wire::{Fields, Malformed, Reader};

pub use self::effects::{Effect, Effects};
use self::{operations::Applying, settling::each};
use crate::{
    CommandResult, DeleteIf, Numbers, OpenedEntry, Outcome, Queue, QueueId, Unsettled,
    command::{Command, decode_request},
    deduplication::{Deduplication, Turn},
    entries::Entries,
    gone::{Gone, restore_queues},
    open_pages::OpenPages,
    opened::{self, Commands},
    operation::Reason,
    outbound::{Outbound, flow::Guards},
    outcome::encode_outcomes,
    results::Results,
    runs::Location,
    saved::{self, SavedShard},
    transactions::Transactions,
    values::{ensure, restore_list},
};

/// How many messages of deleted queues are released per applied entry, at least. The shard is locked for as long as
/// that takes.
const CLEARED_AT_A_TIME: u64 = 50_000;
/// The overhead of a message in an entry.
const MESSAGE_BYTES: u64 = 13;
/// The overhead of an entry in the log: the headers of the record, the entry and one request.
const ENTRY_BYTES: u64 = 84;

/// Where and when an entry was committed; the same on every replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EntryMetadata {
    /// The entry's index in its shard's log.
    pub entry: u64,
    /// The term of the leader that appended it.
    pub term: u64,
    /// Milliseconds since 1970, by the clock of the leader that appended it.
    pub time: u64,
}

/// The replicated state of a shard. Messages themselves stay in the log's entries; the state says which of them are live.
#[derive(Debug, Default)]
pub struct ShardMachine {
    deduplication: Deduplication,
    queues: BTreeMap<QueueId, Queue>,
    entries: Entries,
    gone: Gone,
    /// Auto-delete queues that have had a consumer.
    passing: BTreeSet<QueueId>,
    /// Deleted queues for which the request being applied had messages.
    missed: BTreeSet<QueueId>,
    /// Deleted queues whose messages are released incrementally. Not saved: a replica that starts from a snapshot
    /// references none of these messages.
    clearing: VecDeque<(QueueId, Queue)>,
    /// The store for the pages of long queues.
    pages: Option<Arc<dyn PageStore>>,
    open_pages: OpenPages,
    is_outgrown: bool,
    /// The latest entry timestamp since the last rewind. It is 0 until the state uses a level 9 feature, as earlier
    /// formats do not save it.
    clock: u64,
    results: Results,
    outbound: Outbound,
    guards: Guards,
    transactions: Transactions,
}

impl ShardMachine {
    /// Creates an empty shard. Idle parts of long queues are paged out to `pages`.
    #[must_use]
    pub fn new(pages: Option<Arc<dyn PageStore>>) -> Self {
        Self { outbound: Outbound::new(pages.clone()), pages, ..Self::default() }
    }

    /// Returns the store for the pages of long queues.
    #[must_use]
    pub fn pages(&self) -> Option<Arc<dyn PageStore>> {
        self.pages.clone()
    }

    /// Applies an entry, and returns the reply that [`decode_outcomes`](crate::decode_outcomes) reads. Input is ignored
    /// from the point where it cannot be decoded, in the same way on every replica.
    pub fn apply(&mut self, at: EntryMetadata, entry: Bytes, effects: &mut Effects) -> Bytes {
        if self.clock > 0 {
            self.advance_clock(at);
        }
        let mut from = Reader::new(entry);
        let mut outcomes = Vec::new();
        let mut left_out = Vec::new();
        while !from.is_empty() {
            let Ok(request) = decode_request(&mut from) else { break };
            let turn = self.deduplication.turn(request.node, request.session, request.sequence);
            if turn != Turn::Take {
                left_out.push(u32::try_from(outcomes.len()).unwrap_or(u32::MAX));
            }
            outcomes.push(match turn {
                Turn::Wanted(expected) => Outcome::OutOfOrder { expected },
                Turn::Earlier(than) => Outcome::Earlier { than },
                Turn::Taken => {
                    for command in Commands(Reader::new(request.commands.clone())) {
                        command.published_to().for_each(|queue| self.miss_if_gone(queue));
                    }
                    self.outcome(self.results.of(&request))
                }
                Turn::Take => {
                    let mut applying = Applying::new(at, effects);
                    for command in Commands(Reader::new(request.commands.clone())) {
                        self.run(command, &mut applying);
                        applying.command += 1;
                    }
                    let results = applying.into_results(&request.commands);
                    self.results.record(&request, &results);
                    self.outcome(results)
                }
            });
        }
        if !self.clearing.is_empty() {
            self.clear(effects);
        }
        // One of this entry's commands may have freed the entry, while a later one needs it again.
        effects.freed.retain(|entry| *entry != at.entry || !self.entries.needs(at.entry));
        if !left_out.is_empty() && self.entries.needs(at.entry) {
            self.entries.leave_out(at.entry, left_out);
        }
        encode_outcomes(&outcomes)
    }

    /// Whether the log had a command that only a newer version knows. If so, this state has diverged from the shard's.
    #[must_use]
    pub fn is_outgrown(&self) -> bool {
        self.is_outgrown
    }

    fn miss_if_gone(&mut self, queue: QueueId) {
        if self.is_gone(queue) {
            self.missed.insert(queue);
        }
    }

    fn outcome(&mut self, results: Vec<CommandResult>) -> Outcome {
        if self.missed.is_empty() && results.is_empty() {
            return Outcome::Applied;
        }
        let missed = mem::take(&mut self.missed).into_iter().collect();
        if results.is_empty() { Outcome::Missed { queues: missed } } else { Outcome::Answered { missed, results } }
    }

    /// Whether a queue was deleted. Deletion is permanent.
    #[must_use]
    pub fn is_gone(&self, queue: QueueId) -> bool {
        !self.queues.contains_key(&queue) && self.gone.has(queue)
    }

    /// Returns how many deleted queues are remembered individually. [`all_made`](crate::CommandWriter::all_made)
    /// reduces that number.
    #[must_use]
    pub fn remembers_gone(&self) -> usize {
        self.gone.singly()
    }

    /// Whether `queue` is an auto-delete queue that has had a consumer.
    #[must_use]
    pub fn is_passing(&self, queue: QueueId) -> bool {
        self.passing.contains(&queue)
    }

    /// Returns the auto-delete queues that have had a consumer.
    pub fn all_passing(&self) -> impl Iterator<Item = QueueId> {
        self.passing.iter().copied()
    }

    /// A queue.
    #[must_use]
    pub fn queue(&self, id: QueueId) -> Option<&Queue> {
        self.queues.get(&id)
    }

    /// All queues, by number.
    pub fn queues(&self) -> impl Iterator<Item = (QueueId, &Queue)> {
        self.queues.iter().map(|(id, queue)| (*id, queue))
    }

    /// The queues from `first` on, by number.
    pub fn queues_from(&self, first: QueueId) -> impl Iterator<Item = (QueueId, &Queue)> {
        self.queues.range(first..).map(|(id, queue)| (*id, queue))
    }

    /// Whether an applied entry still holds live messages.
    #[must_use]
    pub fn needs(&self, entry: u64) -> bool {
        self.entries.needs(entry)
    }

    /// Estimates the size of the log in bytes after compaction to only the live messages. A body that several queues
    /// share counts once for each.
    #[must_use]
    pub fn needed_bytes(&self) -> u64 {
        let messages = self.queues.values().map(|queue| queue.bytes() + queue.len() * MESSAGE_BYTES);
        let outbound =
            self.outbound.origins.values().map(|origin| origin.pinned.bytes + origin.pinned.messages * MESSAGE_BYTES);
        let prepared = self.transactions.prepared.values().map(|prepared| u64::from(prepared.bytes));
        messages.chain(outbound).chain(prepared).sum::<u64>() + self.entries.needed() * ENTRY_BYTES
    }

    /// Opens an applied entry. `bytes` is the original entry or the output of [`ShardMachine::compact`]. The result is
    /// empty if the entry is no longer needed.
    #[must_use]
    pub fn open(&self, entry: u64, bytes: Bytes) -> OpenedEntry {
        self.left_out(entry).map(|left_out| OpenedEntry::new(bytes, left_out)).unwrap_or_default()
    }

    /// Returns the positions of the entry's requests that were not applied, for [`OpenedEntry::new`]. Returns `None` if
    /// the entry is no longer needed, as they are forgotten then.
    #[must_use]
    pub fn left_out(&self, entry: u64) -> Option<&[u32]> {
        self.needs(entry).then(|| self.entries.left_out(entry))
    }

    /// Returns a copy of an applied entry with only its live messages. The copy can replace the original.
    ///
    /// # Errors
    ///
    /// [`Malformed`] if `bytes` is not an entry.
    pub fn compact(&self, entry: u64, bytes: Bytes) -> Result<Bytes, Malformed> {
        // Outbound messages are not indexed by location, so the entry's other messages from the same queue are kept
        // too.
        let is_pinned = self.outbound.pins(entry);
        let wanted = |queue, ordinal| {
            (is_pinned && self.outbound.origins.contains_key(&queue))
                || self.queues.get(&queue).is_some_and(|queue| queue.has(Location { entry, ordinal }))
        };
        opened::compact(bytes, self.entries.left_out(entry), wanted, |id| self.transactions.prepared.contains_key(&id))
    }

    /// Returns the time used for this shard's deadlines, given the wall clock `wall`. It is never before the timestamp
    /// of an entry applied since the shard first had rules, or was last [rewound](crate::CommandWriter::rewind). Both
    /// are milliseconds since 1970.
    #[must_use]
    pub fn now(&self, wall: u64) -> u64 {
        self.clock.max(wall)
    }

    /// Returns the latest time at which a message expires or a delayed one is due. It goes through all messages of queues with rules.
    #[must_use]
    pub fn last_deadline(&self) -> Option<u64> {
        let delayed = self.outbound.origins.values().filter_map(|origin| origin.delayed.last_due());
        self.queues.values().filter_map(Queue::last_expiry).chain(delayed).max()
    }

    fn advance_clock(&mut self, at: EntryMetadata) {
        self.clock = self.now(at.time).max(1);
    }

    fn run(&mut self, command: Command, applying: &mut Applying<'_>) {
        let (at, effects) = (applying.at, &mut *applying.effects);
        match command {
            Command::Enqueue { queue, message } => self.enqueue(queue, &message, applying),
            Command::Put(publish) => self.put(&publish, applying),
            Command::Operation { operation, publishes } => self.operate(*operation, publishes, applying),
            Command::Accept { queue, messages } => self.remove(queue, &messages, Reason::Done, effects),
            Command::Discard { queue, messages } => self.remove(queue, &messages, Reason::Rejected, effects),
            Command::Requeue { term: Some(term), .. } if term != at.term => {}
            Command::Requeue { queue, node, returns, messages, .. } => {
                self.settle(queue, effects, |settling, stored| {
                    each(&messages, stored, |stored, message| {
                        settling.requeue(stored, Unsettled { message, returns }, node)
                    });
                })
            }
            Command::Create { queue } => {
                self.made(queue);
            }
            Command::Delete { queue, only } if self.may_delete(at, queue, only) => self.delete(queue, effects),
            Command::Delete { queue, only } => {
                effects.happened.extend(only.term.map(|term| Effect::Kept { queue, term }));
            }
            Command::Passing { queue, term } => {
                if term.is_none_or(|term| term == at.term) && self.queues.contains_key(&queue) {
                    self.passing.insert(queue);
                }
            }
            Command::Renew { queue, term } => {
                if term == at.term {
                    self.passing.remove(&queue);
                }
                effects.happened.push(Effect::Kept { queue, term });
            }
            Command::AllMade { upto } => self.gone.all_made(upto),
            Command::Purge { queue, upto, except } => self.purge(queue, upto, &except, effects),
            Command::Trim { queue, upto } => self.trim(queue, upto, effects),
            Command::Skip { queue, upto } => {
                if let Some(log) = self.made(queue) {
                    log.skip(upto);
                }
            }
            Command::Unknown => self.is_outgrown = true,
        }
    }

    /// Returns a queue, creating it if necessary, or `None` if it was deleted.
    fn made(&mut self, queue: QueueId) -> Option<&mut Queue> {
        match self.queues.entry(queue) {
            Entry::Occupied(there) => Some(there.into_mut()),
            Entry::Vacant(_) if self.gone.has(queue) => None,
            Entry::Vacant(new) => Some(new.insert(Queue::new(self.pages.clone()))),
        }
    }

    fn may_delete(&self, at: EntryMetadata, queue: QueueId, only: DeleteIf) -> bool {
        only.term.is_none_or(|term| term == at.term) && (!only.empty || self.remaining_in(queue) == 0)
    }

    fn purge(&mut self, queue: QueueId, upto: u64, except: &Numbers, effects: &mut Effects) {
        let Some(stored) = self.queues.get_mut(&queue) else { return };
        let mut except = except.ranges().to_vec();
        except.sort_unstable();
        let mut except = except.into_iter().peekable();
        // The exclusive end of the `except` ranges that have started so far.
        let mut spared = 0;
        let mut at = 0;
        while let Some(message) = stored.next(at).filter(|message| *message <= upto) {
            at = message + 1;
            while let Some((first, count)) = except.next_if(|(first, _)| *first <= message) {
                spared = spared.max(first.saturating_add(u64::from(count)));
            }
            if message >= spared
                && !stored.is_locked(message)
                && let Some(entry) = stored.remove(message)
            {
                self.entries.release(entry, 1, &mut effects.freed);
            }
        }
        self.open_pages.changed(queue, &mut self.queues);
        effects.happened.push(Effect::Purged { queue, upto });
    }

    fn trim(&mut self, queue: QueueId, upto: u64, effects: &mut Effects) {
        let Self { queues, entries, .. } = self;
        let Some(stored) = queues.get_mut(&queue) else { return };
        stored.trim(upto, |entry, messages| entries.release(entry, messages, &mut effects.freed));
        self.open_pages.changed(queue, &mut self.queues);
        effects.happened.push(Effect::Purged { queue, upto });
    }

    fn delete(&mut self, queue: QueueId, effects: &mut Effects) {
        self.gone.add(queue);
        self.passing.remove(&queue);
        self.guards.remove(&queue);
        effects.has_outbound |= self.outbound.origins.contains_key(&queue);
        self.outbound.queue_deleted(queue);
        let Some(mut removed) = self.queues.remove(&queue) else { return };
        removed.drop_rules();
        // The queue may wait a long time to be cleared, and its open pages are no longer counted.
        removed.close_pages();
        self.clearing.push_back((queue, removed));
        effects.happened.push(Effect::Deleted { queue });
    }

    /// Returns a deleted queue whose messages are not all released yet. Each applied entry releases more of them.
    #[must_use]
    pub fn clearing(&self) -> Option<QueueId> {
        self.clearing.front().map(|(queue, _)| *queue)
    }

    fn clear(&mut self, effects: &mut Effects) {
        let Self { clearing, entries, .. } = self;
        let mut left = CLEARED_AT_A_TIME;
        while left > 0
            && let Some((_, queue)) = clearing.front_mut()
        {
            let before = queue.len();
            queue.trim(queue.first().saturating_add(left - 1), |entry, messages| {
                entries.release(entry, messages, &mut effects.freed)
            });
            left = left.saturating_sub(before - queue.len());
            if queue.is_empty() {
                clearing.pop_front();
            } else if queue.len() == before {
                // The remaining messages are in or after a lost page. The process exits after losing a page, and waits
                // for this call to return.
                return;
            }
        }
    }

    /// Returns a snapshot of the whole state. Live messages stay in their entries.
    #[must_use]
    pub fn save(&self) -> SavedShard {
        let left_out = self.entries.all_left_out().map(|(entry, requests)| (entry, requests.into()));
        SavedShard {
            deduplication: self.deduplication.clone(),
            queues: self.queues.iter().map(|(id, queue)| (*id, queue.clone())).collect(),
            left_out: left_out.collect(),
            is_clearing: !self.clearing.is_empty(),
            gone: self.gone.clone(),
            passing: self.passing.clone(),
            clock: self.clock,
            results: self.results.clone(),
            outbound: self.outbound.clone(),
            guards: self.guards.clone(),
            transactions: self.transactions.clone(),
        }
    }

    /// Restores the state that [`SavedShard::write`] wrote in this or an earlier version. Its pages are stored in
    /// `pages`.
    ///
    /// # Errors
    ///
    /// [`Malformed`] if the input is not a saved state.
    pub fn restore(from: &mut impl Fields, pages: Option<Arc<dyn PageStore>>) -> Result<Self, Malformed> {
        let format = from.u8("format")?;
        if !(saved::FORMAT_OF_WHOLE_RUNS..=saved::FORMAT_WITH_RULES).contains(&format) {
            return Err(Malformed::Unknown { field: "format", value: format.into() });
        }
        let mut machine = Self { deduplication: Deduplication::restore(from)?, ..Self::new(pages) };
        for _ in 0..from.u64("queues")? {
            let id = from.u64("queue")?;
            let id = QueueId::new(id).ok_or(Malformed::Unknown { field: "queue", value: id })?;
            let queue = Queue::restore(from, format, machine.pages.clone())?;
            queue.entries().for_each(|(entry, messages)| machine.entries.hold(entry, messages));
            if machine.queues.insert(id, queue).is_some() {
                return Err(Malformed::Unknown { field: "second queue", value: id.get() });
            }
        }
        let mut left_out = Vec::new();
        for _ in 0..from.u64("entries")? {
            let entry = from.u64("entry")?;
            let count = from.u32("requests")?;
            let requests = (0..count).map(|_| from.u32("request")).collect::<Result<Vec<u32>, Malformed>>()?;
            left_out.push((entry, requests));
        }
        if format >= saved::FORMAT_WITH_GONE {
            machine.gone = Gone::restore(from)?;
            machine.passing = restore_queues(from)?;
        }
        if format == saved::FORMAT_WITH_RULES {
            machine.restore_rules(from)?;
        }
        for (entry, requests) in left_out {
            // An earlier version also wrote these for a queue that was being cleared. They are not needed here.
            if machine.entries.needs(entry) {
                machine.entries.leave_out(entry, requests);
            }
        }
        Ok(machine)
    }

    fn restore_rules(&mut self, from: &mut impl Fields) -> Result<(), Malformed> {
        self.clock = from.u64("clock")?;
        ensure(self.clock > 0, "clock", 0)?;
        for queue in self.queues.values_mut() {
            if from.u8("has rules")? > 0 {
                queue.restore_rules(from, self.pages.clone())?;
            }
        }
        self.results = Results::restore(from)?;
        self.outbound.restore(from, &mut self.entries)?;
        self.guards = restore_list(from, "guards")?;
        self.transactions = Transactions::restore(from)?;
        self.transactions.prepared.values().for_each(|prepared| self.entries.hold(prepared.entry, 1));
        Ok(())
    }
}

#[cfg(test)]
mod tests;
