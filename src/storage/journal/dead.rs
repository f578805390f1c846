//! Records that opening found dead, counted by segment.

use std::collections::BTreeMap;

use crate::Position;

/// Collects the records that recovery finds dead, until there is a journal to call
/// [`Journal::release_found`](crate::Journal::release_found) on. Keeps only counts per segment: there may be hundreds
/// of millions, and their positions would not fit into memory.
#[derive(Debug, Default)]
pub struct FoundDead {
    pub(crate) segments: BTreeMap<u64, Count>,
}

/// A number of records in one segment, and their size including headers.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Count {
    pub(crate) records: u64,
    pub(crate) bytes: u64,
}

impl Extend<Position> for FoundDead {
    fn extend<T: IntoIterator<Item = Position>>(&mut self, positions: T) {
        for position in positions {
            let count = self.segments.entry(position.segment).or_default();
            count.records += 1;
            count.bytes += position.record_bytes();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record_bytes;

    #[test]
    fn dead_records_take_memory_for_each_segment_and_not_for_each_record() {
        let mut dead = FoundDead::default();
        dead.extend((0..2000).map(|record| Position { segment: 7 + record % 2, offset: 64 * record, length: 8 }));
        let half = Count { records: 1000, bytes: 1000 * record_bytes(8) };
        assert_eq!(dead.segments, BTreeMap::from([(7, half), (8, half)]));
    }
}
