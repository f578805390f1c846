//! A disk on which there is room for little more.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use ferrymq_journal::{Disk as _, Options};
use ferrymq_replication::{Group, GroupId, Store, Timing};
use ferrymq_testkit::SimulatedDisk;
use ferrymq_wire::Write as _;
use futures::FutureExt as _;
use tokio::time::timeout;

use super::{Cluster, From, heartbeat, in_time, memory::Memory};

const SEGMENT_BYTES: u64 = 2 << 20;

async fn open(store: &Arc<Store>, id: GroupId) -> Arc<Group<Memory>> {
    let transport = Arc::new(From { node: 1, wire: Arc::default() });
    let machine = Arc::new(Mutex::new(Memory::default()));
    let group = Group::open(id, 1, store.clone(), transport, machine, Timing::default()).await.unwrap();
    group.initialize(BTreeSet::from([1])).await.unwrap();
    group.leadership().wait_for(|now| now.leading).await.unwrap();
    group
}

async fn say(group: &Group<Memory>, word: String) {
    group.propose(Bytes::from(word)).await.unwrap().applied().await.unwrap();
}

/// As when somebody purges a queue because the disk is full: much is of no use then, and the rest lies between.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cleaning_does_not_take_the_last_room_of_a_full_disk() {
    in_time(async {
        let disk = SimulatedDisk::new(1);
        let options = Options { segment_bytes: SEGMENT_BYTES, ..Options::default() };
        let store = Arc::new(Store::open(Arc::new(disk.clone()), PathBuf::from("/data"), options).unwrap());
        let (one, other, purged) = (open(&store, 1).await, open(&store, 2).await, open(&store, 3).await);
        // A segment has one word of each.
        for _ in 0..30 {
            say(&one, "x".repeat(400_000)).await;
            say(&other, "x".repeat(400_000)).await;
            say(&purged, "x".repeat(1_200_000)).await;
        }
        let full = store.journal_statistics();
        disk.set_capacity(Some(full.capacity_bytes + 2 * SEGMENT_BYTES + (256 << 10)));
        assert!(store.is_short_of_space());
        for _ in 1..30 {
            say(&purged, "-".to_owned()).await;
        }
        while store.journal_statistics().segments + 5 > full.segments {
            let clean_before = store.clean_before();
            for group in [&one, &other, &purged] {
                group.upkeep(clean_before).await.unwrap();
            }
        }
        say(&one, "last".to_owned()).await;
    })
    .await;
}

/// A backlog lies before a queue that was purged, and there is no room for another segment.
struct InLastSegment {
    store: Arc<Store>,
    backlog: Arc<Group<Memory>>,
    purged: Arc<Group<Memory>>,
    /// Segments that the disk has room for.
    full: u64,
}

impl InLastSegment {
    /// The backlog has these words. Of those of the other queue, so many lie `before` the last segment, and so many `within` it.
    async fn new(segment_bytes: u64, words: Vec<String>, before: usize, within: usize) -> Self {
        let disk = SimulatedDisk::new(1);
        let options = Options { segment_bytes, ..Options::default() };
        let store = Arc::new(Store::open(Arc::new(disk.clone()), PathBuf::from("/data"), options).unwrap());
        let (backlog, purged) = (open(&store, 1).await, open(&store, 2).await);
        for word in words {
            say(&backlog, word).await;
        }
        for _ in 0..before {
            say(&purged, "x".repeat(1_200_000)).await;
        }
        disk.set_capacity(Some(store.journal_statistics().capacity_bytes + segment_bytes + (256 << 10)));
        for _ in 0..within {
            say(&purged, "x".repeat(1_200_000)).await;
        }
        let full = store.journal_statistics().segments;
        for _ in 1..before + within {
            say(&purged, "-".to_owned()).await;
        }
        Self { store, backlog, purged, full }
    }

    async fn clean(&self) {
        let clean_before = self.store.clean_before();
        for group in [&self.backlog, &self.purged] {
            group.upkeep(clean_before).await.unwrap();
        }
        tokio::task::yield_now().await;
    }

    async fn clean_until_a_segment_is_free(&self) {
        while self.store.journal_statistics().segments >= self.full {
            self.clean().await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn in_the_last_segment_the_oldest_is_cleaned_only_once_it_fits() {
    in_time(async {
        // Five words of the backlog to a segment; the last one has room for two.
        let node = InLastSegment::new(SEGMENT_BYTES, vec!["x".repeat(400_000); 50], 10, 1).await;
        say(&node.backlog, "-".to_owned()).await;
        // Until both logs have let go of what was settled: only what has left them is written again.
        while node.store.journal_statistics().live_bytes > 49 * 400_000 + 1_200_000 + 200_000 {
            node.clean().await;
        }
        assert!(node.store.clean_before() > 0);
        node.clean().await;
        assert_eq!(node.store.journal_statistics().segments, node.full);

        // These are written, and leave one word in the oldest segment.
        for _ in 0..3 {
            say(&node.backlog, "-".to_owned()).await;
        }
        node.clean_until_a_segment_is_free().await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn in_the_last_segment_the_oldest_is_cleaned_where_only_its_later_entries_shrink() {
    in_time(async {
        // As many as are written again in one go are needed whole, and next to nothing of the rest of their segment.
        let mut words = vec!["x".repeat(400_000); 11];
        words.extend(vec![format!("x,{}", "x".repeat(400_000)); 30]);
        // Four segments, so that both logs have to let go of the oldest, and half of the last.
        let node = InLastSegment::new(16 << 20, words, 4 * 13, 7).await;
        node.clean_until_a_segment_is_free().await;
    })
    .await;
}

/// As a dead letter before a backlog, of which far less than a fifth is consumed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn in_the_last_segment_one_old_word_does_not_keep_what_consumers_free() {
    in_time(async {
        // A segment has one of the long words.
        let mut words = vec!["old".to_owned()];
        words.extend(vec!["x".repeat(1_200_000); 40]);
        let node = InLastSegment::new(SEGMENT_BYTES, words, 0, 1).await;
        for _ in 0..3 {
            say(&node.backlog, "-".to_owned()).await;
        }
        node.clean_until_a_segment_is_free().await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_state_that_comes_in_and_does_not_fit_leaves_nothing_on_a_full_disk() {
    in_time(async {
        let disk = SimulatedDisk::new(1);
        let options = Options { segment_bytes: SEGMENT_BYTES, ..Options::default() };
        let store = Arc::new(Store::open(Arc::new(disk.clone()), PathBuf::from("/data"), options).unwrap());
        let group = open(&store, 1).await;
        let incoming = || disk.files().into_iter().any(|(path, _)| path.extension().is_some_and(|it| it == "incoming"));
        group.begin_base().await.unwrap();
        group.base_state((1, 100), 0, Bytes::from(vec![0; 1000]), false).await.unwrap();
        assert!(incoming());
        disk.set_capacity(Some(0));
        assert!(group.base_state((1, 100), 1000, Bytes::from(vec![0; 1000]), false).await.is_err());
        assert!(!incoming());
    })
    .await;
}

/// A piece of a snapshot of node 2: an entry of this index and so many bytes, or else its beginning.
fn piece(entry: Option<(u64, usize)>) -> Bytes {
    let mut out = BytesMut::new();
    out.write_u8(4);
    // The vote.
    out.write_u64(9);
    out.write_u64(2);
    out.write_u8(1);
    // No last entry, and no members.
    out.extend_from_slice(&[0; 10]);
    out.write_u8(u8::from(entry.is_some()));
    if let Some((index, bytes)) = entry {
        out.write_u64(index);
        out.write_bytes(&vec![0; bytes]);
    }
    out.freeze()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_state_that_stops_coming_goes_once_another_leads_or_the_replica_is_closed() {
    in_time(async {
        let disk = SimulatedDisk::new(1);
        let options = Options { segment_bytes: SEGMENT_BYTES, ..Options::default() };
        let store = Arc::new(Store::open(Arc::new(disk.clone()), PathBuf::from("/data"), options).unwrap());
        let group = open(&store, 1).await;
        let incoming = || disk.files().into_iter().any(|(path, _)| path == Path::new("/data/snapshots/1.incoming"));
        group.handle(piece(None)).await.unwrap();
        group.upkeep(0).await.unwrap();
        assert!(incoming(), "the rest may come");

        group.handle(heartbeat(10)).await.unwrap();
        group.upkeep(0).await.unwrap();
        assert!(!incoming());

        group.handle(super::piece(10, None)).await.unwrap();
        assert!(incoming());
        group.stop().await;
        group.close().await;
        assert!(!incoming());
    })
    .await;
}

/// As where it still has a backlog that was consumed while it was away, and gets the next one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_is_filled_leaves_the_last_segment_to_the_others() {
    in_time(async {
        let disk = SimulatedDisk::new(1);
        disk.set_capacity(Some(4 * SEGMENT_BYTES + (256 << 10)));
        let options = Options { segment_bytes: SEGMENT_BYTES, ..Options::default() };
        let store = Arc::new(Store::open(Arc::new(disk.clone()), PathBuf::from("/data"), options).unwrap());
        let (filled, other) = (open(&store, 1).await, open(&store, 2).await);
        filled.handle(piece(None)).await.unwrap();
        let mut index = 100;
        while filled.handle(piece(Some((index, 600_000)))).await.is_ok() {
            index += 1;
        }
        assert_eq!(store.journal_statistics().segments, 4);
        say(&other, "-".to_owned()).await;
        filled.handle(piece(Some((index, 1000)))).await.expect("the little that consumers have left is taken");
    })
    .await;
}

/// Its leader gives up on them after a minute, and begins again, for as long as the journal takes nothing.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn entries_of_a_snapshot_are_refused_while_those_that_came_before_wait_for_the_disk() {
    in_time(async {
        let disk = SimulatedDisk::new(1);
        let options = Options { segment_bytes: SEGMENT_BYTES, ..Options::default() };
        let store = Arc::new(Store::open(Arc::new(disk.clone()), PathBuf::from("/data"), options).unwrap());
        let group = open(&store, 1).await;
        group.handle(piece(None)).await.unwrap();
        disk.hold_syncs();
        // Nobody waits for the first any more, as when its link has ended.
        let first = group.handle(piece(Some((100, 1000)))).now_or_never();
        let again = timeout(Duration::from_secs(10), group.handle(piece(Some((100, 1000))))).await;
        disk.release_syncs();
        assert!(first.is_none());
        assert!(again.expect("it does not wait behind the first").is_err());
        say(&group, "behind the first".to_owned()).await;
        group.handle(piece(Some((100, 1000)))).await.unwrap();
    })
    .await;
}

/// As where the others are away for long: nothing is committed, and the first entry holds its segment.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_state_to_which_nothing_comes_is_not_written_again_and_again_for_the_segment_that_its_log_holds() {
    in_time(async {
        let disk = SimulatedDisk::new(1);
        let options = Options { segment_bytes: SEGMENT_BYTES, ..Options::default() };
        let store = Arc::new(Store::open(Arc::new(disk.clone()), PathBuf::from("/data"), options).unwrap());
        let transport = Arc::new(From { node: 1, wire: Arc::default() });
        let machine = Arc::new(Mutex::new(Memory::default()));
        let alone = Group::open(1, 1, store.clone(), transport, machine, Timing::default()).await.unwrap();
        alone.initialize(BTreeSet::from([1, 2])).await.unwrap();
        let busy = open(&store, 2).await;
        for _ in 0..20 {
            say(&busy, "x".repeat(1_200_000)).await;
            alone.upkeep(0).await.unwrap();
        }
        assert!(disk.files().iter().all(|(path, _)| path != Path::new("/data/snapshots/1.snapshot")));
    })
    .await;
}

/// As where the broker with the other mirror is away for hours, while other shards go on.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_waits_for_a_majority_holds_no_old_segment_and_is_committed_once_there_is_one() {
    in_time(async {
        let cluster = Cluster::begun_by(BTreeSet::from([1, 2])).await;
        cluster.stop(3).await;
        cluster.say("a").await;
        let waits = cluster.leader().await;
        let node = waits.view().leadership.leader.unwrap();
        cluster.stop(3 - node).await;
        let (_, last) = waits.last_entry();
        for word in ["b", "c"] {
            drop(waits.propose(Bytes::from(word)).await.unwrap());
        }
        while waits.last_entry().1 < last + 2 {
            tokio::task::yield_now().await;
        }
        let store = cluster.wire.stores.lock().unwrap().get(&node).unwrap().clone();
        let busy = open(&store, 8).await;
        for _ in 0..60 {
            say(&busy, "x".repeat(300_000)).await;
            say(&busy, "-".to_owned()).await;
        }
        assert!(store.journal_statistics().segments > 15);
        while store.journal_statistics().segments > 10 {
            let clean_before = store.clean_before();
            for group in [&waits, &busy] {
                group.upkeep(clean_before).await.unwrap();
            }
        }
        busy.stop().await;
        cluster.stop(node).await;
        cluster.start(1).await;
        cluster.start(2).await;
        cluster.all_have(&["a", "b", "c"]).await;
    })
    .await;
}

#[test]
fn a_snapshot_that_a_process_was_killed_over_takes_no_space_from_the_next() {
    let (disk, snapshots) = (SimulatedDisk::new(1), Path::new("/data/snapshots"));
    disk.create_directory(snapshots).unwrap();
    for left in ["7.snapshot.tmp", "7.incoming"] {
        disk.create(&snapshots.join(left)).unwrap().write_at(&[7; 1000], 0).unwrap();
    }
    let options = Options { segment_bytes: SEGMENT_BYTES, ..Options::default() };
    let _store = Store::open(Arc::new(disk.clone()), PathBuf::from("/data"), options).unwrap();
    assert!(disk.files().iter().all(|(path, _)| path.parent() != Some(snapshots)));
}
