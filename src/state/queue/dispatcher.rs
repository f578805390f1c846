//! Picks a consumer for each message, and tracks a queue's consumers and unsettled messages. Only the leader has this
//! state, and it is never replicated: after a leader change, the nodes report what their consumers hold.
//!
//! A message counts as delivered once it is sent, whether it is still in flight or has reached the consumer. Every
//! delivery ends in `Dispatcher::let_go`, whether it is settled, requeued or purged.

mod consumers;
mod cursor;
mod returned;
mod rules;
mod selection;
mod single_active;

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use bytes::Bytes;

use self::{consumers::Attached, returned::Returned, selection::Selection};
pub use self::{consumers::Consumer, selection::Enforcement};
use crate::{ConsumerKey, Location, Queue, Unsettled, unsettled::UnsettledMessages};

/// The placeholder that holds messages which must not be delivered.
const NOBODY: ConsumerKey = ConsumerKey { node: 0, consumer: 0 };

/// A message that goes to a consumer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Dispatched {
    /// The consumer.
    pub to: ConsumerKey,
    /// The delivery.
    pub holding: Unsettled,
    /// The message, encoded.
    pub message: Bytes,
}

/// The next message to deliver, when it is not in memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Wanted {
    /// Its number.
    pub message: u64,
    /// Its location.
    pub place: Location,
}

/// What a leader has counted for a queue in its term.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DeliveryCounts {
    /// Deliveries and gets.
    pub delivered: u64,
    /// Those of them whose message was requeued before.
    pub redelivered: u64,
    /// Deliveries whose message has left the queue.
    pub settled: u64,
}

impl DeliveryCounts {
    fn count(&mut self, delivery: Unsettled) {
        self.delivered += 1;
        self.redelivered += u64::from(delivery.returns > 0);
    }
}

/// Dispatches the messages of one queue to its consumers.
#[derive(Debug, Default)]
pub struct Dispatcher {
    /// Messages before this one are unsettled, requeued, removed or being removed.
    cursor: u64,
    /// Messages before the cursor that are ready again.
    returned: Returned,
    holdings: UnsettledMessages,
    consumers: BTreeMap<ConsumerKey, Attached>,
    /// Consumers that have room: highest priority first, then least recently served first.
    with_room: BTreeMap<(Reverse<i32>, u64), ConsumerKey>,
    /// Consumers that get no deliveries for now, because they or their predecessors requeued everything.
    resting: BTreeSet<ConsumerKey>,
    /// Whether a message has left the queue since the last dispatch.
    has_moved: bool,
    /// How many consumers attached after a counted requeue, since a message last left the queue.
    tries: u32,
    /// Whether a requeue was counted since the last of those attached, and since consumers were last woken.
    has_come_back: bool,
    /// The last turn that was given to a consumer.
    turn: u64,
    /// Takes the place of the cursor once the queue has rules.
    selection: Option<Box<Selection>>,
    /// Milliseconds since 1970.
    now: u64,
    /// The single active consumer, even if it has left and no other has taken over yet; and the deadline for the
    /// takeover.
    active: Option<ConsumerKey>,
    takeover: Option<u64>,
    counts: DeliveryCounts,
}

impl Dispatcher {
    /// Records a consumer's claim that it holds a message or, with `given_back`, that it has requeued it and does not
    /// know whether that took effect. A message that another consumer holds is not affected.
    pub fn claim(&mut self, queue: &Queue, key: ConsumerKey, holding: Unsettled, given_back: bool) {
        // The requeue count is saturated, so it cannot show whether the message was requeued or redelivered. If it was,
        // nothing would ever end this hold; if not, it is at worst delivered once too often.
        if given_back && holding.returns == u32::MAX {
            return;
        }
        self.holdings.confirm(holding, key);
        let is_back = given_back && queue.returns(holding.message) != holding.returns;
        if queue.contains(holding.message)
            && !is_back
            && !self.holdings.has(holding.message)
            && !self.is_hidden(holding.message)
        {
            self.hold_in(queue, holding, key);
        }
    }

    /// Delivers ready messages in order to consumers that have room. Stops at a message that is not in memory, and
    /// returns it.
    pub fn dispatch(
        &mut self,
        queue: &Queue,
        mut at_hand: impl FnMut(Location) -> Option<Bytes>,
        out: &mut Vec<Dispatched>,
    ) -> Option<Wanted> {
        // Otherwise a message that no consumer can process would make one consumer after another rest, including those
        // that work.
        if std::mem::take(&mut self.has_moved) {
            self.wake();
        }
        self.follow_rules(queue);
        self.set_awaits_body(false);
        if queue.rules().is_some_and(|rules| rules.attributes.single_active_consumer == Some(true)) {
            self.elect()?;
        } else {
            (self.active, self.takeover) = (None, None);
        }
        while let Some(to) = self.next_consumer() {
            let (number, place) = self.next_ready(queue, true)?;
            let holding = queue.holding(number)?;
            let Some(message) = at_hand(place) else {
                self.set_awaits_body(true);
                return Some(Wanted { message: number, place });
            };
            let message = queue.for_delivery(number, message);
            self.turn += 1;
            let turn = self.turn;
            self.change(to, |found| {
                found.under_way.put(message.len() as u64);
                found.turn = turn;
            });
            self.hold_in(queue, holding, to);
            self.counts.count(holding);
            out.push(Dispatched { to, holding, message });
        }
        None
    }

    /// Skips a message that cannot be found, so that later ones are delivered. It counts as unsettled until this leader
    /// steps down.
    pub fn pass_over(&mut self, message: u64) {
        self.hold(Unsettled { message, returns: 0 }, NOBODY);
    }

    /// Returns up to `most` messages that no consumer has claimed, but that an earlier leader must have delivered,
    /// because a later message is unsettled or removed. Node 0 holds them until they are requeued on its behalf, which
    /// marks them as redelivered.
    pub fn orphans(&mut self, queue: &Queue, most: usize) -> Vec<Unsettled> {
        let mut delivered: BTreeSet<u64> = queue.locked().take(most).collect();
        if let Some(rules) = queue.rules().filter(|rules| rules.summary.is_reordered) {
            delivered.extend(self.passed_in_lanes(queue, rules, most));
        } else {
            let passed = self.holdings.messages().fold(queue.passed(), u64::max);
            let below = std::iter::successors(queue.next(0), |message| queue.next(message + 1)).take(most);
            delivered.extend(below.take_while(|message| *message < passed));
        }
        let orphans = delivered.into_iter().take(most).filter(|message| {
            // A message that was requeued before is already marked as redelivered.
            !self.holdings.has(*message) && !self.is_hidden(*message) && queue.returns(*message) == 0
        });
        let orphans: Vec<Unsettled> = orphans.map(|message| Unsettled { message, returns: 0 }).collect();
        orphans.iter().for_each(|holding| self.hold_in(queue, *holding, NOBODY));
        orphans
    }

    /// Takes one message for a get.
    pub fn take(&mut self, queue: &Queue, key: ConsumerKey) -> Option<Unsettled> {
        self.follow_rules(queue);
        let (message, _) = self.next_ready(queue, false)?;
        let holding = queue.holding(message)?;
        self.hold_in(queue, holding, key);
        self.counts.count(holding);
        Some(holding)
    }

    /// Returns the counts of its deliveries.
    #[must_use]
    pub fn counts(&self) -> DeliveryCounts {
        self.counts
    }

    /// Returns the message that this get has already taken, for when it is retried.
    #[must_use]
    pub fn taken(&self, key: ConsumerKey) -> Option<Unsettled> {
        self.holdings.first(key)
    }

    /// Returns the deliveries that consumers on `node` hold.
    pub fn held_on(&self, node: u64) -> impl Iterator<Item = (Unsettled, ConsumerKey)> {
        self.holdings.on(node)
    }

    /// Marks the deliveries to consumers on `node` as in doubt until they are claimed, as they may not have arrived.
    pub fn doubt(&mut self, node: u64) {
        self.holdings.doubt(node);
    }

    /// Returns the deliveries to consumers on `node` that are still in doubt.
    pub fn doubted_on(&self, node: u64) -> impl Iterator<Item = (Unsettled, ConsumerKey)> {
        self.holdings.doubted(node)
    }

    /// Examines at most `most` messages between `from` and `last`, and reserves the ready ones for a purge, so they are
    /// no longer delivered. Returns them in order, and the number to resume from. Every message before that was purged,
    /// or was unsettled and stays.
    pub fn purge(&mut self, queue: &Queue, from: u64, last: u64, most: usize) -> (Vec<u64>, u64) {
        let there = std::iter::successors(queue.next(from), |message| queue.next(message + 1));
        let mut there: Vec<u64> = there.take_while(|message| *message <= last).take(most).collect();
        let end = there.last().copied().filter(|_| there.len() == most).unwrap_or(last);
        let next = end.saturating_add(1);
        self.follow_rules(queue);
        if let Some((selection, view)) = self.selection(queue) {
            there.retain(|message| view.is_ready(*message, &selection.hidden));
            there.iter().for_each(|message| selection.hide(view.rules, *message));
            return (there, next);
        }
        // Messages that were unsettled when an earlier leader began this purge may be ready by now, and the cursor
        // skips them.
        let spared = std::iter::successors(queue.next(self.cursor), |message| queue.next(message + 1));
        let ready = spared.take_while(|message| *message < from).filter(|message| !self.holdings.has(*message));
        ready.for_each(|message| self.returned.insert(message));
        self.cursor = self.cursor.max(next);
        there.retain(|message| !self.holdings.has(*message));
        there.iter().for_each(|message| self.returned.remove(*message));
        (there, next)
    }

    /// Records that a message has left the queue.
    pub fn removed(&mut self, message: u64) {
        self.has_moved = true;
        self.tries = 0;
        self.let_go(message, true);
        self.returned.remove(message);
    }

    /// Records that messages up to `upto` have left the queue. Any that is unsettled now was not when an earlier leader
    /// proposed the purge.
    pub fn purged(&mut self, queue: &Queue, upto: u64) {
        let held = self.holdings.messages().filter(|message| *message <= upto);
        let hidden = self.selection.iter().flat_map(|selection| selection.hidden.upto(upto));
        let gone: Vec<u64> =
            held.chain(hidden).chain(self.returned.upto(upto)).filter(|message| !queue.contains(*message)).collect();
        gone.into_iter().for_each(|message| self.removed(message));
    }

    /// Records that a consumer on `node` requeued a message. It becomes ready again, unless it was redelivered since.
    /// Returns whether it is ready.
    pub fn returned(&mut self, holding: Unsettled, node: u64) -> bool {
        let message = holding.message;
        if self.who_returns(holding, node).is_none() {
            return false;
        }
        self.let_go(message, false);
        if message < self.cursor {
            self.returned.insert(message);
        }
        true
    }

    /// Records that a message's holder is gone. The leader must requeue it, and it stays unsettled until then. Returns
    /// false if it is already being requeued, or if `holding` is not its current delivery.
    pub fn holder_gone(&mut self, holding: Unsettled) -> bool {
        self.holdings.lose(holding)
    }

    /// Detaches the consumers of a node that is gone. Returns at most `most` of their messages to requeue. These stay
    /// unsettled until then, and the next call returns others.
    pub fn node_gone(&mut self, node: u64, most: usize) -> Vec<Unsettled> {
        let all = [0, u64::MAX].map(|consumer| ConsumerKey { node, consumer });
        let attached: Vec<ConsumerKey> = self.consumers.range(all[0]..=all[1]).map(|(key, _)| *key).collect();
        for key in attached {
            self.detach(key);
        }
        let mut held: Vec<Unsettled> = self.held_on(node).map(|(holding, _)| holding).take(most).collect();
        held.sort_unstable();
        held.retain(|holding| self.holder_gone(*holding));
        held
    }

    /// Messages that nobody holds, and that are neither locked nor about to be removed. Those that wait for the queue's delay count.
    #[must_use]
    pub fn ready(&self, queue: &Queue) -> u64 {
        let hidden = self.selection.as_ref().map_or(0, |selection| selection.hidden.len());
        let locked = queue.locked().filter(|message| !self.holdings.has(*message) && !self.is_hidden(*message)).count();
        queue.len().saturating_sub((self.holdings.len() + locked) as u64 + hidden)
    }

    /// Whether a message is in the queue, and is neither unsettled, locked nor about to be removed.
    #[must_use]
    pub fn is_ready(&self, queue: &Queue, message: u64) -> bool {
        let is_passed = self.selection.is_none() && message < self.cursor && !self.returned.contains(message);
        let is_taken = is_passed || self.holdings.has(message) || self.is_hidden(message) || queue.is_locked(message);
        !is_taken && queue.contains(message)
    }

    /// Whether far more memory is allocated than the unsettled messages need.
    #[must_use]
    pub fn has_spare_room(&self) -> bool {
        self.holdings.has_spare_room()
    }

    /// Frees the memory left over from earlier unsettled messages.
    pub fn shrink(&mut self) {
        self.holdings.shrink();
        if let Some(selection) = &mut self.selection {
            selection.shrink();
        }
    }

    /// Returns the next consumer to serve among those that have room.
    fn next_consumer(&self) -> Option<ConsumerKey> {
        match self.active {
            Some(active) => self.consumers.get(&active)?.has_room().then_some(active),
            None => self.with_room.first_key_value().map(|(_, key)| *key),
        }
    }

    /// Records that `key` holds a message, whose bytes no longer count towards the queue's length.
    fn hold_in(&mut self, queue: &Queue, holding: Unsettled, key: ConsumerKey) {
        self.hold(holding, key);
        if let Some((selection, view)) = self.selection(queue) {
            selection.weigh(view.rules, holding.message);
        }
    }

    /// Records that `key` holds a message that was ready.
    fn hold(&mut self, holding: Unsettled, key: ConsumerKey) {
        self.returned.remove(holding.message);
        if holding.message == self.cursor {
            self.cursor += 1;
        }
        self.holdings.put(holding, key);
        self.count_held(key, false);
    }

    /// Returns the holder of a message that `node` requeues, or `None` if it was redelivered since.
    fn who_returns(&self, holding: Unsettled, node: u64) -> Option<ConsumerKey> {
        let holder = self.holdings.holder(holding.message)?;
        // The reply to a get may reach a node after the node has claimed an earlier delivery of the same message.
        (holder.key.node == node && holder.returns <= holding.returns).then_some(holder.key)
    }

    /// Releases a message from its holder.
    fn let_go(&mut self, message: u64, is_settled: bool) {
        if let Some(selection) = &mut self.selection {
            selection.release(message);
        }
        if let Some(holder) = self.holdings.remove(message) {
            self.counts.settled += u64::from(is_settled);
            self.count_held(holder.key, is_settled);
        }
    }

    /// Returns the next message to deliver, and its location.
    fn next_ready(&mut self, queue: &Queue, for_consumer: bool) -> Option<(u64, Location)> {
        if let Some((selection, view)) = self.selection(queue) {
            let message = selection.next(view, for_consumer)?;
            return Some((message, queue.place(message)?));
        }
        while let Some(message) = self.returned.first() {
            if let Some(place) = queue.place(message) {
                return Some((message, place));
            }
            self.returned.remove(message);
        }
        loop {
            self.cursor = queue.next(self.cursor)?;
            if !self.holdings.has(self.cursor) {
                return Some((self.cursor, queue.place(self.cursor)?));
            }
            self.cursor += 1;
        }
    }
}

#[cfg(test)]
mod tests;
