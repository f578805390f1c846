//! A queue's replicated state: which messages it has and their locations in the log, never the messages themselves.

use std::{ops::Range, sync::Arc};

use bytes::Bytes;
use ferrymq_pages::PageStore;
use ferrymq_wire::{Fields, Malformed};

use crate::{
    QueueConfig, Unsettled, message,
    numbers::last_in,
    returns::Returns,
    rules::{Amount, Rules},
    runs::{Location, Runs},
    saved::Pieces,
};

/// A queue: its messages by number. Numbers count up from 1 and are never used again; the order of the numbers is that
/// of arrival.
#[derive(Debug, Default, Clone)]
pub struct Queue {
    runs: Runs,
    returns: Returns,
    /// The highest message that was removed individually. Not saved: when it matters, it is recovered from the gap that
    /// it left.
    passed: u64,
    rules: Option<Box<Rules>>,
}

impl Queue {
    pub(crate) fn new(pages: Option<Arc<dyn PageStore>>) -> Self {
        Self { runs: Runs::new(pages.clone()), returns: Returns::new(pages), passed: 0, rules: None }
    }

    /// Whether the queue was ever configured, or has had a message with a time to live, a delay or a lock. Only such a
    /// queue depends on time.
    #[must_use]
    pub fn has_rules(&self) -> bool {
        self.rules.is_some()
    }

    /// Returns its last configuration.
    #[must_use]
    pub fn config(&self) -> Option<&QueueConfig> {
        self.rules()?.config.as_deref()
    }

    /// Returns the messages that prepared transactions settle.
    pub fn locked(&self) -> impl Iterator<Item = u64> {
        self.rules().into_iter().flat_map(|rules| rules.locks.keys().copied())
    }

    /// Returns how many deliveries of a message have failed. Only quorum queues and those with a delivery limit count them.
    #[must_use]
    pub fn failures(&self, number: u64) -> u32 {
        self.rules().map_or(0, |rules| rules.failures.get(number))
    }

    /// Returns a stored message as it is delivered: with its failures as the delivery count.
    #[must_use]
    pub fn for_delivery(&self, number: u64, stored: Bytes) -> Bytes {
        let failures = self.failures(number);
        if failures > 0
            && let Ok(mut counted) = message::decode(stored.clone())
        {
            counted.annotations.get_or_insert_default().delivery_count = failures;
            return message::encoded(&counted);
        }
        stored
    }

    /// Returns the number of messages, including unsettled ones.
    #[must_use]
    pub fn len(&self) -> u64 {
        self.runs.len()
    }

    /// Whether the queue has no messages.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.runs.len() == 0
    }

    /// Returns the total bytes of all messages. If some of an entry's messages were removed, the rest are estimated
    /// from the average size.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.runs.bytes()
    }

    /// Returns the last message number that was ever assigned or skipped, or 0 if there is none.
    #[must_use]
    pub fn last(&self) -> u64 {
        self.runs.last()
    }

    /// Whether the message is in the queue.
    #[must_use]
    pub fn contains(&self, number: u64) -> bool {
        self.runs.place(number).is_some()
    }

    /// Returns the location of a message, if it is in the queue.
    #[must_use]
    pub fn place(&self, number: u64) -> Option<Location> {
        self.runs.place(number)
    }

    /// Returns how often a message was delivered and requeued.
    #[must_use]
    pub fn returns(&self, number: u64) -> u32 {
        self.returns.get(number)
    }

    /// Returns the delivery record for dispatching a message now. Returns `None` if a lost page may have recorded a
    /// requeue, as the message would not be marked redelivered. The process exits after losing a page, and the next
    /// leader delivers the message.
    pub(crate) fn holding(&self, message: u64) -> Option<Unsettled> {
        let returns = self.returns(message);
        (returns > 0 || !self.returns.is_broken()).then_some(Unsettled { message, returns })
    }

    /// Returns the highest message known to have been removed individually rather than with all earlier ones, or 0 if
    /// none is known. Earlier messages that are still in the queue were delivered too.
    #[must_use]
    pub fn passed(&self) -> u64 {
        self.passed
    }

    /// The first message with this number or a higher one.
    #[must_use]
    pub fn next(&self, number: u64) -> Option<u64> {
        self.runs.next(number)
    }

    /// Returns the last message whose number is in `range`.
    #[must_use]
    pub fn last_in(&self, range: Range<u64>) -> Option<u64> {
        last_in(range, |number| self.next(number))
    }

    /// Returns the entries that hold the messages from `number` on, in order, each with its live bytes.
    pub fn entries_from(&self, number: u64) -> impl Iterator<Item = (u64, u64)> {
        self.runs.entries_from(number)
    }

    /// Returns the number of the first message, or the next number if the queue is empty.
    #[must_use]
    pub fn first(&self) -> u64 {
        self.runs.first()
    }

    /// Returns the first message of the last batch that arrived, or the next number if the queue is empty.
    #[must_use]
    pub fn last_run(&self) -> u64 {
        self.runs.last_run()
    }

    /// Returns when the last message arrived, in milliseconds since 1970, or `None` if the queue is empty.
    #[must_use]
    pub fn last_time(&self) -> Option<u64> {
        self.runs.last_time()
    }

    /// Returns the first message that arrived at or after `time` (milliseconds since 1970), or the next number if there
    /// is none. Messages that arrived together share a timestamp.
    #[must_use]
    pub fn at_time(&self, time: u64) -> u64 {
        self.runs.at_time(time)
    }

    /// Returns messages from `number` on with their locations, limited to `messages` and roughly to `bytes`. Returns at
    /// least one if there is any.
    #[must_use]
    pub fn places_from(&self, number: u64, messages: usize, bytes: u64) -> Vec<(u64, Location)> {
        self.runs.places_from(number, messages, bytes)
    }

    /// Returns the last message that retention should remove, and how many entries that covers (at most about `most`).
    /// Retention removes messages that arrived before `before`, and the oldest ones in excess of `bytes`, but never the
    /// newest batch for its size. Messages that arrived together are removed together. `now` and `before` are
    /// milliseconds since 1970.
    #[must_use]
    pub fn surplus(&self, now: u64, before: Option<u64>, bytes: Option<u64>, most: usize) -> Option<(u64, usize)> {
        self.runs.surplus(now, before, bytes, most)
    }

    /// Returns how many messages a surplus that ends at `upto` contains. Iterates over them.
    #[must_use]
    pub fn len_upto(&self, upto: u64) -> u64 {
        self.runs.len_upto(upto)
    }

    pub(crate) fn rules(&self) -> Option<&Rules> {
        self.rules.as_deref()
    }

    pub(crate) fn rules_mut(&mut self) -> Option<&mut Rules> {
        self.rules.as_deref_mut()
    }

    pub(crate) fn make_rules(&mut self, pages: Option<&Arc<dyn PageStore>>) -> &mut Rules {
        self.rules.get_or_insert_with(|| Box::new(Rules::new(pages.cloned())))
    }

    /// Only for a queue that is deleted.
    pub(crate) fn drop_rules(&mut self) {
        self.rules = None;
    }

    pub(crate) fn restore_rules(
        &mut self,
        from: &mut impl Fields,
        pages: Option<Arc<dyn PageStore>>,
    ) -> Result<(), Malformed> {
        self.rules = Some(Box::new(Rules::restore(from, &self.runs, pages)?));
        self.close_pages();
        Ok(())
    }

    pub(crate) fn configure(&mut self, config: Arc<QueueConfig>, pages: Option<Arc<dyn PageStore>>, now: u64) {
        self.rules.get_or_insert_with(|| Box::new(Rules::new(pages))).configure(config, &self.runs, now);
    }

    pub(crate) fn is_locked(&self, number: u64) -> bool {
        self.rules().is_some_and(|rules| rules.locks.contains_key(&number))
    }

    pub(crate) fn refuses(&self, more: Amount) -> bool {
        self.rules().is_some_and(|rules| rules.refuses(self.len(), more))
    }

    /// Returns when a message that is in the queue arrived, in milliseconds since 1970.
    #[must_use]
    pub fn time_of(&self, number: u64) -> Option<u64> {
        self.runs.time_of(number)
    }

    pub(crate) fn last_expiry(&self) -> Option<u64> {
        let rules = self.rules()?;
        let messages = std::iter::successors(self.next(0), |number| self.next(number + 1));
        messages.filter_map(|number| rules.expiry_of(number)).max()
    }

    pub(crate) fn rewind(&mut self, time: u64) {
        self.runs.rewind(time);
    }

    pub(crate) fn use_ordinal(&mut self, entry: u64) -> Location {
        self.runs.use_ordinal(entry)
    }

    pub(crate) fn skip(&mut self, upto: u64) {
        self.runs.skip(upto);
    }

    pub(crate) fn entries(&self) -> impl Iterator<Item = (u64, u32)> {
        self.runs.entries()
    }

    /// Whether the queue has a message at `place`.
    pub(crate) fn has(&self, place: Location) -> bool {
        self.runs.has(place)
    }

    pub(crate) fn ordinals_used(&self, entry: u64) -> u32 {
        self.runs.ordinals_used(entry)
    }

    pub(crate) fn push(&mut self, place: Location, time: u64, bytes: u64) -> u64 {
        self.runs.push(place, time, bytes)
    }

    /// Removes a message, and returns the entry that held it.
    pub(crate) fn remove(&mut self, number: u64) -> Option<u64> {
        let entry = self.runs.remove(number)?;
        self.passed = self.passed.max(number);
        self.returns.set(number, 0);
        if let Some(rules) = &mut self.rules {
            rules.removed(number, self.runs.len() == 0);
            rules.shrink_allowance(self.runs.len());
        }
        Some(entry)
    }

    /// Removes all messages up to `upto`, and calls `went` with each entry and the number of messages removed from it.
    pub(crate) fn trim(&mut self, upto: u64, went: impl FnMut(u64, u32)) {
        if let Some(rules) = &mut self.rules {
            let all = std::iter::successors(self.runs.next(0), |number| self.runs.next(number + 1));
            all.take_while(|number| *number <= upto).for_each(|number| rules.removed(number, false));
        }
        self.runs.trim(upto, went);
        self.returns.trim(upto);
    }

    pub(crate) fn count_return(&mut self, number: u64, before: u32) -> bool {
        if !self.contains(number) {
            return false;
        }
        // A delivery that is requeued twice counts once.
        if self.returns(number) == before {
            self.returns.set(number, before.saturating_add(1));
            if let Some(rules) = &mut self.rules {
                rules.release(number);
            }
        }
        true
    }

    #[cfg(test)]
    pub(crate) fn set_returns(&mut self, number: u64, returns: u32) {
        self.returns.set(number, returns);
    }

    /// Returns how many pages are unpacked in memory.
    pub(crate) fn unpacked_pages(&self) -> usize {
        self.runs.unpacked_pages() + self.returns.unpacked_pages() + self.rules().map_or(0, Rules::unpacked_pages)
    }

    /// Packs all pages. The queue's contents do not change.
    pub(crate) fn close_pages(&mut self) {
        self.runs.close_pages();
        self.returns.close_pages();
        if let Some(rules) = &mut self.rules {
            rules.close_pages();
        }
    }

    pub(crate) fn save<E>(&self, out: &mut Pieces<'_, E>) -> Result<(), E> {
        self.runs.save(out)?;
        self.returns.save(out)
    }

    pub(crate) fn restore(
        from: &mut impl Fields,
        format: u8,
        pages: Option<Arc<dyn PageStore>>,
    ) -> Result<Self, Malformed> {
        let runs = Runs::restore(from, format, pages.clone())?;
        let returns = Returns::restore(from, pages)?;
        let mut queue = Self { passed: runs.last_gap(), runs, returns, rules: None };
        // The shard only counts pages that are opened from now on.
        queue.close_pages();
        Ok(queue)
    }
}

#[cfg(test)]
mod tests {
    use ferrymq_wire::Reader;

    use super::*;
    use crate::{ConsumerKey, Dispatcher, fixture::Losing, saved};

    #[test]
    fn returns_leave_the_memory_and_no_message_is_handed_out_unmarked_where_they_are_lost() {
        let pages = Arc::new(Losing::default());
        let mut queue = Queue::new(Some(pages.clone()));
        // They are one run, which stays in memory.
        for ordinal in 0..100_000 {
            let number = queue.push(Location { entry: 1, ordinal }, 0, 1);
            assert!(queue.count_return(number, 0));
        }
        assert_eq!((queue.returns(100_000), pages.is_broken()), (1, false));
        assert_eq!(Dispatcher::default().take(&queue, ConsumerKey { node: 1, consumer: 1 }), None);
        assert!(pages.is_broken(), "the first returns were asked of the store");
    }

    #[test]
    fn what_was_handed_out_before_one_that_was_settled_is_known_from_a_saved_state_too() {
        // Each choice among six messages, of which two came at a time.
        for settled in 0..1_u64 << 6 {
            let mut queue = Queue::default();
            for entry in 1..=3 {
                for ordinal in 0..2 {
                    queue.push(Location { entry, ordinal }, 0, 1);
                }
            }
            for number in (1..=6_u64).filter(|number| (settled >> (number - 1)) & 1 == 1) {
                queue.remove(number);
            }
            let mut out = Vec::new();
            saved::in_pieces(&mut out, |pieces| queue.save(pieces));
            let restored = Queue::restore(&mut Reader::new(out.into()), saved::FORMAT, None).unwrap();
            let orphans = |queue: &Queue| Dispatcher::default().orphans(queue, 100);
            assert_eq!(orphans(&restored), orphans(&queue), "{settled:06b}");
        }
    }
}
