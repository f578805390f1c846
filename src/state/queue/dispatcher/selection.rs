//! Selects the next message to deliver from a queue with rules, and those to remove: priorities, order, delay, expiry
//! and length.

use std::{
    collections::{BTreeMap, HashMap},
    mem,
};

use ferrymq_core::Overflow;

use super::{cursor::Cursor, returned::Returned};
use crate::{
    Queue,
    rules::{Amount, Backfill, Lane, Rules},
    unsettled::UnsettledMessages,
};

/// No more messages are hidden while this many await removal, because the shard is locked while they are found and
/// removed.
pub(super) const MOST_HIDDEN: u64 = 20_000;
/// A message with a time to live of 0 is offered to the consumers once, if it commits within this many milliseconds.
const OFFERED_WITHIN: u64 = 1000;

/// The changes that a leader must write for a queue with [`CommandWriter::enforce`](crate::CommandWriter::enforce), and
/// when it must check again. The listed messages are no longer delivered, and are not reported a second time.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
#[must_use]
pub struct Enforcement {
    /// Messages whose time to live is over.
    pub expired: Vec<u64>,
    /// Messages over the queue's length limit.
    pub dropped: Vec<u64>,
    /// For a queue that rejects publishes: the amount that does not count towards its length, if that has changed.
    pub(crate) taken: Option<Amount>,
    /// When to dispatch and enforce again even if nothing happens, in milliseconds since 1970.
    pub deadline: Option<u64>,
}

impl Enforcement {
    /// Whether there is nothing to write.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.expired.is_empty() && self.dropped.is_empty() && self.taken.is_none()
    }
}

/// A queue as its leader sees it at a time.
#[derive(Clone, Copy)]
pub(super) struct View<'a> {
    pub(super) queue: &'a Queue,
    pub(super) rules: &'a Rules,
    pub(super) holdings: &'a UnsettledMessages,
    pub(super) now: u64,
}

impl View<'_> {
    pub(super) fn is_ready(self, message: u64, hidden: &Returned) -> bool {
        !self.holdings.has(message) && !hidden.contains(message) && !self.rules.locks.contains_key(&message)
    }

    fn head(self, lane: Lane, cursor: &mut Cursor, newest: bool, hidden: &Returned) -> Option<u64> {
        cursor.head(
            newest,
            |from| self.rules.lanes.next(self.queue, lane, from),
            |message| self.is_ready(message, hidden),
        )
    }
}

#[derive(Debug, Default)]
pub(super) struct Selection {
    cursors: BTreeMap<Lane, Cursor>,
    /// The cursor over all messages, including those that wait for the queue's delay.
    all: Cursor,
    /// The first message that waits for the queue's delay, or that is yet to come.
    due: u64,
    /// Messages before this one were offered to the consumers.
    offered: u64,
    /// The last dispatch ended at a message that must be read first, so a consumer still has room.
    pub(super) awaits_body: bool,
    /// Messages whose removal is pending. No consumer holds them.
    pub(super) hidden: Returned,
    /// Hidden messages that have expired and were not reported yet.
    expired: Vec<u64>,
    /// While bytes are limited: the sizes of held and hidden messages, which the queue no longer knows when they have left it.
    sizes: HashMap<u64, u64>,
    sizes_sum: u64,
    sizes_by: Option<Backfill>,
    reported: Option<Amount>,
}

impl Selection {
    /// Catches up with the queue, and with the messages that are ready again.
    pub(super) fn follow(&mut self, view: View<'_>, returned: &Returned) {
        let View { queue, rules, holdings, now } = view;
        self.due = self.due.max(rules.first_delayed(|delay| match delay {
            0 => queue.last() + 1,
            _ => queue.at_time(now.saturating_sub(delay - 1)),
        }));
        for lane in rules.lanes.in_use() {
            self.cursors.entry(lane).or_default().extend(self.due);
        }
        for message in returned.upto(u64::MAX) {
            self.cursors.entry(rules.lanes.lane_of(message)).or_default().returned.insert(message);
        }
        if self.sizes_by != rules.summary.sizes {
            (self.sizes, self.sizes_sum, self.sizes_by) = (HashMap::new(), 0, rules.summary.sizes);
            let taken: Vec<u64> = holdings.messages().chain(self.hidden.upto(u64::MAX)).collect();
            taken.into_iter().for_each(|message| self.weigh(rules, message));
        }
    }

    /// Notes the size of a message that is held or hidden from now on.
    pub(super) fn weigh(&mut self, rules: &Rules, message: u64) {
        if self.sizes_by.is_some() {
            let bytes = rules.bytes_of(message);
            let before = self.sizes.insert(message, bytes).unwrap_or(0);
            self.sizes_sum = self.sizes_sum.saturating_add(bytes).saturating_sub(before);
        }
    }

    pub(super) fn hide(&mut self, rules: &Rules, message: u64) {
        self.hidden.insert(message);
        self.weigh(rules, message);
    }

    /// Notes that a message is neither held nor hidden any more.
    pub(super) fn release(&mut self, message: u64) {
        self.hidden.remove(message);
        if self.sizes_by.is_some() {
            self.sizes_sum = self.sizes_sum.saturating_sub(self.sizes.remove(&message).unwrap_or(0));
        }
    }

    pub(super) fn shrink(&mut self) {
        self.sizes.shrink_to_fit();
    }

    /// Returns the next message to deliver, and hides the expired ones before it.
    pub(super) fn next(&mut self, view: View<'_>, for_consumer: bool) -> Option<u64> {
        loop {
            let message = self.head(view)?;
            let Some(late) = view.rules.expiry_of(message).and_then(|expiry| view.now.checked_sub(expiry)) else {
                return Some(message);
            };
            if for_consumer && self.is_on_offer(view, message, late) {
                return Some(message);
            }
            self.expire(view.rules, message)?;
        }
    }

    /// Whether a consumer with room still gets a message that expired `late` milliseconds ago, as its time to live is 0.
    fn is_on_offer(&self, view: View<'_>, message: u64, late: u64) -> bool {
        let is_new = message >= self.offered && late < OFFERED_WITHIN && view.queue.returns(message) == 0;
        is_new && view.rules.has_zero_ttl(message)
    }

    /// Lanes that have the same effective priority, because the maximum was lowered, are merged by message number.
    fn head(&mut self, view: View<'_>) -> Option<u64> {
        let newest = view.rules.is_lifo();
        let mut best: Option<(u8, u64)> = None;
        for (lane, cursor) in self.cursors.iter_mut().rev() {
            let rank = view.rules.rank(*lane);
            if best.is_none_or(|(highest, _)| rank >= highest)
                && let Some(message) = view.head(*lane, cursor, newest, &self.hidden)
                && best.is_none_or(|(highest, other)| rank > highest || (message > other) == newest)
            {
                best = Some((rank, message));
            }
        }
        best.map(|(_, message)| message)
    }

    /// Returns `None` if the limit on hidden messages is reached.
    fn expire(&mut self, rules: &Rules, message: u64) -> Option<()> {
        (self.hidden.len() < MOST_HIDDEN).then(|| {
            self.hide(rules, message);
            self.expired.push(message);
        })
    }

    pub(super) fn enforce(&mut self, view: View<'_>) -> Enforcement {
        let View { queue, rules, now, .. } = view;
        if !self.awaits_body {
            self.offered = self.due;
        }
        // Expire first, as that makes room, and again after dropping messages.
        let mut found = Enforcement { deadline: self.expire_heads(view), ..Enforcement::default() };
        match rules.overflow() {
            Some(Overflow::DropHead) => {
                found.dropped = self.drop_heads(view);
                if !found.dropped.is_empty() {
                    found.deadline = self.expire_heads(view);
                }
            }
            Some(Overflow::RejectPublish | Overflow::RejectPublishDlx) => {
                let taken = rules.summary.released.plus(self.taken(view)).plus(self.only_locked(view));
                found.taken = (self.reported.replace(taken).unwrap_or(rules.summary.taken) != taken).then_some(taken);
            }
            None => {}
        }
        let end_of_delay = |message| queue.time_of(message).map(|time| time.saturating_add(rules.delay_of(message)));
        let ready_at = queue.next(self.due).and_then(end_of_delay).map(|time| time.max(now.saturating_add(1)));
        found.deadline = found.deadline.into_iter().chain(ready_at).min();
        found.expired = mem::take(&mut self.expired);
        found
    }

    /// Hides the expired messages at the old end of each lane. Returns when the next one expires there.
    fn expire_heads(&mut self, view: View<'_>) -> Option<u64> {
        let next_of = |lane| loop {
            let message = view.head(lane, self.cursors.get_mut(&lane)?, false, &self.hidden)?;
            let expiry = view.rules.expiry_of(message)?;
            if expiry > view.now {
                return Some(expiry);
            }
            if self.awaits_body && self.is_on_offer(view, message, view.now - expiry) {
                return Some(expiry.saturating_add(OFFERED_WITHIN));
            }
            self.expire(view.rules, message)?;
        };
        view.rules.lanes.in_use().filter_map(next_of).min()
    }

    fn drop_heads(&mut self, view: View<'_>) -> Vec<u64> {
        let View { queue, rules, .. } = view;
        let (unlocked, mut dropped) = (rules.total(queue.len()).minus(self.only_locked(view)), Vec::new());
        self.all.extend(queue.last() + 1);
        while self.hidden.len() < MOST_HIDDEN && rules.is_over_limit(unlocked.minus(self.taken(view))) {
            let head = self.head(view).or_else(|| {
                self.all.head(false, |from| queue.next(from), |message| view.is_ready(message, &self.hidden))
            });
            let Some(message) = head else { break };
            self.hide(rules, message);
            let has_expired = rules.expiry_of(message).is_some_and(|expiry| expiry <= view.now);
            let list = if has_expired { &mut self.expired } else { &mut dropped };
            list.push(message);
        }
        dropped
    }

    /// Returns what is held or hidden.
    fn taken(&self, view: View<'_>) -> Amount {
        Amount { messages: view.holdings.len() as u64 + self.hidden.len(), bytes: self.sizes_sum }
    }

    /// Returns what is locked, and neither held nor hidden.
    fn only_locked(&self, view: View<'_>) -> Amount {
        let locked =
            view.queue.locked().filter(|message| !view.holdings.has(*message) && !self.hidden.contains(*message));
        locked.map(|message| Amount::one(view.rules.bytes_of(message))).fold(Amount::default(), Amount::plus)
    }
}
