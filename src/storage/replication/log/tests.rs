//! What a log keeps and lets go of, also where it comes late or is read meanwhile.

use std::{path::Path, pin::pin};

use ferrymq_journal::{Options, SystemDisk};
use ferrymq_testkit::SimulatedDisk;
use futures::FutureExt as _;
use openraft::storage::{IOFlushed, RaftLogStorage as _, RaftStateMachine as _};

use super::*;
use crate::{
    log_index::ENTRY,
    machine::{Applied, Host, Machine, lock},
    state::{Saved, State, StateReader},
    types::{Command, Entry, Payload, SnapshotMeta, StoredMembership, log_id},
};

#[tokio::test]
async fn what_comes_in_late_for_a_replica_that_was_let_go_of_holds_no_segment() {
    let directory = tempfile::TempDir::new().unwrap();
    let options = Options { segment_bytes: 4096, ..Options::default() };
    let journal = Journal::open(Arc::new(SystemDisk), directory.path(), options, &mut |_| Ok(())).unwrap();
    let log = GroupLog::new(1, journal.clone(), LogIndex::default(), u64::MAX, Failure::new());
    let late = log.clone();
    assert!(log.into_index().is_blank());
    assert!(late.keep(vec![(1, Bytes::from_static(b"too late"))]).await.is_err());
    assert!(journal.segments().iter().all(|segment| segment.live_records == 0));
}

const ENTRIES: u64 = 20_000;

/// A machine that needs nothing, and notes how many records are live when it is asked about the last entry.
struct Watching(Journal, Arc<AtomicU64>);

impl Needs for Watching {
    fn needs(&self, index: u64) -> bool {
        if index == ENTRIES {
            self.1.store(live_records(&self.0), Ordering::Relaxed);
        }
        false
    }

    fn compact(&self, _: u64, command: Bytes) -> Bytes {
        command
    }

    fn needed_bytes(&self) -> Option<(u64, u64)> {
        None
    }
}

fn live_records(journal: &Journal) -> u64 {
    journal.segments().iter().map(|segment| segment.live_records).sum()
}

/// A start takes every entry in the journal for needed until it has the machine. Beside a long backlog lie gigabytes of small
/// ones that are not: where all of them lie does not fit into memory, at this start or any other.
#[tokio::test]
async fn what_a_start_finds_of_no_use_is_let_go_of_as_it_is_found_and_not_gathered() {
    let disk = Arc::new(SimulatedDisk::new(1));
    let options = Options { segment_bytes: 1 << 20, ..Options::default() };
    let journal = Journal::open(disk, Path::new("/journal"), options, &mut |_| Ok(())).unwrap();
    let log = GroupLog::new(1, journal.clone(), LogIndex::default(), u64::MAX, Failure::new());
    log.keep((1..=ENTRIES).map(|index| (index, Bytes::from_static(b"consumed"))).collect()).await.unwrap();
    let gathered = Arc::new(AtomicU64::new(u64::MAX));
    log.serve(Box::new(Watching(journal.clone(), gathered.clone())), ENTRIES);
    let gathered = gathered.load(Ordering::Relaxed);
    assert!(gathered < ENTRIES / 2, "{gathered} were gathered");
    assert_eq!(live_records(&journal), 0);
}

/// A machine that needs the entries with even indexes, and looks into the log whenever it is asked, as a thread that serves may.
struct LookingIn(Arc<Mutex<LogIndex>>);

impl Needs for LookingIn {
    fn needs(&self, index: u64) -> bool {
        let log = self.0.try_lock().expect("the log is not locked");
        assert!(index < ENTRIES || log.position(1).is_none(), "all were gathered");
        index.is_multiple_of(2)
    }

    fn compact(&self, _: u64, command: Bytes) -> Bytes {
        command
    }

    fn needed_bytes(&self) -> Option<(u64, u64)> {
        None
    }
}

#[tokio::test]
async fn what_a_state_that_came_in_does_not_need_is_let_go_of_while_others_can_use_the_log() {
    let disk = Arc::new(SimulatedDisk::new(1));
    let options = Options { segment_bytes: 1 << 20, ..Options::default() };
    let journal = Journal::open(disk, Path::new("/journal"), options, &mut |_| Ok(())).unwrap();
    let log = GroupLog::new(1, journal.clone(), LogIndex::default(), u64::MAX, Failure::new());
    log.serve(Box::new(LookingIn(log.index.clone())), 0);
    log.keep((1..=ENTRIES).map(|index| (index, Bytes::from_static(b"consumed"))).collect()).await.unwrap();
    log.sweep();
    let kept: Vec<u64> = log.index().kept_from(0).map(|(entry, _)| entry).collect();
    assert!(kept.into_iter().eq((2..=ENTRIES).step_by(2)));
    assert_eq!(live_records(&journal), ENTRIES / 2);
}

/// A link that breaks takes the requests along that came by it.
#[tokio::test]
async fn what_comes_in_and_is_not_waited_for_holds_no_segment() {
    let disk = SimulatedDisk::new(1);
    let options = Options { segment_bytes: 4096, ..Options::default() };
    let journal = Journal::open(Arc::new(disk.clone()), Path::new("/journal"), options, &mut |_| Ok(())).unwrap();
    let log = GroupLog::new(1, journal.clone(), LogIndex::default(), u64::MAX, Failure::new());
    let entries: Vec<LiveRecord> = vec![(1, Bytes::from_static(b"sent twice"))];
    disk.hold_syncs();
    let given_up = log.keep(entries.clone()).now_or_never();
    disk.release_syncs();
    assert!(given_up.is_none());
    log.keep(entries).await.unwrap();
    assert_eq!(journal.segments()[0].live_records, 1);
}

#[tokio::test]
async fn a_state_that_is_installed_late_leaves_no_mark_behind_that_of_what_was_forgotten() {
    let disk = SimulatedDisk::new(1);
    let options = Options { segment_bytes: 4096, ..Options::default() };
    let journal = Journal::open(Arc::new(disk.clone()), Path::new("/journal"), options, &mut |_| Ok(())).unwrap();
    let log = GroupLog::new(1, journal, LogIndex::default(), u64::MAX, Failure::new());
    disk.hold_syncs();
    let mut forgets = pin!(log.forget());
    let forgotten = futures::poll!(&mut forgets);
    let late = log.begin_after(log_id(1, 100)).now_or_never();
    disk.release_syncs();
    assert!(forgotten.is_pending() && late.is_some_and(|begun| begun.is_err()));
    forgets.await.unwrap();
    assert!(log.begin_after(log_id(1, 100)).await.is_err());
}

/// The store of that disk, with segments that a few entries fill.
fn store_on(disk: &SimulatedDisk) -> crate::Store {
    let options = Options { segment_bytes: 4096, ..Options::default() };
    crate::Store::open(Arc::new(disk.clone()), "/data".into(), options).unwrap()
}

#[tokio::test]
async fn entries_that_come_in_late_are_not_found_behind_what_was_forgotten() {
    let disk = SimulatedDisk::new(1);
    let store = store_on(&disk);
    let log = store.log(1).unwrap();
    log.forget().await.unwrap();
    assert!(log.keep(vec![(1, Bytes::from_static(b"too late"))]).await.is_err());
    store.close();
    assert!(!store_on(&disk).holds(1), "a snapshot that was not removed yet would stay, without its entries");
}

#[tokio::test]
async fn what_was_kept_and_is_forgotten_holds_no_segment_then_or_after_a_start() {
    let disk = SimulatedDisk::new(1);
    let store = store_on(&disk);
    let log = store.log(1).unwrap();
    log.keep(vec![(1, Bytes::from_static(b"moved away"))]).await.unwrap();
    log.forget().await.unwrap();
    assert_eq!(live_records(&log.journal), 1, "the mark");
    store.close();
    assert_eq!(live_records(&store_on(&disk).log(1).unwrap().journal), 1, "the mark");
}

#[tokio::test]
async fn a_start_releases_what_was_written_again_as_the_process_before_it_did() {
    let disk = SimulatedDisk::new(1);
    let store = store_on(&disk);
    let log = store.log(1).unwrap();
    // The first entry is written once, and holds all segments.
    for first in [1, 2, 2, 5] {
        log.keep((first..10).map(|index| (index, Bytes::from(vec![1; 100 * index as usize]))).collect()).await.unwrap();
    }
    let before = store.journal().segments();
    assert!(before.len() > 2 && live_records(store.journal()) == 9);
    store.close();
    assert_eq!(store_on(&disk).journal().segments(), before);
}

#[tokio::test]
async fn an_entry_that_is_written_again_while_it_is_read_for_another_replica_is_not_left_out() {
    let directory = tempfile::TempDir::new().unwrap();
    let options = Options { segment_bytes: 4096, ..Options::default() };
    let journal = Journal::open(Arc::new(SystemDisk), directory.path(), options, &mut |_| Ok(())).unwrap();
    let log = GroupLog::new(1, journal, LogIndex::default(), u64::MAX, Failure::new());
    let entries: Vec<LiveRecord> = vec![(1, Bytes::from(vec![1; 1000])), (2, Bytes::from(vec![2; 1000]))];
    log.keep(entries.clone()).await.unwrap();
    // As `needed` does it: where they lie is looked up first, and they are read then, without the lock.
    let places: Vec<(u64, Position)> = log.index().kept_from(0).collect();
    // Meanwhile their segment is cleaned, and goes.
    for _ in 0..4 {
        log.keep(entries.clone()).await.unwrap();
    }
    let oldest = log.journal.segments()[0].segment;
    assert!(places.iter().all(|(_, position)| position.segment < oldest), "they lie elsewhere now");
    assert!(log.read_records(places.clone()).unwrap() == entries);
    log.release(log.index().free(1));
    assert!(log.read_records(places).unwrap() == entries[1..], "what was given free is left out");
}

/// Entries came with a snapshot that broke off, then by the log, and then a state beyond them. Nobody sends them again.
#[tokio::test]
async fn an_entry_that_came_twice_holds_its_first_segment_until_its_second_copy_is_on_the_disk() {
    let disk = SimulatedDisk::new(1);
    let options = Options { segment_bytes: 4096, ..Options::default() };
    let journal = Journal::open(Arc::new(disk.clone()), Path::new("/journal"), options, &mut |_| Ok(())).unwrap();
    let mut log = GroupLog::new(1, journal.clone(), LogIndex::default(), u64::MAX, Failure::new());
    // Each takes a segment.
    let command = Command::whole(0, Bytes::from(vec![0; 3000]));
    let entries = [1, 2].map(|index| Entry { log_id: log_id(1, index), payload: Payload::Normal(command.clone()) });
    for entry in &entries {
        let (head, body) = codec::entry_parts(entry);
        log.keep(vec![(entry.log_id.index, RecordPayload::of_parts([head, body]).into_bytes())]).await.unwrap();
    }
    let first = log.index().position(1).unwrap();
    disk.hold_syncs();
    log.append(entries, IOFlushed::noop()).await.unwrap();
    log.purge(log_id(1, 5)).await.unwrap();
    let oldest = journal.segments()[0].segment;
    disk.release_syncs();
    assert_eq!(oldest, first.segment, "killed now, it would have neither");
    log.begin_after(log_id(1, 5)).await.unwrap();
    assert_eq!(live_records(&journal), 3, "the second copies, and the mark");
}

/// A machine by whose state the first entry is read as soon as it is there, as by a reader of a log who waits at a mirror.
struct ReadAtOnce {
    log: GroupLog,
    read: Option<Bytes>,
}

impl Machine for ReadAtOnce {
    fn apply(&mut self, _: Applied, _: Bytes, _: &mut Vec<u64>) -> Bytes {
        Bytes::new()
    }

    fn snapshot(&self) -> Box<dyn State> {
        Box::new(Bytes::new())
    }

    fn restore(&mut self, _: &mut StateReader) -> Result<(), String> {
        self.read = self.log.command(1).ok();
        Ok(())
    }
}

#[tokio::test]
async fn who_reads_by_a_state_that_has_just_come_gets_no_entry_that_was_never_committed() {
    let store = store_on(&SimulatedDisk::new(1));
    let (log, file) = (store.log(1).unwrap(), store.snapshot(1));
    let machine = Arc::new(Mutex::new(ReadAtOnce { log: log.clone(), read: None }));
    let mut host = Host::new(machine.clone(), log.clone(), file.clone(), store.pages()).unwrap();
    let first = |term: u64, command: &'static str| {
        let entry = Entry { log_id: log_id(term, 1), payload: Payload::Normal(Command::whole(0, command.into())) };
        let (head, body) = codec::entry_parts(&entry);
        (entry, RecordPayload::of_parts([head, body]).into_bytes())
    };
    // It led, and was cut off.
    let (entry, record) = first(1, "never committed");
    let position = log.write(log.record(ENTRY, 1, record), |_| ()).unwrap();
    log.index().push(&entry, position);
    // The next leader sends a state that goes beyond that log, and what it needs.
    log.keep(vec![(1, first(2, "confirmed").1)]).await.unwrap();
    let meta = SnapshotMeta { last_log_id: Some(log_id(2, 5)), last_membership: StoredMembership::default() };
    host.install_snapshot(&meta, Saved::new(file.incoming().unwrap(), 0, 0)).await.unwrap();
    store.close();
    assert_eq!(lock(&machine).read, Some(Bytes::from_static(b"confirmed")));
}

/// Has lost a page.
#[derive(Debug)]
struct Broken;

impl ferrymq_pages::PageStore for Broken {
    fn put(&self, _: &[u8]) -> Option<ferrymq_pages::Slot> {
        None
    }

    fn get(&self, _: ferrymq_pages::Slot) -> Option<Bytes> {
        None
    }

    fn free(&self, _: ferrymq_pages::Slot) {}

    fn is_broken(&self) -> bool {
        true
    }
}

/// Until the mark of what is forgotten is on the disk, the entries behind it can still be read.
#[test]
fn an_entry_on_a_lost_page_is_not_taken_for_gone_while_the_replica_is_let_go_of() {
    let mut index = LogIndex::new(Arc::new(Broken));
    index.end();
    assert_eq!(index.find(1).unwrap_err().kind(), std::io::ErrorKind::Other);
}
