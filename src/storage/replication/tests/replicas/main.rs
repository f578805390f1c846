//! Three replicas in one process, on real disks, with a network that can be cut.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a test fails where something is not as it should be")]

mod archived;
mod filling;
mod full_disk;
mod hanging_disk;
mod left;
mod lost_page;
mod members;
mod memory;
mod stopped;

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    future::Future,
    path::Path,
    pin::Pin,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use ferrymq_journal::{Disk, Options, SystemDisk};
use ferrymq_replication::{Group, GroupId, Lane, NodeId, ProposeError, Store, Timing, Transport, TransportError};
use ferrymq_wire::Write as _;
use memory::{Memory, words_of};
use tempfile::TempDir;

/// The first byte of a request that is a piece of a snapshot.
const SNAPSHOT: u8 = 4;

#[derive(Default)]
struct Wire {
    groups: Mutex<HashMap<NodeId, Arc<Group<Memory>>>>,
    stores: Mutex<HashMap<NodeId, Arc<Store>>>,
    cut: Mutex<HashSet<NodeId>>,
    /// Only votes and heartbeats get through.
    bulk_is_cut: AtomicBool,
    /// How long a byte takes.
    nanoseconds_a_byte: AtomicU64,
    /// Pieces of snapshots wait while somebody has this for writing.
    snapshots: tokio::sync::RwLock<()>,
    snapshot_was_sent: AtomicBool,
}

struct From {
    node: NodeId,
    wire: Arc<Wire>,
}

impl Transport for From {
    fn call(
        &self,
        target: NodeId,
        lane: Lane,
        _group: GroupId,
        request: Bytes,
        timeout: Duration,
    ) -> Pin<Box<dyn Future<Output = Result<Bytes, TransportError>> + Send + '_>> {
        Box::pin(async move {
            let cut = [self.node, target].iter().any(|node| self.wire.cut.lock().unwrap().contains(node));
            let cut = cut || (matches!(lane, Lane::Bulk) && self.wire.bulk_is_cut.load(Ordering::Relaxed));
            let group = self.wire.groups.lock().unwrap().get(&target).cloned().filter(|_| !cut);
            let Some(group) = group else {
                return Err(TransportError::Unreachable { node: target, reason: "cut".into() });
            };
            if request.first() == Some(&SNAPSHOT) {
                self.wire.snapshot_was_sent.store(true, Ordering::Relaxed);
                drop(self.wire.snapshots.read().await);
            }
            let takes =
                Duration::from_nanos(self.wire.nanoseconds_a_byte.load(Ordering::Relaxed) * request.len() as u64);
            let arrives = async {
                tokio::time::sleep(takes).await;
                group.handle(request).await
            };
            match tokio::time::timeout(timeout, arrives).await {
                Ok(Ok(answer)) => Ok(answer),
                Ok(Err(reason)) => Err(TransportError::Failed { node: target, reason }),
                Err(_) => Err(TransportError::Failed { node: target, reason: "timeout".into() }),
            }
        })
    }
}

struct Cluster {
    wire: Arc<Wire>,
    directory: TempDir,
}

impl Cluster {
    async fn of_three() -> Self {
        Self::begun_by(BTreeSet::from([1, 2, 3])).await
    }

    /// Three nodes, of which only these are members.
    async fn begun_by(voters: BTreeSet<NodeId>) -> Self {
        let cluster = Self { wire: Arc::default(), directory: TempDir::new().unwrap() };
        for node in 1..=3 {
            cluster.start(node).await;
        }
        cluster.group(1).initialize(voters).await.unwrap();
        cluster
    }

    async fn start(&self, node: NodeId) {
        let directory = self.directory.path().join(node.to_string());
        let (group, store) = open(node, &directory, self.wire.clone()).await;
        self.wire.stores.lock().unwrap().insert(node, store);
        self.wire.groups.lock().unwrap().insert(node, group);
    }

    async fn stop(&self, node: NodeId) {
        let group = self.wire.groups.lock().unwrap().remove(&node).unwrap();
        group.stop().await;
        self.wire.stores.lock().unwrap().remove(&node).unwrap().close();
    }

    /// Starts a node again of which the group is stopped already.
    async fn reopen(&self, node: NodeId) {
        let gone = self.wire.stores.lock().unwrap().remove(&node).unwrap();
        gone.close();
        drop(gone);
        self.start(node).await;
    }

    async fn reconfigure(&self, voters: &BTreeSet<NodeId>) {
        while self.leader().await.reconfigure(voters, &BTreeSet::new()).await.is_err() {
            tokio::task::yield_now().await;
        }
    }

    /// Ends a replica that is no member any more, and its data. Its store stays open.
    async fn forget(&self, node: NodeId) {
        let group = self.wire.groups.lock().unwrap().remove(&node).unwrap();
        group.stop().await;
        group.forget().await.unwrap();
    }

    async fn upkeep(&self, node: NodeId) {
        let store = self.wire.stores.lock().unwrap().get(&node).unwrap().clone();
        self.group(node).upkeep(store.clean_before()).await.unwrap();
    }

    fn journal_bytes(&self, node: NodeId) -> u64 {
        let files = std::fs::read_dir(self.directory.path().join(node.to_string()).join("journal")).unwrap();
        // A file may go while they are counted.
        files.filter_map(|file| Some(file.ok()?.metadata().ok()?.len())).sum()
    }

    fn group(&self, node: NodeId) -> Arc<Group<Memory>> {
        self.wire.groups.lock().unwrap().get(&node).unwrap().clone()
    }

    async fn leader(&self) -> Arc<Group<Memory>> {
        loop {
            let groups: Vec<_> = self.wire.groups.lock().unwrap().values().cloned().collect();
            let cut = self.wire.cut.lock().unwrap().clone();
            for group in groups {
                let now = *group.leadership().borrow();
                if now.leading && now.leader.is_some_and(|leader| !cut.contains(&leader)) {
                    return group;
                }
            }
            tokio::task::yield_now().await;
        }
    }

    async fn say(&self, word: &str) {
        loop {
            let leader = self.leader().await;
            if let Ok(pending) = leader.propose(Bytes::from(word.to_owned())).await
                && pending.applied().await.is_ok()
            {
                return;
            }
        }
    }

    async fn all_have(&self, words: &[&str]) {
        let words: Vec<Bytes> = words.iter().map(|word| Bytes::from((*word).to_owned())).collect();
        loop {
            let groups: Vec<_> = self.wire.groups.lock().unwrap().values().cloned().collect();
            if groups.iter().all(|group| words_of(group).as_ref() == Some(&words)) {
                return;
            }
            tokio::task::yield_now().await;
        }
    }
}

async fn open(node: NodeId, directory: &Path, wire: Arc<Wire>) -> (Arc<Group<Memory>>, Arc<Store>) {
    open_with(node, directory, wire, |_| ()).await
}

async fn open_with(
    node: NodeId,
    directory: &Path,
    wire: Arc<Wire>,
    prepare: impl FnOnce(&Store),
) -> (Arc<Group<Memory>>, Arc<Store>) {
    open_on(Arc::new(SystemDisk), node, directory, wire, prepare).await
}

async fn open_on(
    disk: Arc<dyn Disk>,
    node: NodeId,
    directory: &Path,
    wire: Arc<Wire>,
    prepare: impl FnOnce(&Store),
) -> (Arc<Group<Memory>>, Arc<Store>) {
    let options = Options { segment_bytes: 1 << 20, ..Options::default() };
    let store = Arc::new(Store::open(disk, directory.to_path_buf(), options).unwrap());
    prepare(&store);
    let transport = Arc::new(From { node, wire });
    let machine = Arc::new(Mutex::new(Memory::default()));
    let timing = Timing { away: Duration::from_millis(500), ..Timing::default() };
    (Group::open(7, node, store.clone(), transport, machine, timing).await.unwrap(), store)
}

async fn in_time<T>(story: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(60), story).await.expect("the story ends in time")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_was_said_is_known_to_all() {
    in_time(async {
        let cluster = Cluster::of_three().await;
        cluster.say("a").await;
        cluster.say("b").await;
        cluster.all_have(&["a", "b"]).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn when_the_leader_is_cut_off_another_leads_and_nothing_is_lost() {
    in_time(async {
        let cluster = Cluster::of_three().await;
        cluster.say("a").await;
        let old = cluster.leader().await.view().leadership.leader.unwrap();
        cluster.wire.cut.lock().unwrap().insert(old);
        cluster.say("b").await;
        cluster.wire.cut.lock().unwrap().clear();
        cluster.all_have(&["a", "b"]).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_was_stopped_remembers_and_catches_up() {
    in_time(async {
        let cluster = Cluster::of_three().await;
        cluster.say("a").await;
        let leader = cluster.leader().await.view().leadership.leader.unwrap();
        cluster.stop(leader).await;
        cluster.say("b").await;
        cluster.start(leader).await;
        assert!(!cluster.group(leader).is_pristine());
        cluster.all_have(&["a", "b"]).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_was_stopped_leads_again_only_in_a_new_term() {
    in_time(async {
        let cluster = Cluster::of_three().await;
        cluster.say("a").await;
        let before = cluster.leader().await.view().leadership.term;
        for node in 1..=3 {
            cluster.stop(node).await;
        }
        for node in 1..=3 {
            cluster.start(node).await;
        }
        assert!(cluster.leader().await.view().leadership.term > before);
        cluster.all_have(&["a"]).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_log_that_was_cut_to_a_snapshot_fills_a_new_node_and_survives_a_restart() {
    in_time(async {
        let cluster = Cluster::of_three().await;
        let big = "x".repeat(400_000);
        let mut words = Vec::new();
        for _ in 0..150 {
            cluster.say(&big).await;
            words.push(big.as_str());
            for node in 1..=3 {
                cluster.upkeep(node).await;
            }
        }
        cluster.all_have(&words).await;
        for node in 1..=3 {
            cluster.stop(node).await;
            cluster.start(node).await;
        }
        cluster.say("last").await;
        words.push("last");
        cluster.start(4).await;
        let voters = BTreeSet::from([1, 2, 3, 4]);
        cluster.reconfigure(&voters).await;
        cluster.all_have(&words).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_needed_of_old_segments_is_written_again_so_that_the_rest_can_go() {
    in_time(async {
        let cluster = Cluster::of_three().await;
        cluster.say("stays").await;
        let big = "x".repeat(300_000);
        for _ in 0..60 {
            cluster.say(&big).await;
        }
        // All but the first word is forgotten, again and again.
        for _ in 0..60 {
            cluster.say("-").await;
            cluster.say(&big).await;
        }
        for _ in 0..60 {
            cluster.say("-").await;
        }
        cluster.say("last").await;
        for node in 1..=3 {
            let full = cluster.journal_bytes(node);
            while cluster.journal_bytes(node) > 12 << 20 {
                cluster.upkeep(node).await;
            }
            assert!(full > 30 << 20);
            cluster.stop(node).await;
            cluster.start(node).await;
        }
        cluster.all_have(&["stays", "last"]).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_is_handed_to_whom_it_is_offered() {
    in_time(async {
        let cluster = Cluster::of_three().await;
        cluster.say("a").await;
        let leader = cluster.leader().await;
        let from = leader.view().leadership.leader.unwrap();
        let to = (1..=3).find(|node| *node != from).unwrap();
        leader.transfer_leadership(to).await;
        while !cluster.group(to).leadership().borrow().leading {
            tokio::task::yield_now().await;
        }
        cluster.say("b").await;
        cluster.all_have(&["a", "b"]).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_that_cannot_be_written_ends_the_node() {
    in_time(async {
        let cluster = Cluster::of_three().await;
        std::fs::remove_dir_all(cluster.directory.path().join("1/snapshots")).unwrap();
        let mut failure = cluster.wire.stores.lock().unwrap().get(&1).unwrap().failure();
        let big = "x".repeat(400_000);
        for _ in 0..100 {
            cluster.say(&big).await;
            // Its replica stops, which is told in its own way.
            let store = cluster.wire.stores.lock().unwrap().get(&1).unwrap().clone();
            let _ = cluster.group(1).upkeep(store.clean_before()).await;
            if failure.borrow().is_some() {
                break;
            }
        }
        let told = failure.wait_for(Option::is_some).await.unwrap().clone().unwrap();
        assert!(told.contains("cannot be written"), "{told}");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_command_that_is_too_large_for_the_journal_is_refused_and_the_replica_goes_on() {
    in_time(async {
        let (directory, wire) = (TempDir::new().unwrap(), Arc::<Wire>::default());
        let (group, store) = open(1, directory.path(), wire).await;
        group.initialize(BTreeSet::from([1])).await.unwrap();
        group.leadership().wait_for(|now| now.leading).await.unwrap();
        let most = group.most_command_bytes();
        let refused = group.propose(Bytes::from("x".repeat(most + 1))).await.err();
        assert_eq!(refused, Some(ProposeError::TooLarge { bytes: most + 1, most }));
        group.propose(Bytes::from("x".repeat(most))).await.unwrap().applied().await.unwrap();
        assert!(store.failure().borrow().is_none());
    })
    .await;
}

/// As where a process has too many files open for a moment.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_whose_snapshot_could_not_be_read_is_opened_with_all_that_it_has_once_it_can_be() {
    in_time(async {
        let (directory, wire) = (TempDir::new().unwrap(), Arc::<Wire>::default());
        let (group, store) = open(1, directory.path(), wire.clone()).await;
        group.initialize(BTreeSet::from([1])).await.unwrap();
        group.leadership().wait_for(|now| now.leading).await.unwrap();
        group.propose(Bytes::from_static(b"a")).await.unwrap().applied().await.unwrap();
        group.base().await.unwrap();
        group.stop().await;
        group.close().await;
        let open_again = || {
            let transport = Arc::new(From { node: 1, wire: wire.clone() });
            let machine = Arc::new(Mutex::new(Memory::default()));
            Group::open(7, 1, store.clone(), transport, machine, Timing::default())
        };
        let (snapshot, aside) = (directory.path().join("snapshots/7.snapshot"), directory.path().join("aside"));
        std::fs::rename(&snapshot, &aside).unwrap();
        std::fs::create_dir(&snapshot).unwrap();
        assert!(open_again().await.is_err());
        std::fs::remove_dir(&snapshot).unwrap();
        std::fs::rename(&aside, &snapshot).unwrap();
        let group = open_again().await.unwrap();
        group.leadership().wait_for(|now| now.leading).await.unwrap();
        assert_eq!(words_of(&group).unwrap(), ["a"]);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_entry_that_takes_longer_than_a_heartbeat_to_send_is_committed() {
    in_time(async {
        let cluster = Cluster::of_three().await;
        cluster.say("a").await;
        // A megabyte a second: this word takes 400 ms, each time that it is sent.
        cluster.wire.nanoseconds_a_byte.store(1000, Ordering::Relaxed);
        let big = "x".repeat(400_000);
        cluster.say(&big).await;
        cluster.say("b").await;
        cluster.all_have(&["a", &big, "b"]).await;
    })
    .await;
}

/// Node 2 leads in this term, and sends its log: of each entry the term, and whether it is a command. None is committed.
fn append(term: u64, entries: &[(u64, bool)]) -> Bytes {
    let mut out = BytesMut::new();
    out.write_u8(1);
    // The vote.
    out.write_u64(term);
    out.write_u64(2);
    out.write_u8(1);
    // No entry before, and none committed.
    out.extend_from_slice(&[0; 2]);
    out.write_u32(entries.len().try_into().unwrap());
    for (index, &(term, is_command)) in (0..).zip(entries) {
        let mut entry = BytesMut::new();
        entry.write_u64(term);
        entry.write_u8(if is_command { 1 } else { 0 });
        if is_command {
            // Its time.
            entry.write_u64(0);
        }
        out.write_u64(index);
        out.write_bytes(&entry);
    }
    out.freeze()
}

/// Node 2 tells that it leads in this term.
fn heartbeat(term: u64) -> Bytes {
    append(term, &[])
}

/// A piece of an empty snapshot, as the leader of this term sends it: an entry that it needs, or else its beginning.
fn piece(term: u64, entry: Option<u64>) -> Bytes {
    let mut out = BytesMut::new();
    out.write_u8(SNAPSHOT);
    // The vote.
    out.write_u64(term);
    out.write_u64(2);
    out.write_u8(1);
    // No last entry, and no members.
    out.extend_from_slice(&[0; 10]);
    out.write_u8(u8::from(entry.is_some()));
    if let Some(index) = entry {
        out.write_u64(index);
        out.write_bytes(&[0; 9]);
    }
    out.freeze()
}

/// A leader that waited for its disk meanwhile does not notice the start, and goes on with the next piece.
#[tokio::test]
async fn a_replica_that_was_started_again_while_it_was_filled_does_not_say_that_it_has_what_came_before() {
    let cluster = Cluster { wire: Arc::default(), directory: TempDir::new().unwrap() };
    cluster.start(1).await;
    cluster.group(1).handle(piece(1, None)).await.unwrap();
    let answer = cluster.group(1).handle(piece(1, Some(1))).await.unwrap();
    assert!(answer.ends_with(&1_u64.to_le_bytes()));
    cluster.stop(1).await;
    cluster.start(1).await;
    let group = cluster.group(1);
    assert!(group.command(1).is_err(), "it was let go of at the start");
    // The second time another leader has begun before it.
    for _ in 0..2 {
        let _ = group.handle(piece(1, Some(2))).await;
        let answer = group.handle(piece(2, None)).await.unwrap();
        assert!(answer.ends_with(&0_u64.to_le_bytes()), "entry 1 would never be sent again");
    }
}
