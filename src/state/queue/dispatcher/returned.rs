//! A set of requeued or hidden messages. It uses one bit per message, because it may cover all of a long queue.

use std::collections::BTreeMap;

/// A set of numbers.
#[derive(Debug, Default)]
pub(super) struct Returned {
    /// Keyed by message number divided by 64. No word is 0.
    words: BTreeMap<u64, u64>,
    len: u64,
}

impl Returned {
    pub(super) fn insert(&mut self, message: u64) {
        let word = self.words.entry(message / 64).or_default();
        self.len += (!*word >> (message % 64)) & 1;
        *word |= 1_u64 << (message % 64);
    }

    pub(super) fn remove(&mut self, message: u64) {
        let Some(word) = self.words.get_mut(&(message / 64)) else { return };
        self.len -= (*word >> (message % 64)) & 1;
        *word &= !(1_u64 << (message % 64));
        if *word == 0 {
            self.words.remove(&(message / 64));
        }
    }

    pub(super) fn first(&self) -> Option<u64> {
        self.words.first_key_value().map(|(index, word)| *index * 64 + u64::from(word.trailing_zeros()))
    }

    pub(super) fn last(&self) -> Option<u64> {
        self.words.last_key_value().map(|(index, word)| *index * 64 + u64::from(63 - word.leading_zeros()))
    }

    pub(super) fn contains(&self, message: u64) -> bool {
        self.words.get(&(message / 64)).is_some_and(|word| (word >> (message % 64)) & 1 == 1)
    }

    pub(super) fn len(&self) -> u64 {
        self.len
    }

    /// Returns the messages up to `last`, in order.
    pub(super) fn upto(&self, last: u64) -> impl Iterator<Item = u64> {
        let all = self.words.iter().flat_map(|(&index, &word)| {
            (0..64_u64).filter(move |bit| (word >> *bit) & 1 == 1).map(move |bit| index * 64 + bit)
        });
        all.take_while(move |message| *message <= last)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_that_are_ready_again_take_a_bit_each() {
        let mut returned = Returned::default();
        (60..6400).rev().for_each(|message| returned.insert(message));
        assert_eq!((returned.words.len(), returned.first()), (100, Some(60)));
        [60, 62, 64, 9000].into_iter().for_each(|message| returned.remove(message));
        assert_eq!(returned.upto(66).collect::<Vec<_>>(), [61, 63, 65, 66]);
        (0..6399).for_each(|message| returned.remove(message));
        assert_eq!((returned.words.len(), returned.first()), (1, Some(6399)));
    }
}
