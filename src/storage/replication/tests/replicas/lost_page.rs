//! A machine that has lost a page of its state: nothing that it says of its messages may be believed.

use std::{
    collections::BTreeSet,
    path::Path,
    sync::{Arc, Mutex},
};

use bytes::Bytes;
use ferrymq_journal::{Options, SystemDisk};
use ferrymq_pages::{PageStore, Slot};
use ferrymq_replication::{Applied, Group, Machine, State, StateReader, Store, Timing};
use tempfile::TempDir;

use super::{From, in_time, memory::Memory};

/// Knows by a page what is live of an entry, as a shard does of a long queue.
struct Paged {
    memory: Memory,
    pages: Arc<dyn PageStore>,
    page: Slot,
}

impl Machine for Paged {
    fn apply(&mut self, at: Applied, command: Bytes, freed: &mut Vec<u64>) -> Bytes {
        self.memory.apply(at, command, freed)
    }

    fn needs(&self, index: u64) -> bool {
        self.memory.needs(index)
    }

    /// What is on no page is not there: so `ShardMachine::compact` takes it.
    fn compact(&self, _: u64, command: Bytes) -> Bytes {
        if self.pages.get(self.page).is_some() { command } else { Bytes::new() }
    }

    fn snapshot(&self) -> Box<dyn State> {
        self.memory.snapshot()
    }

    fn restore(&mut self, from: &mut StateReader) -> Result<(), String> {
        self.memory.restore(from)
    }
}

async fn open(directory: &Path) -> (Arc<Group<Paged>>, Arc<Store>) {
    let options = Options { segment_bytes: 1 << 20, ..Options::default() };
    let store = Arc::new(Store::open(Arc::new(SystemDisk), directory.to_path_buf(), options).unwrap());
    let pages = store.pages();
    let page = pages.put(b"all of the first word is live").unwrap();
    let machine = Arc::new(Mutex::new(Paged { memory: Memory::default(), pages, page }));
    let transport = Arc::new(From { node: 1, wire: Arc::default() });
    let group = Group::open(7, 1, store.clone(), transport, machine, Timing::default()).await.unwrap();
    (group, store)
}

async fn say(group: &Group<Paged>, word: &str) -> u64 {
    group.propose(Bytes::from(word.to_owned())).await.unwrap().applied().await.unwrap().0
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_machine_says_that_has_lost_a_page_is_not_written_to_the_log() {
    in_time(async {
        let directory = TempDir::new().unwrap();
        let (group, store) = open(directory.path()).await;
        let failure = store.failure();
        group.initialize(BTreeSet::from([1])).await.unwrap();
        group.leadership().wait_for(|now| now.leading).await.unwrap();
        let first = say(&group, "stays").await;
        std::fs::write(directory.path().join("pages"), b"lost").unwrap();
        // Until the segment of the first word is cleaned, for which its page is wanted.
        let big = "x".repeat(300_000);
        for _ in 0..200 {
            if failure.borrow().is_some() {
                break;
            }
            say(&group, &big).await;
            say(&group, "-").await;
            // That a page is lost may be an error.
            let _ = group.upkeep(store.clean_before()).await;
        }
        assert!(failure.borrow().is_some(), "the page was not read");
        group.stop().await;
        store.close();
        drop((group, store));

        // The next process has its state from snapshot and log, and the first word is in it.
        let (group, _store) = open(directory.path()).await;
        assert_eq!(group.command(first).unwrap(), "stays", "a confirmed message is gone from this disk for good");
    })
    .await;
}
