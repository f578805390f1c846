//! Maps a queue's messages to the log entries that hold them. One run covers all messages that an entry added to one
//! queue, whatever their number and size. In a long queue, only the runs at both ends are unpacked in memory.

mod log;
mod save;

use std::{ops::RangeInclusive, sync::Arc};

use ferrymq_pages::{At, PageStore, Row, Table, Unpacker, put_number, put_signed};

/// The numbers that a log may skip to. No queue reaches the lower bound by counting: that takes 35 years at a million
/// messages a second. The upper bound leaves room to count on.
pub const SKIPPED_TO: RangeInclusive<u64> = RangeInclusive::new(1 << 50, 1 << 61);

/// The location of a message: its entry, and its ordinal among that entry's messages for the same queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Location {
    /// The entry's index in its shard's log.
    pub entry: u64,
    /// Counts from 0.
    pub ordinal: u32,
}

/// Consecutive messages of a queue that are in the same entry.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Run {
    /// Number of its first message.
    first: u64,
    /// The original number of messages, and how many of them remain.
    count: u32,
    live: u32,
    /// The location of its first message.
    place: Location,
    /// When the entry was appended, in milliseconds since 1970.
    time: u64,
    /// The bytes of the remaining messages, estimated from the average size once some were removed.
    bytes: u64,
    /// A bitmap of the removed messages, if there are any.
    gone: Option<Box<[u64]>>,
}

impl Run {
    /// Removes the messages whose bits are set in `gone` from a complete run. Returns `None` if the bitmap does not
    /// match the message count.
    fn without(self, gone: Vec<u64>) -> Option<Self> {
        let Some(last) = gone.last() else { return Some(self) };
        let bits_of_last = self.count % 64;
        let has_more = bits_of_last > 0 && last >> bits_of_last > 0;
        if has_more || gone.len() != (self.count as usize).div_ceil(64) {
            return None;
        }
        let went = gone.iter().map(|word| word.count_ones()).sum::<u32>();
        Some(Self { live: self.count - went, gone: Some(gone.into()), ..self })
    }

    fn end(&self) -> u64 {
        self.first + u64::from(self.count)
    }

    fn has(&self, offset: u32) -> bool {
        offset < self.count && self.live > 0 && !self.is_gone(offset)
    }

    fn is_gone(&self, offset: u32) -> bool {
        let word = self.gone.as_ref().and_then(|words| words.get(offset as usize / 64));
        word.is_some_and(|word| word >> (offset % 64) & 1 == 1)
    }

    fn remove(&mut self, offset: u32) -> bool {
        if !self.has(offset) {
            return false;
        }
        self.bytes -= self.bytes / u64::from(self.live);
        self.live -= 1;
        if self.live == 0 {
            self.gone = None;
            return true;
        }
        let words = (self.count as usize).div_ceil(64);
        let gone = self.gone.get_or_insert_with(|| vec![0; words].into());
        if let Some(word) = gone.get_mut(offset as usize / 64) {
            *word |= 1 << (offset % 64);
        }
        true
    }

    fn next_live(&self, offset: u32) -> Option<u32> {
        if self.live == 0 {
            return None;
        }
        (offset..self.count).find(|offset| !self.is_gone(*offset))
    }
}

/// A run that follows another usually packs into ten bytes.
impl Row for Run {
    fn key(&self) -> u64 {
        self.first
    }

    fn is_void(&self) -> bool {
        self.live == 0
    }

    fn pack(&self, before: Option<&Self>, out: &mut Vec<u8>) {
        let (end, entry, time) = ends(before);
        put_number(out, self.first.wrapping_sub(end));
        put_number(out, self.count.into());
        put_number(out, self.place.entry.wrapping_sub(entry));
        put_number(out, self.place.ordinal.into());
        put_signed(out, self.time.wrapping_sub(time).cast_signed());
        put_number(out, self.bytes);
        let gone = self.gone.as_deref().unwrap_or_default();
        put_number(out, gone.len() as u64);
        gone.iter().for_each(|word| put_number(out, *word));
    }

    fn unpack(before: Option<&Self>, from: &mut Unpacker<'_>) -> Option<Self> {
        let (end, entry, time) = ends(before);
        let first = from.number()?.wrapping_add(end);
        let count = u32::try_from(from.number()?).ok()?;
        let entry = from.number()?.wrapping_add(entry);
        let ordinal = u32::try_from(from.number()?).ok()?;
        let time = time.wrapping_add(from.signed()?.cast_unsigned());
        let bytes = from.number()?;
        let gone = (0..from.number()?).map(|_| from.number()).collect::<Option<Vec<u64>>>()?;
        Self { first, count, live: count, place: Location { entry, ordinal }, time, bytes, gone: None }.without(gone)
    }
}

/// Returns a run's exclusive end, entry and time, or zeros if there is no run.
fn ends(run: Option<&Run>) -> (u64, u64, u64) {
    run.map_or((0, 0, 0), |run| (run.end(), run.place.entry, run.time))
}

/// The messages of a queue, by number. Numbers count up from 1 and are never used again.
#[derive(Debug, Default, Clone)]
pub(crate) struct Runs {
    last: u64,
    runs: Table<Run>,
    live: u64,
    bytes: u64,
    /// The last entry that added messages, and how many. Not saved, as it is useless once the next entry is applied.
    filling: Option<(u64, u32)>,
}

impl Runs {
    pub(crate) fn new(pages: Option<Arc<dyn PageStore>>) -> Self {
        Self { runs: Table::new(pages), ..Self::default() }
    }

    pub(crate) fn len(&self) -> u64 {
        self.live
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns the last message number that was ever used.
    pub(crate) fn last(&self) -> u64 {
        self.last
    }

    /// Appends a message, and returns its number. Entries, and the messages within each, must be pushed in order.
    pub(crate) fn push(&mut self, place: Location, time: u64, bytes: u64) -> u64 {
        self.last += 1;
        self.live += 1;
        self.bytes += bytes;
        self.filling = Some((place.entry, place.ordinal + 1));
        let number = self.last;
        let before = self.runs.last_mut().filter(|run| run.place.entry == place.entry && run.end() == number);
        match before.filter(|run| run.gone.is_none() && run.live > 0 && run.place.ordinal + run.count == place.ordinal)
        {
            Some(run) => {
                run.count += 1;
                run.live += 1;
                run.bytes += bytes;
            }
            None => {
                let run = Run { first: self.last, count: 1, live: 1, place, time, bytes, gone: None };
                self.runs.push(run);
            }
        }
        self.last
    }

    /// Removes a message, and returns the entry that held it.
    pub(crate) fn remove(&mut self, number: u64) -> Option<u64> {
        let (entry, bytes, live) = self.runs.update(self.find(number), |run| {
            let before = run.bytes;
            let removed = run.remove(offset_in(run, number)?);
            removed.then(|| (run.place.entry, before - run.bytes, run.live))
        })??;
        self.bytes -= bytes;
        self.live -= 1;
        if live == 0 {
            self.runs.leave_out_front();
        }
        Some(entry)
    }

    /// Returns the location of a message, if it is in the queue.
    pub(crate) fn place(&self, number: u64) -> Option<Location> {
        self.runs.look(self.find(number), |run| {
            let offset = offset_in(run, number).filter(|offset| run.has(*offset))?;
            Some(Location { entry: run.place.entry, ordinal: run.place.ordinal + offset })
        })?
    }

    /// The first message with this number or a higher one.
    pub(crate) fn next(&self, number: u64) -> Option<u64> {
        let next_of = |run: &Run| {
            let offset = u32::try_from(number.saturating_sub(run.first)).ok()?;
            run.next_live(offset).map(|offset| run.first + u64::from(offset))
        };
        let from = self.find(number);
        // Usually the result is `number` itself.
        let here = self.runs.look(from, next_of)?;
        here.or_else(|| self.runs.iter_from(from).find_map(|run| next_of(&run)))
    }

    /// Returns the last removed message that follows a remaining one, or 0 if there is none. Scans all runs if there is
    /// one.
    pub(crate) fn last_gap(&self) -> u64 {
        let (mut gap, mut end) = (0, self.first());
        // Numbers that a log skipped never had messages, and a log always removes its oldest messages first.
        if end + self.live > self.last || self.last >= *SKIPPED_TO.start() {
            return 0;
        }
        for run in self.runs.iter().filter(|run| run.live > 0) {
            if run.live < run.count
                && let Some(offset) = (0..run.count).rfind(|offset| run.is_gone(*offset))
            {
                gap = run.first + u64::from(offset);
            } else if run.first > end {
                gap = run.first - 1;
            }
            end = run.end();
        }
        if end > self.last { gap } else { self.last }
    }

    /// Returns the entries that hold the messages from `number` on, in order, each with its live bytes.
    pub(crate) fn entries_from(&self, number: u64) -> impl Iterator<Item = (u64, u64)> {
        let runs = self.runs.iter_from(self.find(number));
        runs.filter(|run| run.live > 0).map(|run| (run.place.entry, run.bytes))
    }

    /// Returns every entry that holds live messages, with their count.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (u64, u32)> {
        self.runs.iter().filter(|run| run.live > 0).map(|run| (run.place.entry, run.live))
    }

    /// Whether there is a live message at `place`.
    pub(crate) fn has(&self, place: Location) -> bool {
        let at = self.runs.find(|run| (run.place.entry, run.place.ordinal + run.count) <= (place.entry, place.ordinal));
        let has = |run: &Run| place.ordinal.checked_sub(run.place.ordinal).is_some_and(|offset| run.has(offset));
        self.runs.look(at, |run| run.place.entry == place.entry && has(run)) == Some(true)
    }

    /// Returns how many messages `entry` has added to the queue so far, if it is the last entry that added any.
    pub(crate) fn ordinals_used(&self, entry: u64) -> u32 {
        self.filling.filter(|(last, _)| *last == entry).map_or(0, |(_, used)| used)
    }

    /// Returns the location of the entry's next message for the queue, whether or not that message is stored.
    pub(crate) fn use_ordinal(&mut self, entry: u64) -> Location {
        let ordinal = self.ordinals_used(entry);
        self.filling = Some((entry, ordinal + 1));
        Location { entry, ordinal }
    }

    /// Returns the arrival time of a message that is in the queue.
    pub(crate) fn time_of(&self, number: u64) -> Option<u64> {
        self.runs.look(self.find(number), |run| run.time)
    }

    /// Restamps the trailing messages whose timestamps are after `time` with `time`.
    pub(crate) fn rewind(&mut self, time: u64) {
        // Only live runs are the same on every replica.
        let mut next = self.runs.last_that(|run| run.live > 0 && run.time <= time).map_or(0, |run| run.end());
        let restamp = |run: &mut Run| {
            run.time = run.time.min(time);
            run.end()
        };
        while let Some(end) = self.runs.update(self.find(next), restamp) {
            next = end;
        }
        // Searches use a copy of each page's first row, which is refreshed when the page is packed.
        self.runs.close();
    }

    pub(crate) fn unpacked_pages(&self) -> usize {
        self.runs.unpacked_pages()
    }

    pub(crate) fn close_pages(&mut self) {
        self.runs.close();
    }

    /// Finds the run that contains `number`, or else the next run.
    fn find(&self, number: u64) -> At {
        // Settled messages are usually at the front.
        if self.runs.first_at_hand().is_some_and(|run| run.end() > number) {
            return At::FIRST;
        }
        self.runs.find(|run| run.end() <= number)
    }
}

fn offset_in(run: &Run, number: u64) -> Option<u32> {
    u32::try_from(number.checked_sub(run.first)?).ok()
}

#[cfg(test)]
mod tests {
    use ferrymq_wire::Reader;

    use super::*;
    use crate::saved;

    /// The same, once it was written and read.
    fn restored(runs: &Runs) -> Runs {
        let mut out = Vec::new();
        saved::in_pieces(&mut out, |pieces| runs.save(pieces));
        Runs::restore(&mut Reader::new(out.into()), saved::FORMAT, None).unwrap()
    }

    fn runs(entries: &[(u64, u32)]) -> Runs {
        let mut runs = Runs::default();
        for (entry, count) in entries {
            for _ in 0..*count {
                let ordinal = runs.ordinals_used(*entry);
                runs.push(Location { entry: *entry, ordinal }, 0, 10);
            }
        }
        runs
    }

    #[test]
    fn messages_are_found_where_they_lie() {
        let runs = runs(&[(5, 3), (9, 2)]);
        assert_eq!(runs.place(1), Some(Location { entry: 5, ordinal: 0 }));
        assert_eq!(runs.place(3), Some(Location { entry: 5, ordinal: 2 }));
        assert_eq!(runs.place(4), Some(Location { entry: 9, ordinal: 0 }));
        assert_eq!(runs.place(6), None);
        assert_eq!(runs.place(0), None);
        assert_eq!(runs.entries().collect::<Vec<_>>(), [(5, 3), (9, 2)]);
    }

    #[test]
    fn what_is_removed_is_gone_once_and_the_rest_is_in_order() {
        let mut runs = runs(&[(1, 3), (2, 3)]);
        assert_eq!(runs.remove(2), Some(1));
        assert_eq!(runs.remove(2), None);
        assert_eq!(runs.remove(4), Some(2));
        let mut left = Vec::new();
        let mut at = 0;
        while let Some(number) = runs.next(at) {
            left.push(number);
            at = number + 1;
        }
        assert_eq!(left, [1, 3, 5, 6]);
        assert_eq!((runs.len(), runs.bytes()), (4, 40));
        for number in left {
            assert!(runs.remove(number).is_some());
        }
        assert_eq!((runs.len(), runs.bytes(), runs.next(0)), (0, 0, None));
        assert_eq!(runs.push(Location { entry: 3, ordinal: 0 }, 0, 1), 7);
    }

    #[test]
    fn an_entry_that_lost_messages_before_it_ended_goes_on_in_its_place() {
        let mut runs = runs(&[(1, 2)]);
        runs.remove(1);
        runs.remove(2);
        assert_eq!(runs.ordinals_used(1), 2);
        runs.push(Location { entry: 1, ordinal: 2 }, 0, 10);
        assert_eq!(runs.place(3), Some(Location { entry: 1, ordinal: 2 }));
    }

    #[test]
    fn what_was_saved_is_restored() {
        let mut runs = runs(&[(1, 70), (2, 1), (4, 3)]);
        [1, 65, 71].into_iter().for_each(|number| {
            runs.remove(number);
        });
        let restored = restored(&runs);
        assert_eq!((restored.len(), restored.bytes(), restored.last()), (71, 710, 74));
        assert_eq!(restored.next(1), Some(2));
        assert_eq!(restored.place(65), None);
        assert_eq!(restored.place(72), Some(Location { entry: 4, ordinal: 0 }));
    }

    /// Entry and messages: long enough that most of it is packed.
    fn long() -> (Runs, Vec<(u64, Location)>) {
        let (mut runs, mut all) = (Runs::default(), Vec::new());
        for entry in (1..9000).filter(|entry| entry % 4 > 0) {
            for ordinal in 0..(entry % 3 * 40) as u32 + 1 {
                let place = Location { entry, ordinal };
                all.push((runs.push(place, 1_000_000 - entry % 7, 10 + u64::from(ordinal)), place));
            }
        }
        (runs, all)
    }

    #[test]
    fn a_long_queue_has_its_messages_where_they_lie() {
        let (mut runs, mut all) = long();
        all.retain(|(number, place)| {
            let stays = number % 3 > 0 && place.entry % 10 > 0;
            if !stays {
                assert_eq!(runs.remove(*number), Some(place.entry));
            }
            stays
        });
        let again = restored(&runs);
        for runs in [runs, again] {
            assert_eq!(runs.len(), all.len() as u64);
            let mut at = 0;
            for (number, place) in &all {
                assert_eq!((runs.next(at), runs.place(*number), runs.has(*place)), (Some(*number), Some(*place), true));
                at = number + 1;
            }
            assert_eq!(runs.next(at), None);
            assert!(!runs.has(Location { entry: 10, ordinal: 0 }));
            assert_eq!(runs.entries().map(|(_, count)| u64::from(count)).sum::<u64>(), runs.len());
            assert_eq!(runs.entries_from(0).map(|(_, bytes)| bytes).sum::<u64>(), runs.bytes());
        }
    }
}
