//! A leader that goes on writing while a snapshot is on its way to another replica.

use std::{collections::BTreeSet, sync::atomic::Ordering};

use bytes::Bytes;
use ferrymq_replication::Group;
use tokio::{sync::RwLockWriteGuard, task::yield_now};

use super::{Cluster, Memory, in_time};

/// Returns when the group says that it has applied it; gives its entry.
async fn say(group: &Group<Memory>, word: Bytes) -> u64 {
    let (index, _) = group.propose(word).await.unwrap().applied().await.unwrap();
    while group.applied() < index {
        yield_now().await;
    }
    index
}

/// Writes more segments than a log may hold, and a snapshot. Gives an entry before them that is gone once it is purged.
async fn write_much(group: &Group<Memory>) -> u64 {
    let unneeded = say(group, Bytes::from_static(b"-")).await;
    for _ in 0..20 {
        say(group, Bytes::from(vec![b'x'; 400_000])).await;
    }
    group.base().await.unwrap();
    unneeded
}

async fn purged(group: &Group<Memory>, entry: u64) {
    while group.command(entry).is_ok() {
        yield_now().await;
    }
}

/// Node 1 sends a snapshot to node 2, which gets no further until what this gives is dropped.
async fn stalled_snapshot(cluster: &Cluster) -> RwLockWriteGuard<'_, ()> {
    let stalled = cluster.wire.snapshots.write().await;
    cluster.wire.cut.lock().unwrap().insert(2);
    let leader = cluster.leader().await;
    while leader.reconfigure(&BTreeSet::from([1]), &BTreeSet::from([2])).await.is_err() {
        yield_now().await;
    }
    let entry = write_much(&leader).await;
    leader.upkeep(0).await.unwrap();
    purged(&leader, entry).await;
    cluster.wire.cut.lock().unwrap().clear();
    while !cluster.wire.snapshot_was_sent.load(Ordering::Relaxed) {
        yield_now().await;
    }
    stalled
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_goes_on_by_the_log_after_a_snapshot_though_much_was_written_while_that_was_on_its_way() {
    in_time(async {
        let cluster = Cluster::begun_by(BTreeSet::from([1])).await;
        let stalled = stalled_snapshot(&cluster).await;
        let (leader, filled) = (cluster.group(1), cluster.group(2));
        let entry = write_much(&leader).await;
        leader.upkeep(0).await.unwrap();
        let last = say(&leader, Bytes::from_static(b"last")).await;
        drop(stalled);
        while filled.applied() < last {
            yield_now().await;
        }
        assert!(filled.command(entry).is_ok(), "no snapshot brings this entry");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_that_gets_no_further_keeps_no_segment_that_is_to_be_emptied() {
    in_time(async {
        let cluster = Cluster::begun_by(BTreeSet::from([1])).await;
        let _stalled = stalled_snapshot(&cluster).await;
        let leader = cluster.group(1);
        let entry = write_much(&leader).await;
        for (clean_before, is_kept) in [(0, true), (u64::MAX, false)] {
            leader.upkeep(clean_before).await.unwrap();
            // A purge that was asked for is done before this is written.
            say(&leader, Bytes::from_static(b"after")).await;
            assert_eq!(leader.command(entry).is_ok(), is_kept, "segments before {clean_before} are to be emptied");
        }
    })
    .await;
}
