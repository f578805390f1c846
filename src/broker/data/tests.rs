//! Damage, on a disk that fails at every point.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::{Arc, mpsc},
    time::Duration,
};

use ferrymq_journal::{Disk, Journal, Options, Record as JournalRecord};
use ferrymq_testkit::SimulatedDisk;

use super::{
    open::{open, open_when_free},
    record::{Record, State},
    set_aside::Directory,
    verify,
};
use crate::{
    archiving::noted,
    identity::{Identity, IdentityFile, Membership},
    node::{StartError, fixture},
    settings::Settings,
};

const DIRECTORY: &str = "/data";
/// The number of the last start: the clock was far ahead.
const RUN: u64 = 1 << 50;
const OPTIONS: Options = Options { segment_bytes: 4096, max_batch_bytes: 4096 };

fn settings(disk: &SimulatedDisk) -> Settings {
    Settings { directory: DIRECTORY.into(), journal: OPTIONS, ..fixture::settings(disk) }
}

fn segment(number: u64) -> PathBuf {
    Path::new(DIRECTORY).join(format!("journal/{number:020}.journal"))
}

/// A node of a cluster of so many: votes in three segments, and who it is.
fn node(disk: &SimulatedDisk, nodes: u64) -> Identity {
    let vote = |sequence: u64| JournalRecord { stream: 1, kind: 2, sequence, payload: vec![1; 1300].into() };
    disk.create_directory(Path::new(DIRECTORY)).unwrap();
    let path = Path::new(DIRECTORY).join("journal");
    let journal = Journal::open(Arc::new(disk.clone()), &path, OPTIONS, &mut |_| Ok(())).unwrap();
    for sequence in 0..7 {
        let (done, outcome) = mpsc::channel();
        journal.append(vec![vote(sequence)], move |result| done.send(result).unwrap()).unwrap();
        outcome.recv().unwrap().unwrap();
    }
    journal.close();
    let peers = (1..=nodes).map(|node| (node, node as u32 - 1)).collect();
    let membership = Some(Membership { cluster_id: "c".into(), node: 1, peers });
    let identity = Identity { uuid: "old".into(), run: RUN, membership, next: None };
    IdentityFile::new(Arc::new(disk.clone()), Path::new(DIRECTORY)).write(&identity).unwrap();
    for directory in [DIRECTORY, "/data/journal"] {
        disk.sync_directory(Path::new(directory)).unwrap();
    }
    identity
}

fn record(disk: &SimulatedDisk) -> Option<Record> {
    Record::read(disk, Path::new(DIRECTORY)).unwrap()
}

#[test]
fn damaged_data_is_set_aside_whole_wherever_the_power_fails() {
    for operation in 1.. {
        let disk = SimulatedDisk::new(operation);
        node(&disk, 3);
        noted::write(&disk, Path::new(DIRECTORY), &BTreeMap::from([(1, 7)])).unwrap();
        assert!(disk.flip_bit(&segment(3), 100, 1));
        disk.lose_power_at(operation);
        let survived = open(&settings(&disk)).is_ok();
        let disk = disk.power_loss();
        let opened = open(&settings(&disk)).unwrap();
        assert!(opened.store.is_empty(), "{operation}");
        assert_eq!(noted::read(&disk, Path::new(DIRECTORY)), BTreeMap::new(), "{operation}: nothing is archived yet");
        assert_ne!(opened.identity.uuid, "old");
        assert_eq!(opened.identity.membership, None);
        let damage = opened.damage.unwrap();
        assert_eq!((&*damage.file, damage.state), ("journal/00000000000000000003.journal", State::SetAside));
        drop(opened.store);
        // All of the old one is there, with its damage, and nothing else is damaged.
        let [set] = &damage.sets[..] else { panic!("{:?}", damage.sets) };
        let disk_of_all: Arc<dyn Disk> = Arc::new(disk.clone());
        let report = verify(&disk_of_all, &Path::new(DIRECTORY).join(set)).unwrap();
        assert_eq!(report.problems.len(), 1, "{operation}: {:?}", report.problems);
        assert_eq!(report.files.len(), 3 + 2, "{operation}: {:?}", report.files);
        let report = verify(&disk_of_all, Path::new(DIRECTORY)).unwrap();
        assert!(report.problems.is_empty(), "{operation}: {:?}", report.problems);
        if survived {
            break;
        }
    }
}

#[test]
fn a_node_that_is_alone_does_not_start_with_damage_and_nothing_is_changed() {
    let disk = SimulatedDisk::new(1);
    node(&disk, 1);
    assert!(disk.flip_bit(&segment(3), 100, 1));
    let before = disk.list(Path::new("/data/journal")).unwrap();
    let refused = open(&settings(&disk)).map(|_| ()).unwrap_err();
    assert!(matches!(&refused, StartError::Damaged { offset: 64, .. }), "{refused}");
    let told = refused.to_string();
    assert!(told.contains("journal/00000000000000000003.journal") && told.contains("ferrymq ctl journal verify /data"));
    assert_eq!((record(&disk), disk.list(Path::new("/data/journal")).unwrap()), (None, before));
    assert!(disk.flip_bit(&segment(3), 100, 1));
    assert_eq!(open(&settings(&disk)).unwrap().identity.uuid, "old");
}

#[test]
fn no_bit_of_who_a_node_is_flips_unseen() {
    let disk = SimulatedDisk::new(1);
    let identity = node(&disk, 3);
    let file = IdentityFile::new(Arc::new(disk.clone()), Path::new(DIRECTORY));
    let path = Path::new(DIRECTORY).join("node.json");
    let bytes = ferrymq_journal::atomic_file::read(&disk, &path).unwrap();
    for bit in 0..bytes.len() * 8 {
        disk.flip_bit(&path, bit as u64 / 8, (bit % 8) as u8);
        match file.check() {
            Ok(read) => assert_eq!(read, Some(identity.clone()), "bit {bit}"),
            Err(error) => assert!(error.damage().is_some(), "bit {bit}: {error}"),
        }
        disk.flip_bit(&path, bit as u64 / 8, (bit % 8) as u8);
    }
}

#[test]
fn a_node_whose_identity_is_damaged_or_gone_is_a_new_one_and_keeps_nothing() {
    for lose in
        [(|disk, path| assert!(SimulatedDisk::cut_file(disk, path, 20))) as fn(&SimulatedDisk, &Path), |disk, path| {
            disk.remove(path).unwrap()
        }]
    {
        let disk = SimulatedDisk::new(1);
        node(&disk, 3);
        lose(&disk, &Path::new(DIRECTORY).join("node.json"));
        let opened = open(&settings(&disk)).unwrap();
        assert_ne!(opened.identity.uuid, "old");
        assert!(opened.store.is_empty());
        assert_eq!(opened.damage.unwrap().file, "node.json");
    }
    // Nothing says that there are others.
    let disk = SimulatedDisk::new(1);
    node(&disk, 3);
    for name in ["node.json", "node.copy.json"] {
        disk.remove(&Path::new(DIRECTORY).join(name)).unwrap();
    }
    assert!(matches!(open(&settings(&disk)).map(|_| ()), Err(StartError::Damaged { .. })));
}

#[test]
fn a_node_whose_journal_is_gone_is_a_new_one_and_gives_no_vote_again() {
    for nodes in [3, 1] {
        let disk = SimulatedDisk::new(1);
        node(&disk, nodes);
        for name in disk.list(Path::new("/data/journal")).unwrap() {
            disk.remove(&Path::new("/data/journal").join(name)).unwrap();
        }
        let whole: Arc<dyn Disk> = Arc::new(disk.clone());
        let report = verify(&whole, Path::new(DIRECTORY)).unwrap();
        assert!(matches!(&report.problems[..], [problem] if problem.path == Path::new("/data/journal")));
        // The first start leaves nothing that a second one takes for a journal.
        for _ in 0..2 {
            match open(&settings(&disk)) {
                Ok(opened) => assert!(nodes == 3 && opened.identity.uuid != "old"),
                Err(error) => assert!(nodes == 1 && matches!(error, StartError::Damaged { .. }), "{error}"),
            }
        }
    }
}

#[test]
fn looking_tells_an_index_that_a_start_mends_from_what_is_lost() {
    let disk = SimulatedDisk::new(1);
    node(&disk, 1);
    let whole: Arc<dyn Disk> = Arc::new(disk.clone());
    let path = Path::new(DIRECTORY).join("journal");
    let journal = Journal::open(whole.clone(), &path, OPTIONS, &mut |_| Ok(())).unwrap();
    journal.write_indexes().unwrap();
    journal.close();
    let told = |mended: &[bool]| {
        let report = verify(&whole, Path::new(DIRECTORY)).unwrap();
        assert_eq!(report.problems.iter().map(|problem| problem.mended_by_start).collect::<Vec<_>>(), mended);
    };
    told(&[]);
    assert!(disk.flip_bit(&segment(1).with_extension("index"), 70, 1));
    told(&[true]);
    disk.remove(&Path::new(DIRECTORY).join("node.json")).unwrap();
    told(&[true, false]);
}

#[test]
fn looking_finds_that_a_snapshot_is_missing_as_a_start_does() {
    // The mark of a purge, and an entry without those before it.
    for kind in [4, 1] {
        let disk = SimulatedDisk::new(1);
        node(&disk, 1);
        let whole: Arc<dyn Disk> = Arc::new(disk.clone());
        let path = Path::new(DIRECTORY).join("journal");
        let journal = Journal::open(whole.clone(), &path, OPTIONS, &mut |_| Ok(())).unwrap();
        let record = JournalRecord { stream: 7, kind, sequence: 9, payload: vec![0; 9].into() };
        let (done, outcome) = mpsc::channel();
        journal.append(vec![record], move |result| done.send(result).unwrap()).unwrap();
        outcome.recv().unwrap().unwrap();
        journal.close();
        let only_problem = || {
            let mut problems = verify(&whole, Path::new(DIRECTORY)).unwrap().problems;
            assert_eq!(problems.len(), 1, "{kind}: {problems:?}");
            problems.remove(0)
        };

        assert!(disk.flip_bit(&segment(1), 100, 1));
        assert_eq!(only_problem().path, segment(1), "a damaged journal does not say where logs begin");
        assert!(disk.flip_bit(&segment(1), 100, 1));

        let seen = only_problem();
        assert_eq!((seen.path, seen.mended_by_start), (PathBuf::from("/data/snapshots/7.snapshot"), false));
        let refused = open(&settings(&disk)).map(|_| ()).unwrap_err();
        assert!(matches!(&refused, StartError::Damaged { problem, .. } if *problem == seen.problem), "{refused}");
    }
}

#[test]
fn damage_that_was_found_while_running_decides_at_the_next_start() {
    let noted = |disk: &SimulatedDisk| {
        let damage = ferrymq_replication::Damage { path: segment(1), offset: 64, problem: "damaged".into() };
        Record::found(Path::new(DIRECTORY), &damage, None).write(disk, Path::new(DIRECTORY)).unwrap();
    };
    let disk = SimulatedDisk::new(1);
    node(&disk, 3);
    noted(&disk);
    assert_ne!(open(&settings(&disk)).unwrap().identity.uuid, "old");
    // One that is alone looks whether it is still so.
    let disk = SimulatedDisk::new(1);
    node(&disk, 1);
    assert!(disk.flip_bit(&segment(1), 200, 1));
    noted(&disk);
    assert!(matches!(open(&settings(&disk)).map(|_| ()), Err(StartError::Damaged { .. })));
    assert!(disk.flip_bit(&segment(1), 200, 1));
    assert_eq!(open(&settings(&disk)).unwrap().identity.uuid, "old");
}

#[test]
fn when_a_node_is_in_sync_again_the_newest_set_stays_and_the_others_go() {
    let disk = SimulatedDisk::new(1);
    let directory = Directory { disk: Arc::new(disk.clone()), path: DIRECTORY.into() };
    let mut sets = Vec::new();
    for round in 1..=3 {
        node(&disk, 3);
        assert!(disk.flip_bit(&segment(1), 100, 1));
        let opened = open(&settings(&disk)).unwrap();
        sets = opened.damage.unwrap().sets;
        assert_eq!(sets.len(), round);
        let told = record(&disk).unwrap().told();
        assert!(told.contains(&sets[round - 1]) && told.contains("being filled by the others"), "{told}");
    }
    directory.heal(record(&disk).unwrap()).unwrap();
    for (set, is_there) in sets.iter().zip([false, false, true]) {
        assert_eq!(disk.list(&Path::new(DIRECTORY).join(set).join("journal")).is_ok(), is_there);
    }
    let healed = record(&disk).unwrap();
    assert_eq!((healed.state, healed.sets), (State::Healed, sets[2..].to_vec()));
    assert!(open(&settings(&disk)).unwrap().damage.is_none());
}

#[test]
fn damage_that_is_found_just_as_a_node_is_in_sync_again_stays_noted() {
    let disk = SimulatedDisk::new(1);
    let directory = Directory { disk: Arc::new(disk.clone()), path: DIRECTORY.into() };
    node(&disk, 3);
    assert!(disk.flip_bit(&segment(1), 100, 1));
    let earlier = open(&settings(&disk)).unwrap().damage.unwrap();
    let damage = ferrymq_replication::Damage { path: segment(1), offset: 64, problem: "damaged".into() };
    let found = Record::found(Path::new(DIRECTORY), &damage, Some(&earlier));
    directory.note(&found).unwrap();
    directory.heal(earlier).unwrap();
    assert_eq!(record(&disk), Some(found));
}

#[test]
fn damage_that_is_noted_while_the_healing_is_stays_noted() {
    let damage = ferrymq_replication::Damage { path: segment(1), offset: 64, problem: "damaged".into() };
    let found = Record::found(Path::new(DIRECTORY), &damage, None);
    for _ in 0..500 {
        let disk = SimulatedDisk::new(1);
        disk.create_directory(Path::new(DIRECTORY)).unwrap();
        let directory = Directory { disk: Arc::new(disk.clone()), path: DIRECTORY.into() };
        let both = std::sync::Barrier::new(2);
        std::thread::scope(|scope| {
            scope.spawn(|| {
                both.wait();
                directory.note(&found).unwrap();
            });
            both.wait();
            directory.heal(found.clone()).unwrap();
        });
        assert_eq!(record(&disk).as_ref(), Some(&found));
    }
}

#[tokio::test(start_paused = true)]
async fn a_start_waits_until_another_process_has_ended() {
    let disk = SimulatedDisk::new(1);
    node(&disk, 3);
    let path = Path::new(DIRECTORY).join("journal");
    let other = Journal::open(Arc::new(disk.clone()), &path, OPTIONS, &mut |_| Ok(())).unwrap();
    let settings = settings(&disk);
    let mut opening = Box::pin(open_when_free(&settings));
    assert!(tokio::time::timeout(Duration::from_secs(30), &mut opening).await.is_err(), "it is in use");
    other.close();
    assert_eq!(opening.await.unwrap().identity.uuid, "old");

    let _other = Journal::open(Arc::new(disk.clone()), &path, OPTIONS, &mut |_| Ok(())).unwrap();
    let refused = open_when_free(&settings).await.map(|_| ()).unwrap_err();
    assert!(matches!(refused, StartError::Store(error) if error.is_in_use()), "not for ever");
}

#[tokio::test(start_paused = true)]
async fn a_start_waits_for_a_process_that_has_noted_damage_and_sets_the_data_aside_then() {
    let disk = SimulatedDisk::new(1);
    node(&disk, 3);
    let path = Path::new(DIRECTORY).join("journal");
    let other = Journal::open(Arc::new(disk.clone()), &path, OPTIONS, &mut |_| Ok(())).unwrap();
    let damage = ferrymq_replication::Damage { path: segment(1), offset: 64, problem: "damaged".into() };
    Record::found(Path::new(DIRECTORY), &damage, None).write(&disk, Path::new(DIRECTORY)).unwrap();
    let settings = settings(&disk);
    let mut opening = Box::pin(open_when_free(&settings));
    assert!(tokio::time::timeout(Duration::from_secs(30), &mut opening).await.is_err(), "it is in use");
    assert_eq!(record(&disk).unwrap().state, State::Found, "nothing is moved meanwhile");
    other.close();
    let opened = opening.await.unwrap();
    assert_ne!(opened.identity.uuid, "old");
    assert_eq!(opened.damage.unwrap().sets.len(), 1);
}

#[test]
fn no_start_has_the_number_of_one_that_only_the_others_remember() {
    let disk = SimulatedDisk::new(1);
    let file = IdentityFile::new(Arc::new(disk.clone()), Path::new(DIRECTORY));
    let earlier = Identity { run: 3, ..node(&disk, 3) };
    // It started five times since, and its volume is brought back.
    let remembered = earlier.run + 5;
    file.write(&earlier).unwrap();
    let begun = ferrymq_replication::task::time_of_day();
    let run = file.start(false).unwrap().run;
    assert!(run > remembered && run >= begun);
    assert!(file.start(false).unwrap().run > run);
}

#[test]
fn two_starts_from_one_state_of_a_volume_differ_though_the_clock_is_behind() {
    let disk = SimulatedDisk::new(1);
    let file = IdentityFile::new(Arc::new(disk.clone()), Path::new(DIRECTORY));
    let earlier = node(&disk, 3);
    let remembered = file.start(false).unwrap().run;
    // No volume is brought back within a millisecond.
    let started = ferrymq_replication::task::time_of_day();
    while ferrymq_replication::task::time_of_day() == started {
        std::thread::yield_now();
    }
    file.write(&earlier).unwrap();
    assert_ne!(file.start(false).unwrap().run, remembered);
}

/// What is on it is consumed then, and makes room: nobody else does that.
#[test]
fn a_node_starts_on_a_disk_that_is_full() {
    let disk = SimulatedDisk::new(1);
    node(&disk, 3);
    let mut before = RUN;
    // The checksum has a digit more at some of these starts.
    for _ in 1..=20 {
        disk.set_capacity(Some(disk.used()));
        let opened = open(&settings(&disk)).unwrap();
        opened.store.close();
        assert_eq!(opened.identity.uuid, "old");
        assert!(opened.identity.run > before);
        before = opened.identity.run;
        let file = IdentityFile::new(Arc::new(disk.clone()), Path::new(DIRECTORY));
        assert_eq!(file.check().unwrap(), Some(opened.identity));
    }
}

/// What the process before had allocated ahead, and what only that one could read, makes room.
#[test]
fn damaged_data_is_set_aside_on_a_disk_that_is_full() {
    let disk = SimulatedDisk::new(1);
    node(&disk, 3);
    disk.create_directory(&Path::new(DIRECTORY).join("snapshots")).unwrap();
    for left in ["journal/spare-90", "pages", "snapshots/7.incoming"] {
        disk.create(&Path::new(DIRECTORY).join(left)).unwrap().allocate(OPTIONS.segment_bytes).unwrap();
    }
    assert!(disk.flip_bit(&segment(3), 100, 1));
    disk.set_capacity(Some(disk.used()));
    let opened = open(&settings(&disk)).unwrap();
    assert_ne!(opened.identity.uuid, "old");
    assert_eq!(record(&disk).unwrap().state, State::SetAside);
}

#[test]
fn damage_that_is_found_on_a_full_disk_is_noted_for_the_next_start() {
    let disk = SimulatedDisk::new(1);
    node(&disk, 3);
    disk.set_capacity(Some(disk.used()));
    let directory = Directory { disk: Arc::new(disk.clone()), path: DIRECTORY.into() };
    let damage = ferrymq_replication::Damage { path: segment(1), offset: 64, problem: "damaged".into() };
    directory.note(&Record::found(Path::new(DIRECTORY), &damage, None)).unwrap();
    assert_eq!(record(&disk).unwrap().state, State::Found);
    let file = IdentityFile::new(Arc::new(disk.clone()), Path::new(DIRECTORY));
    assert!(file.last_known().unwrap().has_others(), "there is somebody to fill it anew");
}
