//! A disk on which the journal hangs, or the snapshots, and all else does not; or on which they are slow.

use std::{
    collections::BTreeSet,
    fs, io,
    path::Path,
    pin::pin,
    sync::{Arc, Condvar, Mutex},
    thread,
    time::Duration,
};

use bytes::Bytes;
use ferrymq_journal::{Disk, DiskFile, DiskLock, SystemDisk};
use ferrymq_replication::Store;
use tempfile::TempDir;
use tokio::time::timeout;

use super::{Cluster, Wire, append, in_time, open_on, words_of};

/// The system's disk. While it hangs, nothing comes to one directory that is written to it; all else does.
#[derive(Debug, Clone)]
struct HangingDisk {
    directory: &'static str,
    hangs: Arc<(Mutex<bool>, Condvar)>,
    /// How much longer each sync of a file takes there.
    sync_takes: Arc<Mutex<Duration>>,
}

#[derive(Debug)]
struct HangingFile {
    file: Arc<dyn DiskFile>,
    disk: HangingDisk,
}

impl HangingDisk {
    fn of(directory: &'static str) -> Self {
        Self { directory, hangs: Arc::default(), sync_takes: Arc::default() }
    }

    fn hang(&self, hangs: bool) {
        *self.hangs.0.lock().unwrap() = hangs;
        self.hangs.1.notify_all();
    }

    fn wait(&self) {
        // Not for ever: a test that has failed would not end.
        drop(
            self.hangs
                .1
                .wait_timeout_while(self.hangs.0.lock().unwrap(), Duration::from_secs(70), |hangs| *hangs)
                .unwrap(),
        );
    }

    fn file(&self, path: &Path, file: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        if path.parent().is_some_and(|directory| directory.ends_with(self.directory)) {
            Arc::new(HangingFile { file, disk: self.clone() })
        } else {
            file
        }
    }
}

impl Disk for HangingDisk {
    fn create_directory(&self, path: &Path) -> io::Result<()> {
        SystemDisk.create_directory(path)
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<String>> {
        SystemDisk.list(directory)
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.file(path, SystemDisk.create(path)?))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.file(path, SystemDisk.open(path)?))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        SystemDisk.rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        SystemDisk.remove(path)
    }

    fn remove_directory(&self, path: &Path) -> io::Result<()> {
        SystemDisk.remove_directory(path)
    }

    fn sync_directory(&self, directory: &Path) -> io::Result<()> {
        SystemDisk.sync_directory(directory)
    }

    fn lock(&self, path: &Path) -> io::Result<DiskLock> {
        SystemDisk.lock(path)
    }
}

impl DiskFile for HangingFile {
    fn length(&self) -> io::Result<u64> {
        self.file.length()
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.file.read_at(buffer, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.disk.wait();
        self.file.write_at(bytes, offset)
    }

    fn sync_data(&self) -> io::Result<()> {
        let takes = *self.disk.sync_takes.lock().unwrap();
        thread::sleep(takes);
        self.file.sync_data()
    }

    fn allocate(&self, bytes: u64) -> io::Result<()> {
        self.file.allocate(bytes)
    }
}

/// What a process leaves behind that is killed now.
fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let to = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy(&entry.path(), &to);
        } else {
            fs::copy(entry.path(), to).unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_is_never_on_the_disk_before_the_entries_that_it_was_made_of() {
    in_time(async {
        let cluster = Cluster::of_three().await;
        cluster.say("a").await;
        let leader = cluster.leader().await.view().leadership.leader.unwrap();
        let node = (1..=3).find(|node| *node != leader).unwrap();
        cluster.stop(node).await;
        let directory = cluster.directory.path().join(node.to_string());
        let disk = HangingDisk::of("journal");
        let (group, store) = open_on(Arc::new(disk.clone()), node, &directory, cluster.wire.clone(), |_| ()).await;
        cluster.wire.stores.lock().unwrap().insert(node, store);
        cluster.wire.groups.lock().unwrap().insert(node, group.clone());
        cluster.say("b").await;
        cluster.all_have(&["a", "b"]).await;

        // All so far is on its disk, or it would be sent no more.
        let (_, saved) = group.base().await.unwrap().last();

        // The two others have it on their disks, so it is committed when it comes here, and is applied at once.
        cluster.wire.cut.lock().unwrap().insert(node);
        cluster.say("c").await;
        disk.hang(true);
        cluster.wire.cut.lock().unwrap().clear();
        cluster.all_have(&["a", "b", "c"]).await;
        // The group says so later than its machine, and until then the snapshot of before would do.
        while group.applied() <= saved {
            tokio::task::yield_now().await;
        }
        let made = timeout(Duration::from_secs(1), group.base()).await;
        assert!(made.is_err(), "a snapshot waits for the journal");
        let killed = cluster.directory.path().join("killed");
        copy(&directory, &killed);
        disk.hang(false);
        assert_eq!(group.base().await.unwrap().last().1, group.applied());

        drop(group);
        cluster.stop(node).await;
        fs::remove_dir_all(&directory).unwrap();
        fs::rename(&killed, &directory).unwrap();
        cluster.start(node).await;
        cluster.all_have(&["a", "b", "c"]).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_state_that_is_asked_for_while_an_earlier_one_is_written_comes_after_it() {
    in_time(async {
        let directory = TempDir::new().unwrap();
        let disk = HangingDisk::of("snapshots");
        let wire = Arc::<Wire>::default();
        let (group, _store) = open_on(Arc::new(disk.clone()), 1, directory.path(), wire, |_| ()).await;
        group.initialize(BTreeSet::from([1])).await.unwrap();
        group.leadership().wait_for(|now| now.leading).await.unwrap();
        disk.hang(true);
        let mut earlier = pin!(group.base());
        assert!(timeout(Duration::from_millis(500), &mut earlier).await.is_err());
        let (index, _) = group.propose(Bytes::from_static(b"a")).await.unwrap().applied().await.unwrap();
        while group.applied() < index {
            tokio::task::yield_now().await;
        }
        let mut later = pin!(group.base());
        assert!(timeout(Duration::from_millis(500), &mut later).await.is_err());
        disk.hang(false);
        earlier.await.unwrap();
        assert_eq!(later.await.unwrap().last().1, index);
        group.stop().await;
    })
    .await;
}

/// As where the link ends by which it came.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_file_in_which_a_state_came_goes_also_where_nobody_waits_until_that_is_installed() {
    in_time(async {
        let directory = TempDir::new().unwrap();
        let disk = HangingDisk::of("snapshots");
        let wire = Arc::<Wire>::default();
        let (group, _store) = open_on(Arc::new(disk.clone()), 1, directory.path(), wire, |_| ()).await;
        let is_there = |name: &str| directory.path().join("snapshots").join(name).exists();
        group.begin_base().await.unwrap();
        let record = Bytes::from([&2_u64.to_le_bytes()[..], &[3], &[0; 8], b"word"].concat());
        group.base_entries(vec![(3, record)]).await.unwrap();
        group.base_state((2, 9), 0, Bytes::from_static(b"3"), false).await.unwrap();
        assert!(is_there("7.incoming"));

        // Nothing is written for a last part that is empty: it is the snapshot that hangs.
        disk.hang(true);
        let is_being_installed = async {
            while !is_there("7.snapshot.tmp") {
                tokio::task::yield_now().await;
            }
        };
        tokio::select! {
            () = is_being_installed => {}
            ended = group.base_state((2, 9), 1, Bytes::new(), true) => panic!("it ends without the disk: {ended:?}"),
        }
        disk.hang(false);
        while group.applied() < 9 || is_there("7.incoming") {
            tokio::task::yield_now().await;
        }
        assert_eq!(words_of(&group).unwrap(), ["word"]);
    })
    .await;
}

/// As after a start, the replica knows of none of its entries that it is committed. It may be killed while the state is written.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn entries_before_one_that_contradicts_a_state_stay_until_that_is_on_the_disk() {
    in_time(async {
        let directory = TempDir::new().unwrap();
        let disk = HangingDisk::of("snapshots");
        let archive_all = |store: &Store| store.hold_logs([(7, 0)].into());
        let (group, _store) = open_on(Arc::new(disk.clone()), 1, directory.path(), Arc::default(), archive_all).await;
        group.handle(append(1, &[(1, true); 8])).await.unwrap();
        // The state ends with entry 5 of term 2, and shows that entry 2 was committed.
        group.begin_base().await.unwrap();
        let record = Bytes::from([&1_u64.to_le_bytes()[..], &[1], &[0; 8]].concat());
        group.base_entries(vec![(2, record)]).await.unwrap();
        group.base_state((2, 5), 0, Bytes::from_static(b"2"), false).await.unwrap();

        disk.hang(true);
        let mut installed = pin!(group.base_state((2, 5), 1, Bytes::new(), true));
        let is_being_installed = async {
            while !directory.path().join("snapshots/7.snapshot.tmp").exists() {
                tokio::task::yield_now().await;
            }
        };
        tokio::select! {
            () = is_being_installed => {}
            ended = &mut installed => panic!("it ends without the disk: {ended:?}"),
        }
        let meanwhile = group.last_entry();
        disk.hang(false);
        assert_eq!(meanwhile, (1, 4));

        installed.await.unwrap();
        assert_eq!(group.last_entry(), (2, 5));
        let held = [1, 2, 3, 4].map(|index| group.command(index).is_ok());
        assert_eq!(held, [true, true, false, false], "only what was committed is held for the archive");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_is_needed_until_it_is_committed_that_it_votes_no_more() {
    in_time(async {
        let cluster = Cluster { wire: Arc::default(), directory: TempDir::new().unwrap() };
        let (disk, directory) = (HangingDisk::of("journal"), cluster.directory.path().join("1"));
        let (group, store) = open_on(Arc::new(disk.clone()), 1, &directory, cluster.wire.clone(), |_| ()).await;
        cluster.wire.stores.lock().unwrap().insert(1, store);
        cluster.wire.groups.lock().unwrap().insert(1, group.clone());
        cluster.start(2).await;
        let (both, alone, none) = (BTreeSet::from([1, 2]), BTreeSet::from([1]), BTreeSet::new());
        group.initialize(alone.clone()).await.unwrap();
        cluster.reconfigure(&both).await;
        while !group.view().has_members(&both, &none) {
            tokio::task::yield_now().await;
        }

        // Each of the two steps is held up before it is on the leader's disk.
        let joint = vec![both.clone(), alone.clone()];
        for step in [joint.clone(), vec![alone.clone()]] {
            disk.hang(true);
            let is_in_the_log = async {
                while group.view().sides != step {
                    tokio::task::yield_now().await;
                }
            };
            tokio::select! {
                () = is_in_the_log => {}
                changed = group.reconfigure(&alone, &none) => panic!("it ends without the disk: {changed:?}"),
            }
            let seen = group.cautious_view();
            disk.hang(false);
            assert_eq!((&seen.voters, &seen.sides, &seen.learners), (&both, &joint, &none));
            cluster.say("a").await;
        }
        while group.cautious_view().voters != alone {
            tokio::task::yield_now().await;
        }
    })
    .await;
}

/// The leader is lost while each sync takes so many milliseconds at the two others.
async fn another_leads_and_stays_with_syncs_of(milliseconds: [u64; 2]) {
    let cluster = Cluster { wire: Arc::default(), directory: TempDir::new().unwrap() };
    let disks = [1, 2, 3].map(|node| (node, HangingDisk::of("journal")));
    for (node, disk) in disks.clone() {
        let directory = cluster.directory.path().join(format!("{node}"));
        let (group, store) = open_on(Arc::new(disk), node, &directory, cluster.wire.clone(), |_| ()).await;
        cluster.wire.stores.lock().unwrap().insert(node, store);
        cluster.wire.groups.lock().unwrap().insert(node, group);
    }
    cluster.group(1).initialize(BTreeSet::from([1, 2, 3])).await.unwrap();
    cluster.say("a").await;
    cluster.all_have(&["a"]).await;

    let old = cluster.leader().await.view().leadership.leader.unwrap();
    for ((_, disk), takes) in disks.iter().filter(|(node, _)| *node != old).zip(milliseconds) {
        *disk.sync_takes.lock().unwrap() = Duration::from_millis(takes);
    }
    cluster.wire.cut.lock().unwrap().insert(old);
    cluster.say("b").await;
    let elected = cluster.leader().await.view().leadership;
    // These take longer than anybody is patient after a vote.
    for word in ["c", "d", "e", "f"] {
        cluster.say(word).await;
    }
    assert_eq!(cluster.leader().await.view().leadership, elected);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_is_elected_and_stays_where_every_sync_takes_longer_than_an_election_may() {
    in_time(another_leads_and_stays_with_syncs_of([700, 700])).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_is_elected_and_stays_where_one_of_a_bare_majority_has_a_slow_disk() {
    in_time(another_leads_and_stays_with_syncs_of([0, 700])).await;
}
