//! Message numbers stored as ranges, because messages that are settled together are usually consecutive.

use std::ops::Range;

use bytes::BytesMut;
use ferrymq_wire::{Malformed, Reader, Write};
use serde::{Deserialize, Serialize};

/// Bytes of a range.
const RANGE_BYTES: usize = 12;

/// Numbers of messages, in the order in which they were given.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Numbers {
    /// The first number and the length of each range.
    ranges: Vec<(u64, u32)>,
}

impl Numbers {
    /// Compresses `numbers` into ranges.
    #[must_use]
    pub fn of(numbers: &[u64]) -> Self {
        let mut ranges: Vec<(u64, u32)> = Vec::new();
        for number in numbers {
            match ranges.last_mut() {
                Some((first, count)) if first.checked_add(u64::from(*count)) == Some(*number) && *count < u32::MAX => {
                    *count += 1;
                }
                _ => ranges.push((*number, 1)),
            }
        }
        Self { ranges }
    }

    /// Iterates over the numbers.
    pub fn iter(&self) -> impl Iterator<Item = u64> + '_ {
        self.ranges.iter().flat_map(|(first, count)| *first..first.saturating_add(u64::from(*count)))
    }

    /// First number and count of each range.
    pub(crate) fn ranges(&self) -> &[(u64, u32)] {
        &self.ranges
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        out.reserve(4 + self.ranges.len() * RANGE_BYTES);
        out.write_u32(u32::try_from(self.ranges.len()).unwrap_or(u32::MAX));
        for (first, count) in &self.ranges {
            out.write_u64(*first);
            out.write_u32(*count);
        }
    }

    pub(crate) fn decode(from: &mut Reader) -> Result<Self, Malformed> {
        let count = from.u32("ranges")? as usize;
        let mut ranges = Vec::with_capacity(count.min(from.left() / RANGE_BYTES));
        for _ in 0..count {
            ranges.push((from.u64("first")?, from.u32("count")?));
        }
        Ok(Self { ranges })
    }
}

/// Returns the last number of a set within `range`, by bisection. `next` returns the set's first number at or after its
/// argument.
pub(crate) fn last_in(mut range: Range<u64>, next: impl Fn(u64) -> Option<u64>) -> Option<u64> {
    // The result is usually near the end, and a probe far from there may read a page.
    let (mut found, mut step) = (None, 1_u64);
    while !range.is_empty() {
        let probe = range.end - step.min((range.end - range.start).div_ceil(2));
        match next(probe).filter(|number| (probe..range.end).contains(number)) {
            Some(number) => (found, range.start) = (Some(number), number + 1),
            None => (range.end, step) = (probe, step.saturating_mul(4)),
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_kept_in_their_order() {
        let numbers = [5, 6, 7, 2, 3, 9, 9];
        let ranges = Numbers::of(&numbers);
        assert_eq!(ranges.ranges(), [(5, 3), (2, 2), (9, 1), (9, 1)]);
        assert_eq!(ranges.iter().collect::<Vec<_>>(), numbers);
        let mut out = BytesMut::new();
        ranges.encode(&mut out);
        assert_eq!(Numbers::decode(&mut Reader::new(out.freeze())), Ok(ranges));
    }
}
