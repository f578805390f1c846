//! A letter, which is a message in transit to other queues, and a paged schedule of letters.

use std::sync::Arc;

use ferrymq_pages::{At, PageStore, Row, Table, Unpacker, put_number, put_signed};

use crate::{Location, QueueId, Target, numbers::last_in, operation::Reason};

/// The low bits of a key in a schedule, which order the letters that are due in the same millisecond.
const TIE_BITS: u32 = 20;
/// In the year 2248. A later time counts as this one, so that keys never overflow.
const LATEST: u64 = 1 << 43;
/// Rows that may be outside the pages, where they are never packed.
const LAST_ROWS: usize = 256;
/// A packed letter has its kind and its epoch in one number. The kind is below this.
const KINDS: u64 = 32;

#[derive(Debug, Clone, Copy)]
pub(crate) struct Letter {
    /// In a schedule, the due time and a tie-breaker; in a flow, the sequence.
    pub(crate) key: u64,
    /// The source queue, and the message's number in it. The number is 0 if that queue refused the message.
    pub(crate) origin: QueueId,
    pub(crate) number: u64,
    pub(crate) place: Location,
    /// `Done` for a delayed message.
    pub(crate) reason: Reason,
    /// When it died.
    pub(crate) time: u64,
    /// Its approximate size.
    pub(crate) bytes: u32,
    /// The only target for a retry, if other queues got their own copies.
    pub(crate) only: Option<Target>,
    /// The epoch of its origin in which its target was found; 0 until then.
    pub(crate) epoch: u32,
}

impl Letter {
    pub(crate) fn new(origin: QueueId, number: u64, place: Location, bytes: u64) -> Self {
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        Self { key: 0, origin, number, place, reason: Reason::Done, time: 0, bytes, only: None, epoch: 0 }
    }

    pub(crate) fn due(&self) -> u64 {
        self.key >> TIE_BITS
    }

    /// The fields that are packed as differences.
    fn wide_fields(&self) -> [u64; 6] {
        let only = self.only.map_or(0, |only| only.queue.get());
        [self.key, self.origin.get(), self.number, self.place.entry, self.time, only]
    }
}

/// A letter that follows a similar one packs into about ten bytes.
impl Row for Letter {
    fn key(&self) -> u64 {
        self.key
    }

    fn pack(&self, before: Option<&Self>, out: &mut Vec<u8>) {
        for (field, before) in self.wide_fields().into_iter().zip(before.map_or([0; 6], Self::wide_fields)) {
            put_signed(out, field.wrapping_sub(before).cast_signed());
        }
        let kind = self.reason as u64 * 2 + u64::from(self.only.is_some_and(|only| only.is_delayed));
        put_number(out, u64::from(self.epoch) * KINDS + kind);
        put_number(out, self.place.ordinal.into());
        put_number(out, self.bytes.into());
    }

    fn unpack(before: Option<&Self>, from: &mut Unpacker<'_>) -> Option<Self> {
        let mut fields = before.map_or([0; 6], Self::wide_fields);
        for field in &mut fields {
            *field = field.wrapping_add_signed(from.signed()?);
        }
        let [key, origin, number, entry, time, only] = fields;
        let (epoch, kind) = from.number().map(|both| (both / KINDS, both % KINDS))?;
        Some(Self {
            key,
            origin: QueueId::new(origin)?,
            number,
            place: Location { entry, ordinal: from.number()?.try_into().ok()? },
            reason: Reason::from_number(kind / 2)?,
            time,
            bytes: from.number()?.try_into().ok()?,
            only: QueueId::new(only).map(|queue| Target { queue, is_delayed: kind % 2 == 1 }),
            epoch: epoch.try_into().ok()?,
        })
    }
}

/// Letters ordered by due time, then by arrival.
#[derive(Debug, Clone)]
pub(crate) struct Schedule {
    pub(crate) rows: Table<Letter>,
}

impl Schedule {
    pub(super) fn new(pages: Option<Arc<dyn PageStore>>) -> Self {
        Self { rows: Table::new(pages) }
    }

    pub(crate) fn insert(&mut self, due: u64, letter: Letter) {
        let mut start = due.min(LATEST) << TIE_BITS;
        let last = self.rows.last_that(|_| true).map(|last| last.key);
        loop {
            let end = start + (1 << TIE_BITS);
            if last.is_none_or(|last| last < end) {
                return self.rows.push(Letter { key: last.map_or(start, |last| start.max(last + 1)), ..letter });
            }
            let next = |key| self.rows.look(self.rows.find_key(key), Row::key);
            let taken = next(start).and_then(|first| last_in(first..end, next));
            let key = taken.map_or(start, |taken| taken + 1);
            if key < end {
                self.rows.insert(Letter { key, ..letter });
                return self.rows.page_last(LAST_ROWS);
            }
            start = end;
        }
    }

    pub(crate) fn remove(&mut self, key: u64) -> Option<Letter> {
        let (at, _) = self.rows.with_key(key)?;
        self.rows.remove(at)
    }

    pub(crate) fn last_due(&self) -> Option<u64> {
        self.rows.last_that(|_| true).as_ref().map(Letter::due)
    }

    pub(crate) fn next_due(&self) -> Option<u64> {
        self.rows.look(At::FIRST, Letter::due)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_schedule_is_packed_and_ordered_by_time_and_then_by_arrival() {
        let mut schedule = Schedule::new(None);
        let mut all: Vec<(u64, u64)> = (0..8000).map(|number| (1000 - number * 7 % 601, number)).collect();
        for (due, number) in &all {
            schedule.insert(*due, Letter::new(QueueId::MIN, *number, Location { entry: *number, ordinal: 0 }, 1));
        }
        all.sort_unstable();
        assert!(schedule.rows.iter().map(|letter| (letter.due(), letter.number)).eq(all));
        assert!((1..=ferrymq_pages::Sizes::default().open_pages + 1).contains(&schedule.rows.unpacked_pages()));
    }
}
