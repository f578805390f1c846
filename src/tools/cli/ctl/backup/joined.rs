//! Checks that the parts of a log are contiguous.

use std::collections::BTreeMap;

use ferrymq_archive::{Base, LogPart};

/// The ranges of a log that bases record as missing from the archive.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Gaps(BTreeMap<u64, u64>);

impl Gaps {
    /// The gaps that these bases end.
    pub(super) fn of(bases: &[Base]) -> Self {
        Self(bases.iter().filter_map(|base| Some((base.gap?.from, base.index + 1))).collect())
    }

    /// Returns whether known gaps cover all entries in `from..before`.
    pub(super) fn cover(&self, from: u64, before: u64) -> bool {
        self.behind(from) >= before
    }

    /// Returns the first index at or after `from` that should be in the archive.
    pub(super) fn behind(&self, from: u64) -> u64 {
        let mut at = from;
        while let Some(next) = self.0.get(&at).copied().filter(|next| *next > at) {
            at = next;
        }
        at
    }
}

/// How far a log was read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Joined {
    /// The next expected index; unknown after an unreadable part.
    next: Option<u64>,
    /// The term of the entry before `next`, if known.
    term: Option<u64>,
}

/// A discontinuity in a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Break {
    /// The entries `from..before` are missing.
    Hole { from: u64, before: u64 },
    /// A part belongs to a different history than the previous part.
    Terms { before: u64, said: u64 },
}

impl Joined {
    /// Starts a check that expects the index `next` first, or any index if it is `None`.
    pub(super) fn new(next: Option<u64>) -> Self {
        Self { next, term: None }
    }

    /// Returns the next expected index, if known.
    pub(super) fn next(&self) -> Option<u64> {
        self.next
    }

    /// Advances past `part`. Returns a break if it does not continue the previous part.
    pub(super) fn take(&mut self, part: &LogPart) -> Option<Break> {
        let (next, term) = (self.next, self.term);
        if next.is_none_or(|next| next < part.next()) {
            self.next = Some(part.next());
            self.term = part.entries.last().map(|entry| entry.term).or(self.term);
        }
        let next = next?;
        if part.first > next {
            return Some(Break::Hole { from: next, before: part.first });
        }
        let before = term.filter(|_| part.first == next)?;
        (before != part.term_before).then_some(Break::Terms { before, said: part.term_before })
    }

    /// Advances past an unreadable part.
    pub(super) fn pass_over(&mut self) {
        *self = Self::new(None);
    }
}

#[cfg(test)]
mod tests {
    use ferrymq_archive::Entry;

    use super::*;

    fn part(first: u64, entries: usize, term_before: u64, term: u64) -> LogPart {
        LogPart { group: 1, first, term_before, entries: vec![Entry { term, time: 1, command: None }; entries] }
    }

    #[test]
    fn parts_that_follow_or_overlap_join() {
        let mut joined = Joined::new(Some(3));
        assert_eq!(joined.take(&part(1, 5, 0, 1)), None);
        assert_eq!(joined.take(&part(6, 5, 1, 2)), None);
        assert_eq!(joined.take(&part(8, 1, 1, 1)), None, "one that is in another");
        assert_eq!(joined.next(), Some(11));
    }

    #[test]
    fn a_hole_is_found_once() {
        let mut joined = Joined::new(Some(0));
        assert_eq!(joined.take(&part(2, 2, 0, 1)), Some(Break::Hole { from: 0, before: 2 }));
        assert_eq!(joined.take(&part(4, 2, 1, 1)), None);
        assert_eq!(joined.take(&part(9, 2, 1, 1)), Some(Break::Hole { from: 6, before: 9 }));
    }

    #[test]
    fn gaps_that_follow_each_other_are_one() {
        let gaps = Gaps([(6, 8), (8, 20), (30, 31)].into());
        assert!(gaps.cover(6, 20) && gaps.cover(8, 12) && gaps.cover(30, 31));
        assert!(!gaps.cover(6, 21) && !gaps.cover(7, 8) && !Gaps::default().cover(6, 8));
    }

    #[test]
    fn behind_what_could_not_be_read_anything_may_come() {
        let mut joined = Joined::new(Some(0));
        joined.pass_over();
        assert_eq!(joined.take(&part(9, 2, 1, 1)), None);
        assert_eq!(joined.next(), Some(11));
    }

    #[test]
    fn a_part_of_another_history_is_found() {
        let mut joined = Joined::new(None);
        joined.take(&part(0, 2, 0, 3));
        assert_eq!(joined.take(&part(2, 2, 2, 4)), Some(Break::Terms { before: 3, said: 2 }));
    }
}
