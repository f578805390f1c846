//! Who gets which message now: a queue's consumers, and who holds what. Known to the leader only, and never replicated:
//! when the leader changes, the nodes tell the new one what their consumers hold.
//!
//! A message is handed out when it is sent: what a consumer was given is what is under way to it, or is with it. However
//! that ends (settled, returned, purged), it ends in `Dispatcher::let_go`.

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

/// Holds what is not to be handed out.
const NOBODY: ConsumerKey = ConsumerKey { node: 0, consumer: 0 };

/// A message that goes to a consumer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Dispatched {
    /// Who gets it.
    pub to: ConsumerKey,
    /// What it gets.
    pub holding: Unsettled,
    /// The message, encoded.
    pub message: Bytes,
}

/// A message that is to be handed out next, and is not at hand.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Wanted {
    /// Its number.
    pub message: u64,
    /// Where it lies.
    pub place: Location,
}

/// The hand-outs of one queue.
#[derive(Debug, Default)]
pub struct Dispatcher {
    /// Messages before this one are held, or were returned, or are gone or going.
    cursor: u64,
    /// Messages before the cursor that are ready again.
    returned: Returned,
    holdings: UnsettledMessages,
    consumers: BTreeMap<ConsumerKey, Attached>,
    /// Consumers that have room: by priority, the highest first; among equals, whoever was served longest ago first.
    with_room: BTreeMap<(Reverse<i32>, u64), ConsumerKey>,
    /// Consumers that rest, as they or those before them gave back all that they got.
    resting: BTreeSet<ConsumerKey>,
    /// A message has left the queue since messages were handed out last.
    has_moved: bool,
    /// Consumers that began behind a counted return, since a message left the queue.
    tries: u32,
    /// A return was counted since the last of those, and since consumers were woken.
    has_come_back: bool,
    /// The last turn that was given to a consumer.
    turn: u64,
    /// Takes the place of the cursor once the queue has rules.
    selection: Option<Box<Selection>>,
    /// Milliseconds since 1970.
    now: u64,
    /// The single active consumer, also where it has left and no other has taken over yet; and when one does at the latest.
    active: Option<ConsumerKey>,
    takeover: Option<u64>,
}

impl Dispatcher {
    /// A consumer says that it holds a message, or that it has given it back and does not know whether it is back. Leaves
    /// alone what another one holds.
    pub fn claim(&mut self, queue: &Queue, key: ConsumerKey, holding: Unsettled, given_back: bool) {
        // Returns are counted no further, so nothing tells whether it is back, or was handed out again. If it is, nobody would
        // end this hold; if it is not, it comes once too often at worst.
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

    /// Hands out what is ready to whoever has room, in order. Ends at a message that is not at hand, and gives that one.
    pub fn dispatch(
        &mut self,
        queue: &Queue,
        mut at_hand: impl FnMut(Location) -> Option<Bytes>,
        out: &mut Vec<Dispatched>,
    ) -> Option<Wanted> {
        // Else what nobody can take would go from one who rests to the next, until those that work rest as well.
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
            out.push(Dispatched { to, holding, message });
        }
        None
    }

    /// Passes over a message that is nowhere, so that those behind it are handed out: it counts as held for as long as this
    /// leader leads.
    pub fn pass_over(&mut self, message: u64) {
        self.hold(Unsettled { message, returns: 0 }, NOBODY);
    }

    /// What an earlier leader must have handed out, as something behind it is held or has gone, and what nobody holds who was
    /// asked. It is held by node 0 until it is returned for that: so it is marked when it comes again. At most so many.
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
            // What came back already is marked.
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
        Some(holding)
    }

    /// What this get took already, where it asks again.
    #[must_use]
    pub fn taken(&self, key: ConsumerKey) -> Option<Unsettled> {
        self.holdings.first(key)
    }

    /// What consumers of a node hold.
    pub fn held_on(&self, node: u64) -> impl Iterator<Item = (Unsettled, ConsumerKey)> {
        self.holdings.on(node)
    }

    /// What consumers of a node hold may not have come there: it is in doubt until they claim it.
    pub fn doubt(&mut self, node: u64) {
        self.holdings.doubt(node);
    }

    /// What is in doubt still of what consumers of a node hold.
    pub fn doubted_on(&self, node: u64) -> impl Iterator<Item = (Unsettled, ConsumerKey)> {
        self.holdings.doubted(node)
    }

    /// Of the next messages from one on, so many and up to the last at most, those that are ready are to be purged: nobody
    /// gets them any more. Gives them, in order, and the message from which it goes on; all before that one was purged, or
    /// was held and stays.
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
        // What was held when an earlier leader began with this may be ready by now, and the cursor passes it.
        let spared = std::iter::successors(queue.next(self.cursor), |message| queue.next(message + 1));
        let ready = spared.take_while(|message| *message < from).filter(|message| !self.holdings.has(*message));
        ready.for_each(|message| self.returned.insert(message));
        self.cursor = self.cursor.max(next);
        there.retain(|message| !self.holdings.has(*message));
        there.iter().for_each(|message| self.returned.remove(*message));
        (there, next)
    }

    /// A message has left the queue.
    pub fn removed(&mut self, message: u64) {
        self.has_moved = true;
        self.tries = 0;
        self.let_go(message, true);
        self.returned.remove(message);
    }

    /// Messages up to this one have left the queue. One that is held by now was not when an earlier leader had them purged.
    pub fn purged(&mut self, queue: &Queue, upto: u64) {
        let held = self.holdings.messages().filter(|message| *message <= upto);
        let hidden = self.selection.iter().flat_map(|selection| selection.hidden.upto(upto));
        let gone: Vec<u64> =
            held.chain(hidden).chain(self.returned.upto(upto)).filter(|message| !queue.contains(*message)).collect();
        gone.into_iter().for_each(|message| self.removed(message));
    }

    /// A message that a node's consumer held was returned. It is ready again, and stays where it is if it was handed out
    /// since. Returns whether it is ready.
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

    /// Who held a message is gone, and the leader is to return it; it is held until then. Returns false where it is being
    /// returned already, or held otherwise.
    pub fn holder_gone(&mut self, holding: Unsettled) -> bool {
        self.holdings.lose(holding)
    }

    /// A node is gone: so are its consumers. Returns what they held and is to be returned, so many messages at most; it stays held
    /// until then, and the next call gives others.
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

    /// Whether there is room for far more than is held.
    #[must_use]
    pub fn has_spare_room(&self) -> bool {
        self.holdings.has_spare_room()
    }

    /// Lets go of the room for what was held once.
    pub fn shrink(&mut self) {
        self.holdings.shrink();
        if let Some(selection) = &mut self.selection {
            selection.shrink();
        }
    }

    /// Returns whose turn it is, of those that have room.
    fn next_consumer(&self) -> Option<ConsumerKey> {
        match self.active {
            Some(active) => self.consumers.get(&active)?.has_room().then_some(active),
            None => self.with_room.first_key_value().map(|(_, key)| *key),
        }
    }

    /// Somebody holds a message, whose bytes no longer count towards the queue's length.
    fn hold_in(&mut self, queue: &Queue, holding: Unsettled, key: ConsumerKey) {
        self.hold(holding, key);
        if let Some((selection, view)) = self.selection(queue) {
            selection.weigh(view.rules, holding.message);
        }
    }

    /// Somebody holds a message that was ready.
    fn hold(&mut self, holding: Unsettled, key: ConsumerKey) {
        self.returned.remove(holding.message);
        if holding.message == self.cursor {
            self.cursor += 1;
        }
        self.holdings.put(holding, key);
        self.count_held(key, false);
    }

    /// Who holds a message that a node returns; nobody where it was handed out since.
    fn who_returns(&self, holding: Unsettled, node: u64) -> Option<ConsumerKey> {
        let holder = self.holdings.holder(holding.message)?;
        // The answer to a get may come to a node after it has claimed the message as it got it earlier.
        (holder.key.node == node && holder.returns <= holding.returns).then_some(holder.key)
    }

    /// Nobody holds a message any more.
    fn let_go(&mut self, message: u64, is_settled: bool) {
        if let Some(selection) = &mut self.selection {
            selection.release(message);
        }
        if let Some(holder) = self.holdings.remove(message) {
            self.count_held(holder.key, is_settled);
        }
    }

    /// The message that is handed out next, and where it lies.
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
