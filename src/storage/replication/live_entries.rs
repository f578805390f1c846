//! Live entries, which the log has purged but the state machine needs: their positions, and totals per segment.

use std::{collections::BTreeMap, ops::RangeInclusive, sync::Arc};

use ferrymq_journal::Position;
use ferrymq_pages::{PageStore, Row, Table, Unpacker, put_number, put_signed};

/// Entries that are kept, by their index in the log.
#[derive(Default)]
pub(crate) struct LiveEntries {
    rows: Table<LiveEntry>,
    /// Totals per segment, which show without a scan of the rows that old segments hold no live entry.
    segments: BTreeMap<u64, Lying>,
    /// The last result of [`Self::length_from`], kept up to date.
    counted: Option<Counted>,
}

/// The total length of the entries from an index onwards.
#[derive(Clone, Copy)]
struct Counted {
    from: u64,
    length: u64,
}

/// The totals of one segment's live entries.
struct Lying {
    entries: u64,
    bytes: u64,
    /// `first` and `last` bound the indexes of these entries.
    first: u64,
    last: u64,
}

impl LiveEntries {
    /// Creates an empty table that pages out to `pages`.
    pub(crate) fn new(pages: Arc<dyn PageStore>) -> Self {
        Self { rows: Table::new(Some(pages)), ..Self::default() }
    }

    /// Returns an empty table with the same page store.
    pub(crate) fn emptied(&self) -> Self {
        Self { rows: self.rows.emptied(), ..Self::default() }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Returns whether a page is lost, so that results may be incomplete.
    pub(crate) fn is_broken(&self) -> bool {
        self.rows.is_broken()
    }

    /// Iterates over the entries from `index` onwards, with their positions.
    pub(crate) fn iter_from(&self, index: u64) -> impl Iterator<Item = (u64, Position)> {
        self.rows.iter_from(self.rows.find_key(index)).map(|kept| (kept.index, kept.position))
    }

    /// Returns the term and position of a kept entry.
    pub(crate) fn find(&self, index: u64) -> Option<(u64, Position)> {
        self.rows.look(self.rows.find_key(index), |kept| (kept.index == index).then_some((kept.term, kept.position)))?
    }

    /// Returns an upper bound on the indexes.
    pub(crate) fn last(&self) -> u64 {
        self.segments.values().map(|lying| lying.last).max().unwrap_or(0)
    }

    /// Records an entry at `position`. Returns its previous position, if any.
    pub(crate) fn insert(&mut self, index: u64, term: u64, position: Position) -> Option<Position> {
        let nothing = Lying { entries: 0, bytes: 0, first: index, last: index };
        let lying = self.segments.entry(position.segment).or_insert(nothing);
        lying.entries += 1;
        lying.bytes += position.record_bytes();
        (lying.first, lying.last) = (lying.first.min(index), lying.last.max(index));
        if let Some(counted) = self.counted.as_mut().filter(|counted| counted.from <= index) {
            counted.length += u64::from(position.length);
        }
        let before = self.rows.insert(LiveEntry { index, term, position })?.position;
        went(&mut self.segments, &mut self.counted, index, before);
        Some(before)
    }

    /// Removes an entry and returns its position.
    pub(crate) fn remove(&mut self, index: u64) -> Option<Position> {
        let at = self.rows.find_key(index);
        self.rows.look(at, |kept| kept.index == index).filter(|is_kept| *is_kept)?;
        let before = self.rows.remove(at)?.position;
        went(&mut self.segments, &mut self.counted, index, before);
        Some(before)
    }

    /// Drops the unneeded entries in `among`, and calls `dead` with each position. Uses a callback because after a
    /// restart these are all the obsolete entries in the journal, possibly hundreds of millions.
    pub(crate) fn retain(
        &mut self,
        among: RangeInclusive<u64>,
        needs: impl Fn(u64) -> bool,
        mut dead: impl FnMut(Position),
    ) {
        let Self { rows, segments, counted } = self;
        rows.retain_among(among, |kept| {
            let needed = needs(kept.index);
            if !needed {
                went(segments, counted, kept.index, kept.position);
                dead(kept.position);
            }
            needed
        });
    }

    /// Returns bounds on the indexes of the entries in segments before `segment`, or `None` if there are none.
    pub(crate) fn before(&self, segment: u64) -> Option<(u64, u64)> {
        let old = self.segments.range(..segment).map(|(_, lying)| (lying.first, lying.last));
        old.reduce(|one, other| (one.0.min(other.0), one.1.max(other.1)))
    }

    /// Returns the bytes of all kept entries in the segments that may hold one at or after `index`.
    pub(crate) fn bytes_from(&self, index: u64) -> u64 {
        self.segments.values().filter(|lying| lying.last >= index).map(|lying| lying.bytes).sum()
    }

    /// Returns the total length of the entries from index `from` onwards. The first call scans them all. Later calls
    /// scan only the entries that `from` has passed, unless it moves back.
    pub(crate) fn length_from(&mut self, from: u64) -> u64 {
        let length_of = |(_, position): (u64, Position)| u64::from(position.length);
        let length: u64 = match self.counted.filter(|counted| counted.from <= from) {
            Some(counted) => {
                let passed = self.iter_from(counted.from).take_while(|(index, _)| *index < from);
                counted.length.saturating_sub(passed.map(length_of).sum())
            }
            None => self.iter_from(from).map(length_of).sum(),
        };
        self.counted = Some(Counted { from, length });
        length
    }
}

/// Subtracts the entry at `position` from the totals.
fn went(segments: &mut BTreeMap<u64, Lying>, counted: &mut Option<Counted>, index: u64, position: Position) {
    if let Some(counted) = counted.as_mut().filter(|counted| counted.from <= index) {
        counted.length = counted.length.saturating_sub(u64::from(position.length));
    }
    let Some(lying) = segments.get_mut(&position.segment) else { return };
    lying.entries = lying.entries.saturating_sub(1);
    lying.bytes = lying.bytes.saturating_sub(position.record_bytes());
    if lying.entries == 0 {
        segments.remove(&position.segment);
    }
}

/// An entry that is kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct LiveEntry {
    /// Its index in the log.
    index: u64,
    /// The term of the leader that appended it.
    term: u64,
    position: Position,
}

/// Usually packs into five bytes if the previous row precedes it in the same segment.
impl Row for LiveEntry {
    fn key(&self) -> u64 {
        self.index
    }

    fn pack(&self, before: Option<&Self>, out: &mut Vec<u8>) {
        let (index, segment, end) = ends(before);
        let Position { segment: in_segment, offset, length } = self.position;
        put_number(out, self.index.wrapping_sub(index));
        put_signed(out, in_segment.wrapping_sub(segment).cast_signed());
        put_signed(out, offset.wrapping_sub(end).cast_signed());
        // Terms seldom change.
        let has_changed = before.is_none_or(|before| before.term != self.term);
        put_number(out, u64::from(length) << 1 | u64::from(has_changed));
        if has_changed {
            put_number(out, self.term);
        }
    }

    fn unpack(before: Option<&Self>, from: &mut Unpacker<'_>) -> Option<Self> {
        let (index, segment, end) = ends(before);
        let index = index.wrapping_add(from.number()?);
        let segment = segment.wrapping_add(from.signed()?.cast_unsigned());
        let offset = end.wrapping_add(from.signed()?.cast_unsigned());
        let length = from.number()?;
        let term = if length & 1 == 1 { from.number()? } else { before?.term };
        let length = u32::try_from(length >> 1).ok()?;
        Some(Self { index, term, position: Position { segment, offset, length } })
    }
}

/// Returns an entry's index, segment and approximate end offset, or zeros for `None`.
fn ends(kept: Option<&LiveEntry>) -> (u64, u64, u64) {
    kept.map_or((0, 0, 0), |kept| {
        let Position { segment, offset, length } = kept.position;
        (kept.index, segment, offset.wrapping_add(length.into()))
    })
}

#[cfg(test)]
mod tests {
    use std::sync::{
        Mutex,
        atomic::{AtomicUsize, Ordering},
    };

    use bytes::Bytes;
    use ferrymq_pages::Slot;

    use super::*;

    /// Pages in memory, which counts how often one is read.
    #[derive(Debug, Default)]
    struct Shelf {
        pages: Mutex<Vec<Bytes>>,
        read: AtomicUsize,
    }

    impl PageStore for Shelf {
        fn put(&self, page: &[u8]) -> Option<Slot> {
            let mut pages = self.pages.lock().unwrap();
            pages.push(Bytes::copy_from_slice(page));
            Some(Slot { offset: pages.len() as u64 - 1, length: page.len() as u32, checksum: 0 })
        }

        fn get(&self, slot: Slot) -> Option<Bytes> {
            self.read.fetch_add(1, Ordering::Relaxed);
            self.pages.lock().unwrap().get(slot.offset as usize).cloned()
        }

        fn free(&self, _: Slot) {}

        fn is_broken(&self) -> bool {
            false
        }
    }

    /// It is asked every second, with the log locked: nothing is appended meanwhile.
    #[test]
    fn that_old_segments_hold_nothing_is_known_without_going_through_all_that_is_kept() {
        let shelf = Arc::new(Shelf::default());
        let mut kept = LiveEntries::new(shelf.clone());
        for index in 0..100_000 {
            kept.insert(index, 1, Position { segment: 7, offset: index * 144, length: 100 });
        }
        assert!(!shelf.pages.lock().unwrap().is_empty());
        let before = shelf.read.load(Ordering::Relaxed);
        assert_eq!((kept.before(7), kept.before(8)), (None, Some((0, 99_999))));
        assert_eq!(kept.bytes_from(0), 100_000 * 136);
        assert_eq!(shelf.read.load(Ordering::Relaxed), before);
    }

    /// It is asked every few seconds, with the log locked, for as long as the archive is out of reach.
    #[test]
    fn what_waits_for_the_archive_is_counted_without_going_through_it_again() {
        let at = |index: u64, length| Position { segment: 7, offset: index * 144, length };
        let shelf = Arc::new(Shelf::default());
        let mut kept = LiveEntries::new(shelf.clone());
        assert_eq!(kept.length_from(10), 0);
        for index in 0..100_000 {
            kept.insert(index, 1, at(index, 100));
        }
        let before = shelf.read.load(Ordering::Relaxed);
        assert_eq!((kept.length_from(10), kept.length_from(20)), (9_999_000, 9_998_000));
        assert!(shelf.read.load(Ordering::Relaxed) - before < 10);
        // Written again, given free, and not wanted by another state; before that index, and from it on.
        for first in [0, 20] {
            kept.insert(first, 1, at(first, 40));
            kept.remove(first + 1);
            kept.retain(0..=u64::MAX, |index| index != first + 2, |_| ());
        }
        assert_eq!(kept.length_from(20), 9_998_000 - 260);
        assert_eq!(kept.length_from(0), 10_000_000 - 520);
    }

    #[test]
    fn what_lies_in_old_segments_is_counted_however_it_comes_and_goes() {
        let at = |segment, offset| Position { segment, offset, length: 100 };
        let mut kept = LiveEntries::default();
        for index in 1..=10 {
            assert_eq!(kept.insert(index, 1, at(index / 4, index * 144)), None);
        }
        let record = at(0, 0).record_bytes();
        assert_eq!((kept.before(0), kept.before(1), kept.before(2)), (None, Some((1, 3)), Some((1, 7))));
        assert_eq!((kept.bytes_from(0), kept.bytes_from(8)), (10 * record, 3 * record));
        // Written again, given free, and not wanted by another state.
        assert_eq!(kept.insert(1, 1, at(9, 64)), Some(at(0, 144)));
        assert_eq!((kept.remove(2), kept.remove(2)), (Some(at(0, 288)), None));
        let mut dead = Vec::new();
        kept.retain(2..=3, |index| index != 3, |position| dead.push(position));
        assert_eq!(dead, [at(0, 432)]);
        assert_eq!((kept.before(1), kept.bytes_from(0)), (None, 8 * record));
        assert_eq!(kept.find(1), Some((1, at(9, 64))));
    }

    #[test]
    fn what_is_kept_is_read_as_it_was_written_wherever_it_lies() {
        let at = |segment, offset, length| Position { segment, offset, length };
        let all = [
            LiveEntry { index: 7, term: 1, position: at(3, 4096, 100) },
            LiveEntry { index: 8, term: 1, position: at(3, 4240, 100) },
            LiveEntry { index: 9, term: 4, position: at(2, 64, u32::MAX) },
            LiveEntry { index: u64::MAX, term: u64::MAX, position: at(u64::MAX, u64::MAX, 0) },
        ];
        let mut out = Vec::new();
        let mut before = None;
        for kept in &all {
            kept.pack(before, &mut out);
            before = Some(kept);
        }
        let mut from = Unpacker::new(&out);
        let mut before = None;
        for kept in all {
            before = LiveEntry::unpack(before.as_ref(), &mut from);
            assert_eq!(before, Some(kept));
        }
    }
}
