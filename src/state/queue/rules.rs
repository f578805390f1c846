//! The rules of a queue, and the per-message data that they need. A queue without rules has none of this state.

mod lanes;
mod spans;

use std::{collections::BTreeMap, sync::Arc};

use ferrymq_core::{
    DeadLetterStrategy, MAX_DELAY, Order, Overflow, QueueAttributes, QueueName, QueueType, VirtualHostName,
};
use ferrymq_pages::PageStore;
use ferrymq_wire::{Fields, Malformed};
use serde::{Deserialize, Serialize};

pub(crate) use self::lanes::Lane;
use self::{
    lanes::Lanes,
    spans::{Details, Spans},
};
use crate::{
    annotations::Facts,
    message::FRAMING_BYTES,
    operation::Reason,
    returns::Returns,
    runs::Runs,
    saved::Pieces,
    values::{ensure, read_extended, restore_list, save_list, write_value},
};

/// The default and the maximum priority in a quorum queue.
const QUORUM_PRIORITY: u8 = 4;
const QUORUM_MAX_PRIORITY: u8 = 31;

/// A queue's configuration, sent from the catalogue to its shard. The names are needed for dead letters, which outlive
/// the queue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueConfig {
    /// Grows with each change.
    pub revision: u64,
    /// The queue's virtual host.
    pub virtual_host: VirtualHostName,
    /// The queue's name.
    pub name: QueueName,
    /// Its effective attributes.
    pub attributes: QueueAttributes,
}

impl QueueConfig {
    /// Whether a dead letter that no queue takes is tried again.
    #[must_use]
    pub fn retries(&self) -> bool {
        self.attributes.dead_letter_exchange.is_some()
            && self.attributes.dead_letter_strategy == Some(DeadLetterStrategy::AtLeastOnce)
    }
}

/// Messages, and the bytes of their bodies.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Amount {
    pub(crate) messages: u64,
    pub(crate) bytes: u64,
}

impl Amount {
    pub(crate) fn one(bytes: u64) -> Self {
        Self { messages: 1, bytes }
    }

    pub(crate) fn plus(self, other: Self) -> Self {
        Self { messages: self.messages.saturating_add(other.messages), bytes: self.bytes.saturating_add(other.bytes) }
    }

    pub(crate) fn minus(self, other: Self) -> Self {
        Self { messages: self.messages.saturating_sub(other.messages), bytes: self.bytes.saturating_sub(other.bytes) }
    }

    fn at_most(self, other: Self) -> Self {
        Self { messages: self.messages.min(other.messages), bytes: self.bytes.min(other.bytes) }
    }
}

/// A value for all messages that arrived before a rule was set.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Backfill {
    upto: u64,
    value: u64,
}

impl Backfill {
    fn of(self, number: u64) -> Option<u64> {
        (number <= self.upto).then_some(self.value)
    }
}

#[derive(Debug, Default, Clone, Serialize, Deserialize)]
pub(crate) struct Summary {
    /// The expiry time of messages that arrived before the first configuration.
    expiry: Option<Backfill>,
    /// While bytes are limited: the average size of the messages that came before the limit.
    pub(crate) sizes: Option<Backfill>,
    /// The total size of all bodies, while bytes are limited.
    bytes: u64,
    /// The running total of all removals and requeues.
    pub(crate) released: Amount,
    /// `released` plus the messages that were not ready, as of the leader's last report. Both are running totals, so
    /// their difference is correct even if settlements have overtaken the report.
    pub(crate) taken: Amount,
    /// Since the queue was last empty, messages may have left before older ones were delivered.
    pub(crate) is_reordered: bool,
}

#[derive(Debug, Clone)]
pub(crate) struct Rules {
    pub(crate) config: Option<Arc<QueueConfig>>,
    /// The attributes from `config`; empty without one.
    pub(crate) attributes: QueueAttributes,
    pub(crate) summary: Summary,
    /// What a restored queue may have on top of its limits: docs/decisions/0055.
    allowance: Amount,
    pub(crate) lanes: Lanes,
    spans: Spans,
    /// The delays of messages that came before the delay was raised. Numbers and delays ascend, and all delays are below the
    /// present one, so messages become due in their order.
    shorter_delays: Vec<Backfill>,
    pub(crate) failures: Returns,
    /// Messages that prepared transactions settle, each with any removal that is deferred until it is unlocked.
    pub(crate) locks: BTreeMap<u64, Option<Reason>>,
}

impl Rules {
    pub(crate) fn new(pages: Option<Arc<dyn PageStore>>) -> Self {
        Self {
            config: None,
            attributes: QueueAttributes::default(),
            summary: Summary::default(),
            allowance: Amount::default(),
            lanes: Lanes::new(pages.clone()),
            spans: Spans::new(pages.clone()),
            shorter_delays: Vec::new(),
            failures: Returns::new(pages),
            locks: BTreeMap::new(),
        }
    }

    pub(crate) fn configure(&mut self, config: Arc<QueueConfig>, runs: &Runs, now: u64) {
        let backfill = |value| Backfill { upto: runs.last(), value };
        self.shorter_delays.push(backfill(self.delay()));
        self.attributes = config.attributes.clone();
        let delay = self.delay();
        self.shorter_delays.retain(|it| it.value < delay && runs.next(0).is_some_and(|first| first <= it.upto));
        self.shorter_delays.dedup_by_key(|it| it.upto);
        if self.config.replace(config).is_none() {
            self.summary.expiry = self.attributes.message_ttl.map(|ttl| backfill(self.expiry_from(now, ttl)));
        }
        if self.attributes.max_length_bytes.is_none() {
            (self.summary.sizes, self.summary.bytes) = (None, 0);
        } else if self.summary.sizes.is_none() {
            let each = runs.bytes().checked_div(runs.len()).unwrap_or(0).saturating_sub(FRAMING_BYTES);
            (self.summary.sizes, self.summary.bytes) = (Some(backfill(each)), each * runs.len());
        }
        self.summary.is_reordered |= self.is_lifo();
    }

    /// Notes a message that an entry has put at the end of the queue.
    pub(crate) fn added(&mut self, number: u64, entry: u64, facts: Facts, now: u64) {
        let ttl = facts.ttl.into_iter().chain(self.attributes.message_ttl).min();
        let bytes = if self.summary.sizes.is_some() { facts.body_bytes } else { 0 };
        let expiry = ttl.map_or(0, |ttl| self.expiry_from(now, ttl));
        self.spans.push(number, entry, Details { expiry, has_zero_ttl: ttl == Some(0), bytes });
        self.summary.bytes = self.summary.bytes.saturating_add(bytes);
        let lane = Some(self.rank(facts.priority)).filter(|rank| *rank != self.rank(None));
        self.lanes.push(number, lane);
        self.summary.is_reordered |= lane.is_some() || self.is_lifo();
    }

    pub(crate) fn removed(&mut self, number: u64, was_last: bool) {
        let bytes = self.release(number);
        self.summary.bytes = self.summary.bytes.saturating_sub(bytes);
        self.summary.is_reordered &= !was_last;
        self.spans.remove(number);
        self.lanes.remove(number);
        self.failures.set(number, 0);
        self.locks.remove(&number);
    }

    /// Notes that nobody holds a message any more. Returns the bytes that it counts as.
    pub(crate) fn release(&mut self, number: u64) -> u64 {
        let bytes = self.bytes_of(number);
        self.summary.released = self.summary.released.plus(Amount::one(bytes));
        bytes
    }

    /// Counts a failed delivery, where the queue does. Returns whether the message is over the limit.
    pub(crate) fn count_failure(&mut self, number: u64) -> bool {
        let limit = self.attributes.delivery_limit.and_then(|limit| u64::try_from(limit).ok());
        if limit.is_none() && self.attributes.queue_type != Some(QueueType::Quorum) {
            return false;
        }
        let failures = self.failures.get(number).saturating_add(1);
        self.failures.set(number, failures);
        limit.is_some_and(|limit| u64::from(failures) > limit)
    }

    /// Returns the effective priority under the current rules.
    pub(crate) fn rank(&self, priority: Option<u8>) -> u8 {
        match self.attributes.queue_type {
            Some(QueueType::Quorum) => priority.unwrap_or(QUORUM_PRIORITY).min(QUORUM_MAX_PRIORITY),
            _ => priority.unwrap_or(0).min(self.attributes.max_priority.unwrap_or(0)),
        }
    }

    pub(crate) fn is_lifo(&self) -> bool {
        self.attributes.order == Some(Order::Lifo)
    }

    fn delay(&self) -> u64 {
        self.attributes.delay.unwrap_or(0).min(MAX_DELAY)
    }

    /// Returns the shortest delay that the queue has had since a message came. A longer one would use up its time to live.
    pub(crate) fn delay_of(&self, number: u64) -> u64 {
        self.shorter_delays.iter().find_map(|it| it.of(number)).unwrap_or_else(|| self.delay())
    }

    /// Returns the first message that waits for its delay. `first_with` returns which that is if all have the given delay.
    pub(crate) fn first_delayed(&self, first_with: impl Fn(u64) -> u64) -> u64 {
        let earlier = self.shorter_delays.iter().map(|it| first_with(it.value).min(it.upto.saturating_add(1)));
        earlier.fold(first_with(self.delay()), u64::max)
    }

    /// The time to live begins when a message is ready.
    fn expiry_from(&self, now: u64, ttl: u64) -> u64 {
        now.saturating_add(self.delay()).saturating_add(ttl)
    }

    /// Returns the time from which a message is expired.
    pub(crate) fn expiry_of(&self, number: u64) -> Option<u64> {
        let own = Some(self.spans.get(number).expiry).filter(|expiry| *expiry > 0);
        own.into_iter().chain(self.summary.expiry.and_then(|earlier| earlier.of(number))).min()
    }

    pub(crate) fn has_zero_ttl(&self, number: u64) -> bool {
        self.spans.get(number).has_zero_ttl
    }

    /// Returns the bytes that a message counts as; 0 where bytes are not limited.
    pub(crate) fn bytes_of(&self, number: u64) -> u64 {
        self.summary.sizes.map_or(0, |earlier| earlier.of(number).unwrap_or_else(|| self.spans.get(number).bytes))
    }

    /// Returns the total amount in a queue whose length is `messages`.
    pub(crate) fn total(&self, messages: u64) -> Amount {
        Amount { messages, bytes: self.summary.bytes }
    }

    /// Returns what the queue does when it is full, or `None` if it has no limit.
    pub(crate) fn overflow(&self) -> Option<Overflow> {
        let QueueAttributes { max_length, max_length_bytes, overflow, .. } = self.attributes;
        max_length.or(max_length_bytes).map(|_| overflow.unwrap_or(Overflow::DropHead))
    }

    /// Returns how far an amount exceeds the configured limits.
    fn surplus(&self, amount: Amount) -> Amount {
        let QueueAttributes { max_length, max_length_bytes, .. } = self.attributes;
        amount.minus(Amount { messages: max_length.unwrap_or(u64::MAX), bytes: max_length_bytes.unwrap_or(u64::MAX) })
    }

    pub(crate) fn is_over_limit(&self, ready: Amount) -> bool {
        self.surplus(ready.minus(self.allowance)) != Amount::default()
    }

    /// Lets a queue with this total keep its surplus. It gets as much room again for new messages, but no more than an empty one has.
    pub(crate) fn grant_allowance(&mut self, total: Amount) {
        let surplus = self.surplus(total);
        self.allowance = surplus.plus(surplus).at_most(total);
    }

    /// Lowers the allowance to what is left in a queue of this length. That never puts the queue over its limit.
    pub(crate) fn shrink_allowance(&mut self, length: u64) {
        self.allowance = self.allowance.at_most(self.total(length));
    }

    /// Whether a queue with `length` messages refuses to add `more`.
    pub(crate) fn refuses(&self, length: u64, more: Amount) -> bool {
        let held = self.summary.taken.minus(self.summary.released);
        self.overflow().is_some_and(|overflow| overflow != Overflow::DropHead)
            && self.is_over_limit(self.total(length).minus(held).plus(more))
    }

    /// Returns the configuration if it has a dead-letter exchange.
    pub(crate) fn dead_letters(&self) -> Option<&Arc<QueueConfig>> {
        self.config.as_ref().filter(|config| config.attributes.dead_letter_exchange.is_some())
    }

    /// Whether a page is lost, so that no value that was read can be trusted.
    pub(crate) fn is_broken(&self) -> bool {
        self.spans.rows.is_broken()
    }

    pub(crate) fn unpacked_pages(&self) -> usize {
        self.spans.rows.unpacked_pages() + self.lanes.unpacked_pages() + self.failures.unpacked_pages()
    }

    pub(crate) fn close_pages(&mut self) {
        self.spans.rows.close();
        self.lanes.close_pages();
        self.failures.close_pages();
    }

    pub(crate) fn save<E>(&self, out: &mut Pieces<'_, E>) -> Result<(), E> {
        let head = (self.config.as_deref(), &self.summary);
        if self.allowance == Amount::default() {
            write_value(&head, out.fields());
        } else {
            write_value(&(head, self.allowance), out.fields());
        }
        self.lanes.save(out)?;
        self.spans.save(out)?;
        self.failures.save(out)?;
        save_list(self.locks.iter(), out)?;
        if self.delay() > 0 {
            save_list(self.shorter_delays.iter(), out)?;
        }
        Ok(())
    }

    pub(crate) fn restore(
        from: &mut impl Fields,
        runs: &Runs,
        pages: Option<Arc<dyn PageStore>>,
    ) -> Result<Self, Malformed> {
        let ((config, summary), allowance): ((Option<QueueConfig>, Summary), Amount) = read_extended(from, "rules")?;
        let mut rules = Self {
            attributes: config.as_ref().map(|config| config.attributes.clone()).unwrap_or_default(),
            config: config.map(Arc::new),
            summary,
            allowance,
            lanes: Lanes::restore(from, runs, pages.clone())?,
            spans: Spans::restore(from, runs.last(), pages.clone())?,
            shorter_delays: Vec::new(),
            failures: Returns::restore(from, pages)?,
            locks: restore_list(from, "locks")?,
        };
        if rules.delay() > 0 {
            rules.shorter_delays = restore_list::<Backfill, _>(from, "delays")?;
        }
        rules.locks.keys().try_for_each(|number| ensure(runs.place(*number).is_some(), "lock", *number))?;
        Ok(rules)
    }
}
