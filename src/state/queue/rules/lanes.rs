//! Which messages have which priority: an index beside the queue, whose numbers stay in the order of arrival.

use std::{collections::BTreeMap, sync::Arc};

use ferrymq_pages::{At, PageStore, Row, Table, Unpacker, put_number};
use ferrymq_wire::{Fields, Malformed, Write};

use crate::{
    Queue,
    runs::Runs,
    saved::Pieces,
    values::{ensure, read_value, restore_rows, save_rows, write_value},
};

/// The priority that messages were stored with; none for the queue's default.
pub(crate) type Lane = Option<u8>;

/// A bit for each of 64 numbers; one at least is set.
#[derive(Debug, Clone)]
struct Word {
    index: u64,
    bits: u64,
}

impl Word {
    fn next(&self, number: u64) -> Option<u64> {
        let bits = if self.index == number / 64 { self.bits & (u64::MAX << (number % 64)) } else { self.bits };
        (bits > 0).then(|| self.index * 64 + u64::from(bits.trailing_zeros()))
    }
}

impl Row for Word {
    fn key(&self) -> u64 {
        self.index
    }

    fn pack(&self, before: Option<&Self>, out: &mut Vec<u8>) {
        put_number(out, self.index.wrapping_sub(before.map_or(0, Row::key)));
        put_number(out, self.bits);
    }

    fn unpack(before: Option<&Self>, from: &mut Unpacker<'_>) -> Option<Self> {
        Some(Self { index: from.number()?.wrapping_add(before.map_or(0, Row::key)), bits: from.number()? })
    }
}

/// Empty until a message has a non-default priority, and empty again once all messages from then on are removed.
#[derive(Debug, Clone)]
pub(crate) struct Lanes {
    /// Messages before this one are in the default lane without being listed.
    since: u64,
    /// No lane is empty.
    lanes: BTreeMap<Lane, Table<Word>>,
    pages: Option<Arc<dyn PageStore>>,
}

impl Lanes {
    pub(super) fn new(pages: Option<Arc<dyn PageStore>>) -> Self {
        Self { since: 0, lanes: BTreeMap::new(), pages }
    }

    pub(super) fn push(&mut self, number: u64, lane: Lane) {
        if self.lanes.is_empty() {
            if lane.is_none() {
                return;
            }
            self.since = number;
        }
        let words = self.lanes.entry(lane).or_insert_with(|| Table::new(self.pages.clone()));
        match words.last_mut().filter(|word| word.index == number / 64) {
            Some(word) => word.bits |= bit(number),
            None => words.push(Word { index: number / 64, bits: bit(number) }),
        }
    }

    pub(super) fn remove(&mut self, number: u64) {
        let Some((lane, at)) = self.find(number) else { return };
        let Some(words) = self.lanes.get_mut(&lane) else { return };
        let left = words.update(at, |word| {
            word.bits &= !bit(number);
            word.bits
        });
        if left == Some(0) {
            words.remove(at);
        }
        if words.is_empty() {
            self.lanes.remove(&lane);
        }
    }

    /// Begins with the highest lane, from which most messages leave.
    fn find(&self, number: u64) -> Option<(Lane, At)> {
        self.lanes.iter().rev().find_map(|(lane, words)| {
            let (at, word) = words.with_key(number / 64)?;
            (word.bits & bit(number) > 0).then_some((*lane, at))
        })
    }

    pub(crate) fn lane_of(&self, number: u64) -> Lane {
        self.find(number)?.0
    }

    /// Returns the lanes that may have messages.
    pub(crate) fn in_use(&self) -> impl Iterator<Item = Lane> {
        self.lanes.keys().copied().filter(Option::is_some).chain([None])
    }

    /// Returns the first message of a lane with this number or a higher one.
    pub(crate) fn next(&self, queue: &Queue, lane: Lane, number: u64) -> Option<u64> {
        let is_unlisted = |number: &u64| self.lanes.is_empty() || *number < self.since;
        if lane.is_none()
            && is_unlisted(&number)
            && let Some(next) = queue.next(number).filter(is_unlisted)
        {
            return Some(next);
        }
        let words = self.lanes.get(&lane)?;
        words.iter_from(words.find_key(number / 64)).find_map(|word| word.next(number))
    }

    pub(super) fn unpacked_pages(&self) -> usize {
        self.lanes.values().map(Table::unpacked_pages).sum()
    }

    pub(super) fn close_pages(&mut self) {
        self.lanes.values_mut().for_each(Table::close);
    }

    pub(super) fn save<E>(&self, out: &mut Pieces<'_, E>) -> Result<(), E> {
        out.fields().write_u64(self.since);
        out.fields().write_u64(self.lanes.len() as u64);
        self.lanes.iter().try_for_each(|(lane, words)| {
            write_value(lane, out.fields());
            save_rows(words, out)
        })
    }

    pub(super) fn restore(
        from: &mut impl Fields,
        runs: &Runs,
        pages: Option<Arc<dyn PageStore>>,
    ) -> Result<Self, Malformed> {
        let (since, mut lanes) = (from.u64("first in a lane")?, BTreeMap::new());
        for position in 0..from.u64("lanes")? {
            let (lane, mut words) = (read_value(from, "lane")?, Table::new(pages.clone()));
            restore_rows(from, "lane", &mut words, |word: &Word| {
                let mut numbers = (0..64).filter(|at| word.bits & bit(*at) > 0).map(|at| word.index * 64 + at);
                word.bits > 0
                    && word.index <= runs.last() / 64
                    && numbers.all(|number| number >= since && runs.place(number).is_some())
            })?;
            ensure(!words.is_empty() && lanes.insert(lane, words).is_none(), "lane", position)?;
        }
        Ok(Self { since, lanes, pages })
    }
}

fn bit(number: u64) -> u64 {
    1 << (number % 64)
}
