//! Scrubbing: reads the entries in sealed segments to verify that they are intact.

use std::ops::Range;

use ferrymq_journal::{Position, ReadError};

use super::GroupLog;

/// The bytes to read in one step. A step reads at least one entry.
const STEP_BYTES: u64 = 1 << 20;
/// The minimum size counted for a record, because a disk reads at least this much.
const LEAST_BYTES: u64 = 4 << 10;
/// The number of entry positions to look up while holding the log's lock.
const LOOKED_AT_A_TIME: usize = 256;

/// A replica's log, to be scrubbed. Holds no lock and no segment.
pub struct Scrub {
    log: GroupLog,
    /// The first index after the last snapshot. The next start replays all entries from here, whether the state machine
    /// needs them or not.
    replayed_from: u64,
}

/// The result of one scrubbing step.
#[derive(Debug)]
pub struct Scrubbed {
    /// The index to resume from.
    pub next: u64,
    /// The bytes requested from the disk.
    pub bytes: u64,
    /// The error, if the entry at `next` is needed and is corrupt or unreadable.
    pub fault: Option<ReadError>,
}

impl Scrub {
    pub(crate) fn new(log: GroupLog, replayed_from: u64) -> Self {
        Self { log, replayed_from }
    }

    /// Returns an index range that covers all entries in sealed segments. It is empty if there are none.
    #[must_use]
    pub fn entries(&self) -> Range<u64> {
        let current = self.log.journal.current_segment();
        let index = self.log.index();
        let (first, next) = index.range();
        let logged = index.oldest_segment().is_some_and(|oldest| oldest < current).then_some((first, next));
        let kept = index.kept_before(current).map(|(first, last)| (first, last + 1));
        let all = logged.into_iter().chain(kept).reduce(|one, other| (one.0.min(other.0), one.1.max(other.1)));
        all.map_or(0..0, |(start, end)| start..end)
    }

    /// Reads the first few of `entries`, and stops at a needed entry that is not intact. With `ends_node`, corruption
    /// is then reported as for a normal read; a disk error never is. Blocks.
    #[must_use]
    pub fn step(&self, entries: Range<u64>, ends_node: bool) -> Scrubbed {
        let journal = &self.log.journal;
        let (current, mut bytes) = (journal.current_segment(), 0);
        for (looked_at, (entry, position)) in self.places(&entries).into_iter().enumerate() {
            if bytes >= STEP_BYTES || looked_at == LOOKED_AT_A_TIME {
                return Scrubbed { next: entry, bytes, fault: None };
            }
            if position.segment >= current {
                continue;
            }
            bytes += position.record_bytes().max(LEAST_BYTES);
            // Check after the read: the entry may have been freed or rewritten meanwhile, and its segment deleted.
            let mut fault = journal.read_quietly(position).err().filter(|_| self.is_needed(entry, position));
            if ends_node && matches!(fault, Some(ReadError::Damaged { .. })) {
                fault = journal.read(position).err();
            }
            if matches!(fault, Some(ReadError::Damaged { .. } | ReadError::Disk { .. })) {
                return Scrubbed { next: entry, bytes, fault };
            }
        }
        Scrubbed { next: entries.end, bytes, fault: None }
    }

    /// Returns the positions of the first of `entries`, in order. Includes one more than a step examines, as the point
    /// to resume from.
    fn places(&self, entries: &Range<u64>) -> Vec<(u64, Position)> {
        let index = self.log.index();
        let (first, next) = index.range();
        let before = index.kept_from(entries.start).take_while(|(entry, _)| *entry < first);
        let logged = (entries.start.max(first)..next).filter_map(|entry| Some((entry, index.slot(entry)?.position)));
        let all = before.chain(logged).chain(index.kept_from(entries.start.max(next)));
        all.take_while(|(entry, _)| *entry < entries.end).take(LOOKED_AT_A_TIME + 1).collect()
    }

    /// Returns whether the entry is still at `position`, and the state machine, the archive or the next start needs it.
    fn is_needed(&self, entry: u64, position: Position) -> bool {
        let lies_there = self.log.index().whole_position(entry) == Some(position);
        lies_there && (entry >= self.replayed_from || self.log.needs(entry))
    }
}

#[cfg(test)]
mod tests {
    use std::{path::PathBuf, sync::Arc};

    use bytes::Bytes;
    use ferrymq_journal::Options;
    use ferrymq_testkit::SimulatedDisk;
    use openraft::storage::{IOFlushed, RaftLogStorage as _};

    use super::*;
    use crate::{
        Store,
        log::Needs,
        types::{Command, Entry, Payload, log_id},
    };

    /// A machine that needs the entries with even indexes.
    struct Even;

    impl Needs for Even {
        fn needs(&self, index: u64) -> bool {
            index.is_multiple_of(2)
        }

        fn compact(&self, _: u64, command: Bytes) -> Bytes {
            command
        }

        fn needed_bytes(&self) -> Option<(u64, u64)> {
            None
        }
    }

    /// A log of so many entries, five in a segment, that is purged up to entry 3.
    async fn log_of(disk: &SimulatedDisk, entries: u64) -> (Store, GroupLog) {
        let options = Options { segment_bytes: 4096, ..Options::default() };
        let store = Store::open(Arc::new(disk.clone()), "/data".into(), options).unwrap();
        let mut log = store.log(1).unwrap();
        log.serve(Box::new(Even), 0);
        for index in 0..entries {
            let payload = Payload::Normal(Command::whole(index, Bytes::from(vec![7; 700])));
            log.append([Entry { log_id: log_id(1, index), payload }], IOFlushed::noop()).await.unwrap();
        }
        log.begin_after(log_id(1, 3)).await.unwrap();
        (store, log)
    }

    fn place_of(log: &GroupLog, entry: u64) -> Position {
        log.index().whole_position(entry).unwrap()
    }

    fn flip(disk: &SimulatedDisk, position: Position) {
        let path = PathBuf::from(format!("/data/journal/{:020}.journal", position.segment));
        assert!(disk.flip_bit(&path, position.offset + 100, 1));
    }

    #[tokio::test]
    async fn damage_to_what_is_needed_is_found_and_ends_the_node_only_where_that_is_asked_for() {
        // One that is kept, one of the log that the machine needs, and one that only the next start does.
        for entry in [2, 6, 9] {
            let disk = SimulatedDisk::new(1);
            let (store, log) = log_of(&disk, 20).await;
            flip(&disk, place_of(&log, entry));
            let scrub = Scrub::new(log, 8);
            let found = scrub.step(scrub.entries(), false);
            assert!(found.next == entry && matches!(found.fault, Some(ReadError::Damaged { .. })), "{found:?}");
            assert!(store.failure().borrow().is_none());
            assert!(scrub.step(entry..entry + 1, true).fault.is_some());
            assert!(store.failure().borrow().is_some());
        }
    }

    #[tokio::test]
    async fn damage_to_what_nobody_needs_any_more_is_none() {
        let disk = SimulatedDisk::new(1);
        let (store, log) = log_of(&disk, 20).await;
        for entry in [0, 2, 5] {
            flip(&disk, place_of(&log, entry));
        }
        log.free(&[0]);
        let before = place_of(&log, 2);
        log.keep(vec![(2, Bytes::from_static(b"written again"))]).await.unwrap();
        let scrub = Scrub::new(log, 8);
        assert!(!scrub.is_needed(2, before), "as where that comes between looking it up and reading it");
        let found = scrub.step(scrub.entries(), true);
        assert!(found.next == 20 && found.fault.is_none(), "{found:?}");
        assert!(store.failure().borrow().is_none());
    }

    #[tokio::test]
    async fn an_error_of_the_disk_is_found_and_never_ends_the_node() {
        let disk = SimulatedDisk::new(1);
        let (store, log) = log_of(&disk, 20).await;
        // It refuses every read of this process from now on.
        let _next = disk.kill();
        let found = Scrub::new(log, 8).step(0..20, true);
        assert!(matches!(found.fault, Some(ReadError::Disk { .. })), "{found:?}");
        assert!(store.failure().borrow().is_none());
    }

    #[tokio::test]
    async fn a_step_reads_little_and_nothing_is_read_where_no_segment_is_sealed() {
        let (_store, log) = log_of(&SimulatedDisk::new(1), 300).await;
        let found = Scrub::new(log, 8).step(4..300, false);
        assert_eq!((found.next, found.bytes), (4 + 256, STEP_BYTES));
        let (_store, log) = log_of(&SimulatedDisk::new(1), 4).await;
        assert!(Scrub::new(log, 8).entries().is_empty());
    }
}
