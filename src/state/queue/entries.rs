//! Tracks which entries of a shard's log are still needed because they hold live messages.

use std::collections::BTreeMap;

/// Entries per chunk: as many as one byte can index.
const CHUNK: u64 = 256;
/// The maximum number of entries in a chunk's list form. Even with spare capacity, the list is never larger than an
/// array of all counts.
const FEW: u16 = 64;

/// The reference count of each entry: its live messages, whatever else it contains. A chunk with any needed entry takes
/// about 110 bytes in the map. If one of its entries has several messages, it takes up to 32 more per needed entry, and
/// at most 1 KiB. A chunk's past contents cost nothing, because a slow queue's messages stay for a long time among
/// those of a busy one.
#[derive(Debug, Default, Clone)]
pub(crate) struct Entries {
    chunks: BTreeMap<u64, Chunk>,
    /// The number of needed entries.
    needed: u64,
    /// The positions of the requests that were not applied, for entries that have any.
    left_out: BTreeMap<u64, Box<[u32]>>,
}

#[derive(Debug, Clone)]
struct Chunk {
    live: Live,
    /// How many entries have at least one message, and at least two.
    needed: u16,
    several: u16,
}

impl Chunk {
    const EMPTY: Self = Self { live: Live::NONE, needed: 0, several: 0 };

    /// Changes the count of the entry at `at` from `before` to `live`.
    fn change(&mut self, at: u8, before: u32, live: u32) {
        self.needed = self.needed + u16::from(live > 0) - u16::from(before > 0);
        self.several = self.several + u16::from(live > 1) - u16::from(before > 1);
        if live > before {
            self.widen();
            self.live.set(at, live);
        } else {
            self.live.set(at, live);
            self.narrow();
        }
    }

    /// Switches to a representation that can hold the counts.
    fn widen(&mut self) {
        match self.live {
            Live::Ones(_) if self.several == 0 => {}
            Live::Ones(_) if self.needed <= FEW => self.live.turn_into(Live::Few(Vec::new())),
            Live::Few(_) if self.needed <= FEW => {}
            Live::Ones(_) | Live::Few(_) => self.live.turn_into(Live::Many(Box::new([0; CHUNK as usize]))),
            Live::Many(_) => {}
        }
    }

    /// Frees memory. Returns to the list form only well below its limit, or else every added or removed entry would
    /// change the form.
    fn narrow(&mut self) {
        match &mut self.live {
            Live::Few(_) | Live::Many(_) if self.several == 0 => self.live.turn_into(Live::NONE),
            Live::Many(_) if self.needed <= FEW / 2 => self.live.turn_into(Live::Few(Vec::new())),
            Live::Few(list) if list.len() * 4 < list.capacity() => list.shrink_to(list.len() * 2),
            _ => {}
        }
    }
}

/// Message counts, by the entry's offset in its chunk.
#[derive(Debug, Clone)]
enum Live {
    /// One bit per entry, if no entry has more than one message.
    Ones([u64; CHUNK as usize / 64]),
    /// The entries that have messages, in order.
    Few(Vec<(u8, u32)>),
    Many(Box<[u32; CHUNK as usize]>),
}

impl Live {
    const NONE: Self = Self::Ones([0; CHUNK as usize / 64]);

    fn get(&self, at: u8) -> u32 {
        match self {
            Self::Ones(words) => words.get(usize::from(at / 64)).map_or(0, |word| (word >> (at % 64) & 1) as u32),
            Self::Few(list) => {
                let found = list.binary_search_by_key(&at, |(at, _)| *at).ok();
                found.and_then(|found| list.get(found)).map_or(0, |(_, live)| *live)
            }
            Self::Many(counts) => counts.get(usize::from(at)).copied().unwrap_or(0),
        }
    }

    fn set(&mut self, at: u8, live: u32) {
        match self {
            Self::Ones(words) => {
                if let Some(word) = words.get_mut(usize::from(at / 64)) {
                    *word = *word & !(1 << (at % 64)) | u64::from(live > 0) << (at % 64);
                }
            }
            Self::Few(list) => match list.binary_search_by_key(&at, |(at, _)| *at) {
                Ok(found) if live == 0 => {
                    list.remove(found);
                }
                Ok(found) => {
                    if let Some((_, count)) = list.get_mut(found) {
                        *count = live;
                    }
                }
                Err(place) if live > 0 => list.insert(place, (at, live)),
                Err(_) => {}
            },
            Self::Many(counts) => {
                if let Some(count) = counts.get_mut(usize::from(at)) {
                    *count = live;
                }
            }
        }
    }

    /// Converts to the representation of `empty`, which must be able to hold the counts.
    fn turn_into(&mut self, empty: Self) {
        match std::mem::replace(self, empty) {
            Self::Ones(words) => {
                for (first, mut word) in (0..=u8::MAX).step_by(64).zip(words) {
                    while word != 0 {
                        self.set(first + word.trailing_zeros() as u8, 1);
                        word &= word - 1;
                    }
                }
            }
            Self::Few(list) => list.into_iter().for_each(|(at, live)| self.set(at, live)),
            Self::Many(counts) => (0..=u8::MAX).zip(counts.iter()).for_each(|(at, live)| self.set(at, *live)),
        }
    }
}

impl Entries {
    /// Adds `messages` to the reference count of `entry`.
    pub(crate) fn hold(&mut self, entry: u64, messages: u32) {
        let chunk = self.chunks.entry(entry / CHUNK).or_insert(Chunk::EMPTY);
        let at = (entry % CHUNK) as u8;
        let before = chunk.live.get(at);
        self.needed += u64::from(before == 0 && messages > 0);
        // A snapshot may claim any count; a genuine one never has more messages than fit into an entry.
        chunk.change(at, before, before.saturating_add(messages));
    }

    /// Subtracts `messages` from the reference count of `entry`. Returns whether the entry is no longer needed.
    pub(crate) fn let_go(&mut self, entry: u64, messages: u32) -> bool {
        let Some(chunk) = self.chunks.get_mut(&(entry / CHUNK)) else { return false };
        let at = (entry % CHUNK) as u8;
        let before = chunk.live.get(at);
        if before == 0 {
            return false;
        }
        let live = before.saturating_sub(messages);
        chunk.change(at, before, live);
        if live > 0 {
            return false;
        }
        self.needed -= 1;
        if chunk.needed == 0 {
            self.chunks.remove(&(entry / CHUNK));
        }
        true
    }

    /// Whether `entry` holds live messages.
    pub(crate) fn needs(&self, entry: u64) -> bool {
        self.chunks.get(&(entry / CHUNK)).is_some_and(|chunk| chunk.live.get((entry % CHUNK) as u8) > 0)
    }

    /// How many entries are needed.
    pub(crate) fn needed(&self) -> u64 {
        self.needed
    }

    /// Records that `requests` of `entry` were not applied, so their messages do not count.
    pub(crate) fn leave_out(&mut self, entry: u64, requests: Vec<u32>) {
        self.left_out.insert(entry, requests.into());
    }

    /// Returns the requests of `entry` that were not applied.
    pub(crate) fn left_out(&self, entry: u64) -> &[u32] {
        self.left_out.get(&entry).map(AsRef::as_ref).unwrap_or_default()
    }

    /// Subtracts `messages` from the reference count of `entry`. If it is no longer needed, forgets it and adds it to
    /// `freed`.
    pub(crate) fn release(&mut self, entry: u64, messages: u32, freed: &mut Vec<u64>) {
        if self.let_go(entry, messages) {
            self.left_out.remove(&entry);
            freed.push(entry);
        }
    }

    /// Returns all needed entries that have requests that were not applied.
    pub(crate) fn all_left_out(&self) -> impl Iterator<Item = (u64, &[u32])> {
        self.left_out.iter().map(|(entry, requests)| (*entry, &**requests))
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::any};

    use super::*;

    /// What the chunks have allocated, beside their places in the map.
    fn bytes(entries: &Entries) -> usize {
        let of = |chunk: &Chunk| match &chunk.live {
            Live::Ones(_) => 0,
            Live::Few(list) => list.capacity() * size_of::<(u8, u32)>(),
            Live::Many(_) => size_of::<[u32; CHUNK as usize]>(),
        };
        entries.chunks.values().map(of).sum()
    }

    #[test]
    fn an_entry_is_needed_until_its_last_message_goes() {
        let mut entries = Entries::default();
        entries.hold(7, 2);
        entries.hold(700, 1);
        assert!(entries.needs(7) && entries.needs(700) && !entries.needs(8));
        assert_eq!(entries.needed(), 2);
        assert!(!entries.let_go(7, 1));
        assert!(entries.let_go(7, 1));
        assert!(!entries.needs(7));
        assert!(!entries.let_go(7, 1));
        assert!(entries.let_go(700, 1));
        assert!(entries.chunks.is_empty() && entries.needed() == 0);
    }

    #[test]
    fn an_entry_with_many_messages_lies_among_those_with_one() {
        let mut entries = Entries::default();
        (0..CHUNK).for_each(|entry| entries.hold(entry, 1));
        entries.hold(64, 300);
        assert!(entries.needs(63) && entries.needs(64) && entries.needs(255));
        assert!(entries.let_go(63, 1) && !entries.let_go(63, 1));
        assert!(!entries.let_go(64, 300) && entries.let_go(64, 1));
        assert!(!entries.needs(64) && entries.needs(65));
    }

    /// A busy queue has three messages in each entry, and is consumed so many entries later. A slow one has some in a few.
    #[test]
    fn what_stays_between_the_messages_of_a_busy_queue_costs_nothing_of_theirs() {
        const CHUNKS: u64 = 20;
        for behind in [0_u64, 10, 100, 1000] {
            for (every, stay, most_each) in [(256, 1, 0), (2, 1, 0), (256, 2, 32), (16, 2, 32), (4, 2, 16)] {
                let mut entries = Entries::default();
                for entry in 0..CHUNKS * CHUNK + behind {
                    if entry < CHUNKS * CHUNK {
                        let slow = if entry.is_multiple_of(every) { stay } else { 0 };
                        (0..3 + slow).for_each(|_| entries.hold(entry, 1));
                    }
                    if let Some(consumed) = entry.checked_sub(behind) {
                        entries.let_go(consumed, 1);
                        entries.let_go(consumed, 2);
                    }
                }
                assert_eq!(entries.needed(), CHUNKS * CHUNK / every);
                let (bytes, most) = (bytes(&entries) as u64, entries.needed() * most_each);
                assert!(bytes <= most, "{bytes} bytes for {stay} in every {every}, {behind} behind");
            }
        }
    }

    #[test]
    fn a_dense_backlog_costs_a_bit_or_four_bytes_an_entry() {
        assert!(size_of::<Chunk>() <= 48);
        for (messages, each) in [(1, 0), (5, 4)] {
            let mut entries = Entries::default();
            (0..10 * CHUNK).for_each(|entry| entries.hold(entry, messages));
            assert_eq!(bytes(&entries) as u64, 10 * CHUNK * each);
        }
    }

    proptest::proptest! {
        /// Each step is for a stretch of entries, so that chunks fill and empty.
        #[test]
        fn entries_are_counted_as_by_a_plain_map(
            steps in vec((any::<bool>(), 0..2 * CHUNK, 1..CHUNK, 1..6_usize, 1..4_u32), 1..40),
        ) {
            let (mut entries, mut model) = (Entries::default(), BTreeMap::<u64, u32>::new());
            for (holds, first, length, every, messages) in steps {
                for entry in (first..first + length).step_by(every) {
                    let before = model.remove(&entry).unwrap_or(0);
                    let live = if holds { before + messages } else { before.saturating_sub(messages) };
                    if live > 0 {
                        model.insert(entry, live);
                    }
                    if holds {
                        entries.hold(entry, messages);
                    } else {
                        assert_eq!(entries.let_go(entry, messages), before > 0 && live == 0);
                    }
                    assert!(bytes(&entries) <= (32 * model.len()).min(1024 * entries.chunks.len()));
                }
                assert_eq!(entries.needed(), model.len() as u64);
                assert!(entries.chunks.values().all(|chunk| chunk.needed > 0));
                for entry in 0..3 * CHUNK {
                    let chunk = entries.chunks.get(&(entry / CHUNK));
                    let live = chunk.map_or(0, |chunk| chunk.live.get((entry % CHUNK) as u8));
                    assert_eq!(live, model.get(&entry).copied().unwrap_or(0));
                    assert_eq!(entries.needs(entry), live > 0);
                }
            }
        }
    }
}
