//! What a queue stores, the same on every replica: which messages there are and where in the log they lie, never the
//! messages themselves.

use std::sync::Arc;

use bytes::Bytes;
use ferrymq_pages::PageStore;
use ferrymq_wire::{Fields, Malformed};

use crate::{
    QueueConfig, Unsettled, message,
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
    /// The last message that has left alone. Not saved: where it counts, the gap that it has left tells it.
    passed: u64,
    rules: Option<Box<Rules>>,
}

impl Queue {
    pub(crate) fn new(pages: Option<Arc<dyn PageStore>>) -> Self {
        Self { runs: Runs::new(pages.clone()), returns: Returns::new(pages), passed: 0, rules: None }
    }

    /// Whether it was ever configured, or has had a message with a time to live, a delay or a lock. Only then time matters to it.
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

    /// Messages, handed out ones too.
    #[must_use]
    pub fn len(&self) -> u64 {
        self.runs.len()
    }

    /// There are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.runs.len() == 0
    }

    /// Bytes of all messages; where some of an entry have gone, the rest by their average.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.runs.bytes()
    }

    /// Number of the last message that there ever was, or the last that was skipped; 0 where there was none.
    #[must_use]
    pub fn last(&self) -> u64 {
        self.runs.last()
    }

    /// Whether a message is there.
    #[must_use]
    pub fn contains(&self, number: u64) -> bool {
        self.runs.place(number).is_some()
    }

    /// Where a message lies, if it is there.
    #[must_use]
    pub fn place(&self, number: u64) -> Option<Location> {
        self.runs.place(number)
    }

    /// How often a message was handed out and came back.
    #[must_use]
    pub fn returns(&self, number: u64) -> u32 {
        self.returns.get(number)
    }

    /// A message as it is handed out now. None where a page is lost that may have said that it came back: it would not be
    /// marked. The process ends for that, and the next leader hands it out.
    pub(crate) fn holding(&self, message: u64) -> Option<Unsettled> {
        let returns = self.returns(message);
        (returns > 0 || !self.returns.is_broken()).then_some(Unsettled { message, returns })
    }

    /// The last message that has left the queue other than with all before it, as far as is known: those before it that are
    /// still there were handed out as well. 0 where none is known.
    #[must_use]
    pub fn passed(&self) -> u64 {
        self.passed
    }

    /// The first message with this number or a higher one.
    #[must_use]
    pub fn next(&self, number: u64) -> Option<u64> {
        self.runs.next(number)
    }

    /// The entries in which this message and those after it lie, in order, with their bytes that are live.
    pub fn entries_from(&self, number: u64) -> impl Iterator<Item = (u64, u64)> {
        self.runs.entries_from(number)
    }

    /// The first message that there is; of an empty queue, the next one that there will be.
    #[must_use]
    pub fn first(&self) -> u64 {
        self.runs.first()
    }

    /// The first of the messages that came last and together; of an empty queue, the next one that there will be.
    #[must_use]
    pub fn last_run(&self) -> u64 {
        self.runs.last_run()
    }

    /// When the last message came, in milliseconds since 1970; none where the queue is empty.
    #[must_use]
    pub fn last_time(&self) -> Option<u64> {
        self.runs.last_time()
    }

    /// The first message that came at this time (milliseconds since 1970) or after it; where there is none, the next one
    /// that there will be. Messages that came together have one time.
    #[must_use]
    pub fn at_time(&self, time: u64) -> u64 {
        self.runs.at_time(time)
    }

    /// Messages from this number on, and where they lie: at most so many, and of about so many bytes, but one at least
    /// where there is one.
    #[must_use]
    pub fn places_from(&self, number: u64, messages: usize, bytes: u64) -> Vec<(u64, Location)> {
        self.runs.places_from(number, messages, bytes)
    }

    /// The last of the messages that are to go now where those that came before a time go (both are milliseconds since
    /// 1970), and the oldest ones over so many bytes, but never for their bytes those that came last. Messages that came
    /// together go together. They are those of about so many entries at most; it gives of how many, too.
    #[must_use]
    pub fn surplus(&self, now: u64, before: Option<u64>, bytes: Option<u64>, most: usize) -> Option<(u64, usize)> {
        self.runs.surplus(now, before, bytes, most)
    }

    /// How many messages go with such a surplus. Goes through them.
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

    pub(crate) fn time_of(&self, number: u64) -> Option<u64> {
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

    /// Whether a message of the queue lies there.
    pub(crate) fn has(&self, place: Location) -> bool {
        self.runs.has(place)
    }

    pub(crate) fn ordinals_used(&self, entry: u64) -> u32 {
        self.runs.ordinals_used(entry)
    }

    pub(crate) fn push(&mut self, place: Location, time: u64, bytes: u64) -> u64 {
        self.runs.push(place, time, bytes)
    }

    /// Removes a message, and gives the entry in which it lay.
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

    /// Removes all messages up to a number, and tells of each entry how many of its messages went.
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
        // Returned twice by who held it once, it came back once.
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

    /// Pages whose rows are in memory as they are.
    pub(crate) fn unpacked_pages(&self) -> usize {
        self.runs.unpacked_pages() + self.returns.unpacked_pages() + self.rules().map_or(0, Rules::unpacked_pages)
    }

    /// Packs all pages, which changes nothing of what the queue has.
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
        // Its shard counts only those that are opened from now on.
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
