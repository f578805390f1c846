//! A leader that goes on writing while a snapshot is on its way to another replica.

use std::{
    collections::BTreeSet,
    path::Path,
    sync::{Arc, atomic::Ordering},
};

use bytes::Bytes;
use ferrymq_replication::Group;
use ferrymq_testkit::SimulatedDisk;
use tokio::{sync::RwLockWriteGuard, task::yield_now};

use super::{Cluster, Memory, Wire, heartbeat, in_time, open_on, piece, words_of};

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

/// As where a backlog is purged because the mirror's disk is full: that takes too few entries for another snapshot.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_in_its_last_segment_gets_a_later_state_where_the_last_one_does_not_fit_twice() {
    in_time(async {
        let (wire, directory) = (Arc::new(Wire::default()), Path::new("/data"));
        let (leader, _store) = open_on(Arc::new(SimulatedDisk::new(1)), 1, directory, wire.clone(), |_| ()).await;
        leader.initialize(BTreeSet::from([1])).await.unwrap();
        leader.leadership().wait_for(|now| now.leading).await.unwrap();
        let unneeded = say(&leader, Bytes::from_static(b"-")).await;
        for _ in 0..1000 {
            say(&leader, Bytes::from_static(b"x")).await;
        }
        let state = leader.base().await.unwrap().next_part(1 << 20).await.unwrap().len() as u64;
        leader.upkeep(0).await.unwrap();
        purged(&leader, unneeded).await;
        for _ in 1..1000 {
            say(&leader, Bytes::from_static(b"-")).await;
        }

        // One segment, and that state one and a half times.
        let disk = SimulatedDisk::new(2);
        disk.set_capacity(Some((1 << 20) + state * 3 / 2));
        let (filled, _its_store) = open_on(Arc::new(disk), 2, directory, wire.clone(), |_| ()).await;
        wire.groups.lock().unwrap().insert(2, filled.clone());
        leader.reconfigure(&BTreeSet::from([1]), &BTreeSet::from([2])).await.unwrap();
        while filled.applied() < leader.applied() {
            leader.upkeep(0).await.unwrap();
            yield_now().await;
        }
        assert_eq!(words_of(&filled), Some(vec![Bytes::from_static(b"x")]));
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sender_that_leads_no_more_is_told_the_later_term_and_does_not_disturb_the_next_snapshot() {
    in_time(async {
        let disk = Arc::new(SimulatedDisk::new(1));
        let (filled, _store) = open_on(disk, 1, Path::new("/data"), Arc::default(), |_| ()).await;
        filled.handle(piece(1, None)).await.unwrap();
        filled.handle(heartbeat(2)).await.unwrap();
        filled.handle(piece(2, None)).await.unwrap();
        for entry in [None, Some(7)] {
            let answer = filled.handle(piece(1, entry)).await.unwrap();
            assert!(answer.starts_with(&2_u64.to_le_bytes()), "its vote is of the later term");
        }
        let answer = filled.handle(piece(2, Some(1))).await.expect("the later snapshot is still awaited");
        assert!(answer.ends_with(&1_u64.to_le_bytes()), "nothing was taken of the earlier one");
    })
    .await;
}
