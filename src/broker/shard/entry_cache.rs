//! Entries of the log in memory, of which messages are handed out now or soon.

use std::collections::{HashMap, VecDeque};

use bytes::Bytes;
use ferrymq_queue::{Location, OpenedEntry, QueueId, ShardMachine};

/// Bytes of entries that a shard keeps in memory for its consumers; one bigger entry may be, alone, while it is used.
const BUDGET: usize = 2 << 20;
/// Entries that it keeps, however small: each takes some 200 bytes beside its own, and one that is freed is searched among them.
const MOST_ENTRIES: usize = BUDGET / 256;
/// From so many bytes on an entry is not copied: no more than two such are kept.
const LARGE: usize = BUDGET / 2;
/// Turns of [`EntryCache::shrink`], a second apart, for which an entry beyond the budget stays unused. Whoever is slower than that has
/// it read again, and no more often.
pub(super) const TURNS_UNUSED: u32 = 10;

/// An entry that may have come over a link, in memory of its own. It counts as its size, and would keep all of the buffer that it
/// was read into.
pub(super) fn detached(entry: Bytes) -> Bytes {
    if entry.len() < LARGE { Bytes::copy_from_slice(&entry) } else { entry }
}

/// Entries of the log, by index. The one that came first goes first.
#[derive(Debug, Default)]
pub(super) struct EntryCache {
    entries: HashMap<u64, Body>,
    order: VecDeque<u64>,
    bytes: usize,
    /// Turns of [`Self::shrink`] since an entry came, or was asked for a message.
    unused: u32,
}

#[derive(Debug)]
struct Body {
    bytes: Bytes,
    /// Its messages, which share these bytes, once one of them was asked for.
    opened: Option<OpenedEntry>,
}

impl EntryCache {
    /// Takes an entry; one that is here already counts as having come now.
    pub(super) fn insert(&mut self, entry: u64, bytes: Bytes) {
        self.forget(&[entry]);
        let size = bytes.len();
        self.entries.insert(entry, Body { bytes, opened: None });
        self.order.push_back(entry);
        self.bytes += size;
        self.unused = 0;
        while (self.bytes > BUDGET && self.order.len() > 1) || self.order.len() > MOST_ENTRIES {
            let Some(oldest) = self.order.pop_front() else { break };
            self.bytes -= self.entries.remove(&oldest).map_or(0, |body| body.bytes.len());
        }
    }

    pub(super) fn has(&self, entry: u64) -> bool {
        self.entries.contains_key(&entry)
    }

    /// A message, where its entry is in memory. Not one that was emptied: the state may have it still where the entry came from
    /// elsewhere, and the log that settled it did not. Its consumer would hold it, and never get it to settle.
    pub(super) fn message(&mut self, machine: &ShardMachine, queue: QueueId, place: Location) -> Option<Bytes> {
        let body = self.entries.get_mut(&place.entry)?;
        self.unused = 0;
        let opened = body.opened.get_or_insert_with(|| machine.open(place.entry, body.bytes.clone()));
        opened.message(queue, place.ordinal).filter(|bytes| !bytes.is_empty()).cloned()
    }

    /// Returns a whole entry if it is in memory. An entry that was not found in the log is kept as empty, and is not returned.
    pub(super) fn get(&self, entry: u64) -> Option<Bytes> {
        self.entries.get(&entry).map(|body| body.bytes.clone()).filter(|bytes| !bytes.is_empty())
    }

    /// Lets go of an entry beyond the budget that was not used for a while: in a quiet shard no other one takes its place.
    pub(super) fn shrink(&mut self) {
        self.unused = self.unused.saturating_add(1);
        if self.bytes > BUDGET && self.unused > TURNS_UNUSED {
            *self = Self::default();
        }
    }

    /// Nothing lies in these entries any more.
    pub(super) fn forget(&mut self, entries: &[u64]) {
        for entry in entries {
            let Some(body) = self.entries.remove(entry) else { continue };
            self.bytes -= body.bytes.len();
            // It is mostly the oldest.
            if let Some(at) = self.order.iter().position(|known| known == entry) {
                self.order.remove(at);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_that_comes_again_counts_with_the_size_that_it_has_now() {
        let mut bodies = EntryCache::default();
        bodies.insert(1, Bytes::new());
        bodies.insert(2, Bytes::from_static(b"other"));
        bodies.insert(1, Bytes::from(vec![0; BUDGET]));
        assert_eq!((bodies.bytes, bodies.has(1), bodies.has(2)), (BUDGET, true, false));
        bodies.forget(&[1]);
        assert_eq!((bodies.bytes, bodies.order.len()), (0, 0));
    }

    #[test]
    fn only_so_many_entries_are_kept_however_small_they_are() {
        let mut bodies = EntryCache::default();
        (0..=MOST_ENTRIES as u64).for_each(|entry| bodies.insert(entry, Bytes::from_static(b"m")));
        assert_eq!((bodies.bytes, bodies.has(0), bodies.has(1)), (MOST_ENTRIES, false, true));
    }

    #[test]
    fn what_is_within_the_budget_stays_though_nobody_uses_it() {
        let mut bodies = EntryCache::default();
        bodies.insert(1, Bytes::from(vec![0; BUDGET]));
        (0..=TURNS_UNUSED).for_each(|_| bodies.shrink());
        assert!(bodies.has(1));
    }
}
