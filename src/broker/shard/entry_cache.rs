//! Caches the log entries whose messages are delivered now or soon.

use std::collections::{HashMap, VecDeque};

use bytes::Bytes;
use ferrymq_queue::{Location, OpenedEntry, QueueId, ShardMachine};

/// Bytes of entries that a shard caches for its consumers. A larger entry may be cached alone while it is in use.
const BUDGET: usize = 2 << 20;
/// The maximum number of entries, however small: each has about 200 bytes of overhead, and freeing one takes a linear
/// search.
const MOST_ENTRIES: usize = BUDGET / 256;
/// An entry of at least this many bytes is not copied: the cache holds at most two of them.
const LARGE: usize = BUDGET / 2;
/// Calls of [`EntryCache::shrink`], a second apart, for which an unused entry beyond the budget stays cached. For a
/// slower consumer it is read again, but at most that often.
pub(super) const TURNS_UNUSED: u32 = 10;

/// Copies an entry that may have come over a link into its own memory. It is counted by its size, but would keep the
/// whole read buffer alive.
pub(super) fn detached(entry: Bytes) -> Bytes {
    if entry.len() < LARGE { Bytes::copy_from_slice(&entry) } else { entry }
}

/// Log entries by index, evicted in the order of insertion.
#[derive(Debug, Default)]
pub(super) struct EntryCache {
    entries: HashMap<u64, Body>,
    order: VecDeque<u64>,
    bytes: usize,
    /// Calls of [`Self::shrink`] since an entry was inserted or a message was looked up in one.
    unused: u32,
}

#[derive(Debug)]
struct Body {
    bytes: Bytes,
    /// The entry's messages as slices of `bytes`, parsed on first use.
    opened: Option<OpenedEntry>,
}

impl EntryCache {
    /// Inserts an entry. One that is cached already becomes the newest.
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

    /// Returns a message if its entry is cached, unless the message was emptied. The state may still list such a
    /// message if the entry came from elsewhere without the log that settled it. Its consumer would hold it, but never
    /// receive it to settle it.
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

    /// Evicts an entry beyond the budget that has been unused for a while: in a quiet shard no other entry displaces
    /// it.
    pub(super) fn shrink(&mut self) {
        self.unused = self.unused.saturating_add(1);
        if self.bytes > BUDGET && self.unused > TURNS_UNUSED {
            *self = Self::default();
        }
    }

    /// Evicts `entries`, which have no live messages left.
    pub(super) fn forget(&mut self, entries: &[u64]) {
        for entry in entries {
            let Some(body) = self.entries.remove(entry) else { continue };
            self.bytes -= body.bytes.len();
            // It is usually the oldest.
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
