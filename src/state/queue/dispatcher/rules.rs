//! The parts of the dispatcher that apply only to queues with rules.

use std::{collections::BTreeMap, iter::successors, mem};

use super::{
    Dispatcher, Enforcement,
    selection::{MOST_HIDDEN, Selection, View},
};
use crate::{Queue, rules::Rules};

impl Dispatcher {
    /// Sets the time: [`ShardMachine::now`](crate::ShardMachine::now). It may go backwards; otherwise a clock that was
    /// wrong once would expire all new messages. For a queue that [has rules](Queue::has_rules), call this before each
    /// dispatch or get, and [`Dispatcher::enforce`] afterwards.
    pub fn advance(&mut self, now: u64) {
        self.now = now;
    }

    /// Hides and returns the messages that have expired or exceed the length limit. The leader must know all unsettled
    /// deliveries, and must dispatch first, so that messages that a consumer has room for are not dropped. If there are
    /// many, it continues once some were removed.
    pub fn enforce(&mut self, queue: &Queue) -> Enforcement {
        self.follow_rules(queue);
        let Some((selection, view)) = self.selection(queue) else { return Enforcement::default() };
        let mut found = selection.enforce(view);
        // Every replica would remove other messages instead of those in the lost page.
        if view.rules.is_broken() {
            return Enforcement::default();
        }
        found.deadline = found.deadline.into_iter().chain(self.takeover.filter(|at| *at > self.now)).min();
        found
    }

    /// Whether so many messages wait for their removal that [`Dispatcher::enforce`] looks for no more.
    #[must_use]
    pub fn awaits_removals(&self) -> bool {
        self.selection.as_ref().is_some_and(|selection| selection.hidden.len() >= MOST_HIDDEN)
    }

    /// Notes that a transaction no longer locks a message. It is ready unless somebody holds it.
    pub fn unlocked(&mut self, message: u64) {
        if message < self.cursor && !self.holdings.has(message) {
            self.returned.insert(message);
        }
    }

    /// Brings the selection up to date. A queue never loses its rules, so the plain cursor is abandoned permanently.
    pub(super) fn follow_rules(&mut self, queue: &Queue) {
        let Some(rules) = queue.rules() else { return };
        let selection = self.selection.get_or_insert_with(|| {
            let mut selection = Box::<Selection>::default();
            let cursor = mem::replace(&mut self.cursor, u64::MAX);
            let passed =
                successors(queue.next(0), |message| queue.next(message + 1)).take_while(|message| *message < cursor);
            let purged = passed.filter(|message| !self.holdings.has(*message) && !self.returned.contains(*message));
            purged.for_each(|message| selection.hide(rules, message));
            selection
        });
        selection
            .follow(View { queue, rules, holdings: &self.holdings, now: self.now }, &mem::take(&mut self.returned));
    }

    pub(super) fn selection<'a>(&'a mut self, queue: &'a Queue) -> Option<(&'a mut Selection, View<'a>)> {
        let selection = self.selection.as_deref_mut()?;
        Some((selection, View { queue, rules: queue.rules()?, holdings: &self.holdings, now: self.now }))
    }

    pub(super) fn set_awaits_body(&mut self, awaits_body: bool) {
        if let Some(selection) = &mut self.selection {
            selection.awaits_body = awaits_body;
        }
    }

    pub(super) fn is_hidden(&self, message: u64) -> bool {
        self.selection.as_ref().is_some_and(|selection| selection.hidden.contains(message))
    }

    /// Returns messages that must have been delivered, as a later one of their lane is held. In a LIFO queue nothing shows that.
    pub(super) fn passed_in_lanes(&self, queue: &Queue, rules: &Rules, most: usize) -> Vec<u64> {
        let mut held: Vec<u64> = self.holdings.messages().filter(|_| !rules.is_lifo()).collect();
        held.sort_unstable();
        let mut last = BTreeMap::new();
        last.extend(held.into_iter().map(|message| (rules.lanes.lane_of(message), message)));
        let passed = last.into_iter().flat_map(|(lane, last)| {
            let next = move |from| rules.lanes.next(queue, lane, from).filter(|message| *message < last);
            successors(next(0), move |message| next(message + 1))
        });
        passed.take(most).collect()
    }
}
