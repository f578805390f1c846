//! The memory that a replica takes at its start. It is that of the process, so no other test may be in this file.

#![cfg(target_os = "linux")]
#![allow(clippy::unwrap_used, reason = "a test fails where something is not as it should be")]

#[path = "replicas/memory.rs"]
mod memory;

use std::{
    collections::BTreeSet,
    fs,
    path::Path,
    sync::{Arc, Mutex},
    time::Duration,
};

use bytes::Bytes;
use ferrymq_journal::{Options, SystemDisk};
use ferrymq_replication::{Group, GroupId, Lane, NodeId, Store, Timing, Transport, TransportError};
use futures::future::BoxFuture;
use memory::{Memory, words_of};
use tempfile::TempDir;

/// Commands in the log, of a MiB each. Openraft asks for all of them at once.
const COMMANDS: usize = 48;

struct Alone;

impl Transport for Alone {
    fn call(
        &self,
        node: NodeId,
        _: Lane,
        _: GroupId,
        _: Bytes,
        _: Duration,
    ) -> BoxFuture<'_, Result<Bytes, TransportError>> {
        Box::pin(async move { Err(TransportError::Unreachable { node, reason: "there is no other".into() }) })
    }
}

fn store_in(directory: &Path) -> Arc<Store> {
    let options = Options { segment_bytes: 8 << 20, ..Options::default() };
    Arc::new(Store::open(Arc::new(SystemDisk), directory.to_path_buf(), options).unwrap())
}

async fn open(store: &Arc<Store>) -> Arc<Group<Memory>> {
    let machine = Arc::new(Mutex::new(Memory::default()));
    Group::open(7, 1, store.clone(), Arc::new(Alone), machine, Timing::default()).await.unwrap()
}

async fn write_log(directory: &Path) {
    let store = store_in(directory);
    let group = open(&store).await;
    group.initialize(BTreeSet::from([1])).await.unwrap();
    group.leadership().wait_for(|now| now.leading).await.unwrap();
    // The same bytes each time: memory that was freed could be taken again unseen.
    let command = Bytes::from(vec![b'x'; 1 << 20]);
    for _ in 0..COMMANDS {
        group.propose(command.clone()).await.unwrap().applied().await.unwrap();
    }
    group.stop().await;
    store.close();
}

fn most_resident_mebibytes() -> usize {
    let status = fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    line.split_whitespace().next().unwrap().parse::<usize>().unwrap() >> 10
}

#[tokio::test]
async fn a_replica_that_is_opened_has_little_of_its_log_in_memory_at_a_time() {
    let story = async {
        let directory = TempDir::new().unwrap();
        write_log(directory.path()).await;
        let store = store_in(directory.path());
        // The most is counted anew from here on.
        fs::write("/proc/self/clear_refs", "5").unwrap();
        let before = most_resident_mebibytes();
        let group = open(&store).await;
        let taken = most_resident_mebibytes().saturating_sub(before);
        assert!(taken < COMMANDS / 2, "{taken} MiB for a log of {COMMANDS} MiB");

        group.leadership().wait_for(|now| now.leading).await.unwrap();
        assert_eq!(words_of(&group).unwrap().len(), COMMANDS);
        group.stop().await;
        store.close();
    };
    tokio::time::timeout(Duration::from_secs(60), story).await.expect("the story ends in time");
}
