//! A group of one replica, and what is archived of it.

mod cut_off;
mod gaps;
mod histories;
mod lost_answers;
mod outrun;
mod turns;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    pin::Pin,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant, SystemTime},
};

use bytes::Bytes;
use ferrymq_archive::{Archive, ArchiveLocation, Backup, Destination, Entry, LogPart, Put};
use ferrymq_catalogue::{ShardSource, Upto};
use ferrymq_journal::{Options, SystemDisk};
use ferrymq_replication::{
    Applied, Clock, GroupId, Lane, NodeId, State, StateReader, Store, Timing, Transport, TransportError,
};
use futures::StreamExt as _;
use tempfile::TempDir;
use tokio::{
    runtime::Handle,
    task::block_in_place,
    time::{sleep, timeout},
};

use super::*;
use crate::archiving::{ArchiveOpener, Archiving, BackupStep, Jobs, Replay};

/// Needs all that it was told.
struct Told(Vec<u64>);

impl Machine for Told {
    fn apply(&mut self, at: Applied, _: Bytes, _: &mut Vec<u64>) -> Bytes {
        self.0.push(at.index);
        Bytes::new()
    }

    fn needs(&self, index: u64) -> bool {
        self.0.contains(&index)
    }

    fn snapshot(&self) -> Box<dyn State> {
        Box::new(Bytes::from(serde_json::to_vec(&self.0).unwrap()))
    }

    fn restore(&mut self, from: &mut StateReader) -> Result<(), String> {
        self.0 = serde_json::from_slice(&from.whole()?).map_err(|error| error.to_string())?;
        Ok(())
    }
}

/// There are no other nodes.
struct Nowhere;

impl Transport for Nowhere {
    fn call(
        &self,
        node: NodeId,
        _: Lane,
        _: GroupId,
        _: Bytes,
        _: Duration,
    ) -> Pin<Box<dyn Future<Output = Result<Bytes, TransportError>> + Send + '_>> {
        Box::pin(async move { Err(TransportError::Unreachable { node, reason: "there is none".to_owned() }) })
    }
}

/// A group of one replica, whose log begins behind entry 50.
async fn group_from_50(directory: &TempDir) -> Arc<Group<Told>> {
    group_from(directory, 50).await
}

async fn empty_group(directory: &TempDir) -> Arc<Group<Told>> {
    let options = Options { segment_bytes: 1 << 20, ..Options::default() };
    let store = Store::open(Arc::new(SystemDisk), directory.path().join("data"), options).unwrap();
    store.hold_logs(BTreeMap::new());
    let (transport, machine) = (Arc::new(Nowhere), Arc::new(Mutex::new(Told(Vec::new()))));
    Group::open(7, 1, Arc::new(store), transport, machine, Timing::default()).await.unwrap()
}

async fn group_from(directory: &TempDir, last: u64) -> Arc<Group<Told>> {
    let group = empty_group(directory).await;
    group.begin_base().await.unwrap();
    group.base_state((1, last), 0, Bytes::from_static(b"[]"), true).await.unwrap();
    group.refilled(BTreeSet::from([1])).await.unwrap();
    group.leadership().wait_for(|now| now.leading).await.unwrap();
    group
}

async fn say(group: &Group<Told>, word: &'static str) {
    group.propose(Bytes::from_static(word.as_bytes())).await.unwrap().applied().await.unwrap();
}

fn led(group: &Group<Told>) -> (&Group<Told>, u64) {
    (group, group.leadership().borrow().term)
}

/// Gives the entry that it is, once that counts as applied here.
async fn have_applied(group: &Group<Told>, word: Bytes) -> u64 {
    let (index, _) = group.propose(word).await.unwrap().applied().await.unwrap();
    group.wait_until_applied(index).await.unwrap();
    index
}

fn archive_in(directory: &TempDir) -> (Archive, Archiver) {
    archive_within(directory, None)
}

fn archive_within(directory: &TempDir, most_bytes_a_second: Option<u64>) -> (Archive, Archiver) {
    let path = directory.path().join("archive");
    std::fs::create_dir(&path).unwrap();
    let archive = Archive::new(Destination::open(ArchiveLocation::Directory { path }).unwrap(), "shop/orders/1", None);
    let opened = archive.clone();
    let archiver = Archiver::new(Archiving {
        archive: ArchiveOpener::new(move || Ok(opened.clone())),
        cluster: "orders".to_owned(),
        most_held_bytes: u64::MAX,
        most_bytes_a_second,
    });
    (archive, archiver)
}

/// A restore to a time compares them: who says by a clock that is behind how old a base is gives what came later.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_base_and_the_end_of_the_archive_are_no_older_than_what_is_in_them() {
    let directory = TempDir::new().unwrap();
    let group = group_from_50(&directory).await;
    let (_, archiver) = archive_in(&directory);
    // Most brokers say that it is an hour later.
    group.set_clock(Clock::ahead_of(ferrymq_replication::task::time_of_day(), 3_600_000));
    let index = have_applied(&group, Bytes::from_static(b"word")).await;
    let taken_at = group.committed(index, 1).await.unwrap().entries.first().map(|entry| entry.time);
    let behind = base::Behind::default();
    let (base, _) = base::write(&archiver.contact, led(&group), behind, |_| ()).await.unwrap();
    assert!(taken_at.is_some() && Some(base.complete_at) >= taken_at, "{base:?}, {taken_at:?}");
    archiver.step(&group).await;
    let until = archiver.places().get(&7).map(|place| place.until);
    assert!(until >= taken_at, "{until:?}, {taken_at:?}");
    group.stop().await;
}

/// Nothing is ever written over, so that nothing can go in its place.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_archive_goes_on_behind_what_is_damaged_at_its_end() {
    let directory = TempDir::new().unwrap();
    let group = group_from_50(&directory).await;
    let (archive, archiver) = archive_in(&directory);
    for first in [0, 10] {
        let entries = (0..10).map(|time| Entry { term: 1, time, command: Some(Bytes::new()) }).collect();
        archive.put_log(LogPart { group: 7, first, term_before: 0, entries }).await.unwrap();
    }
    std::fs::write(directory.path().join("archive").join(archive.name_of_log(7, 10)), "damaged").unwrap();
    while archiver.places().get(&7).is_none_or(|place| place.next <= 50) {
        assert_eq!(archiver.figures().failing, None);
        archiver.step(&group).await;
        sleep(Duration::from_millis(20)).await;
    }
    let bases = archive.bases(7).await.unwrap();
    let base = archive.base(7, bases.first().unwrap()).await.unwrap();
    assert_eq!(base.gap.map(|gap| gap.from), Some(10));
    group.stop().await;
}

/// As where a write broke off, and was answered by nobody.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_leads_goes_on_behind_what_is_damaged_where_the_next_part_would_be() {
    let directory = TempDir::new().unwrap();
    let group = group_from_50(&directory).await;
    let (archive, archiver) = archive_in(&directory);
    let behind = base::Behind::default();
    base::write(&archiver.contact, led(&group), behind, |_| ()).await.unwrap();
    archiver.step(&group).await;
    let next = || archiver.places().get(&7).map_or(0, |place| place.next);
    let damaged = next();
    let file = directory.path().join("archive").join(archive.name_of_log(7, damaged));
    std::fs::create_dir_all(file.parent().unwrap()).unwrap();
    std::fs::write(file, "damaged").unwrap();
    // Enough for a part, which waits for no more.
    for _ in 0..5 {
        have_applied(&group, vec![b'x'; 250_000].into()).await;
    }
    archiver.step(&group).await;
    assert!(damaged > 50 && next() > damaged, "{:?}", archiver.figures().failing);
    let last = archive.bases(7).await.unwrap().pop().unwrap();
    assert_eq!(archive.base(7, &last).await.unwrap().gap.map(|gap| gap.from), Some(damaged));
    group.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_moment_without_the_archive_costs_nothing_of_a_base_that_is_written() {
    let directory = TempDir::new().unwrap();
    let group = group_from_50(&directory).await;
    let (archive, archiver) = archive_in(&directory);
    say(&group, "word").await;
    let [place, away] = ["archive", "away"].map(|name| directory.path().join(name));
    let is_away = AtomicBool::new(false);
    // After the first of its parts nothing can be written.
    let progress = |_: u64| {
        if !is_away.swap(true, Ordering::Relaxed) {
            std::fs::rename(&place, &away).unwrap();
            std::fs::write(&place, "").unwrap();
        }
    };
    let comes_back = async {
        while !is_away.load(Ordering::Relaxed) {
            sleep(Duration::from_millis(20)).await;
        }
        sleep(Duration::from_millis(200)).await;
        std::fs::remove_file(&place).unwrap();
        std::fs::rename(&away, &place).unwrap();
    };
    let behind = base::Behind::default();
    let (written, ()) = tokio::join!(base::write(&archiver.contact, led(&group), behind, progress), comes_back);
    let (base, _) = written.unwrap();
    assert_eq!(archive.bases(7).await.unwrap(), [base.id]);
    assert_eq!(archive.abandoned_bases(7, u64::MAX).await.unwrap(), [""; 0]);
    group.stop().await;
}

#[tokio::test]
async fn a_moment_without_the_archive_costs_no_backup_of_which_all_is_there() {
    let directory = TempDir::new().unwrap();
    let (archive, archiver) = archive_in(&directory);
    let [place, away] = ["archive", "away"].map(|name| directory.path().join(name));
    std::fs::rename(&place, &away).unwrap();
    std::fs::write(&place, "").unwrap();
    let comes_back = async {
        while archiver.figures().failing.is_none() {
            sleep(Duration::from_millis(20)).await;
        }
        std::fs::remove_file(&place).unwrap();
        std::fs::rename(&away, &place).unwrap();
    };
    let [name, cluster_id, version] = ["nightly", "c", "test"].map(str::to_owned);
    let (made_for, shards) = (None, Vec::new());
    let backup = Backup { name, made_for, cluster_id, version, began_at: 1, ended_at: 2, shards, bytes: 0 };
    let (put, ()) = tokio::join!(archiver.put_backup(&backup), comes_back);
    assert_eq!(put.unwrap(), Put::Written);
    assert_eq!(archiver.figures().failing, None);
    assert_eq!(archive.backups().await.unwrap(), ["nightly"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn that_a_base_waits_for_the_archive_is_told_at_once() {
    let directory = TempDir::new().unwrap();
    let group = group_from_50(&directory).await;
    let (_, archiver) = archive_in(&directory);
    let place = directory.path().join("archive");
    std::fs::remove_dir(&place).unwrap();
    std::fs::write(&place, "").unwrap();
    let behind = base::Behind::default();
    let told = async {
        while !archiver.figures().failing.is_some_and(|(why, _)| why.contains("/base/")) {
            sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::select! {
        written = base::write(&archiver.contact, led(&group), behind, |_| ()) => panic!("{written:?}"),
        told = timeout(Duration::from_secs(10), told) => told.unwrap(),
    }
    group.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_base_has_no_more_of_the_bandwidth_than_there_is() {
    let directory = TempDir::new().unwrap();
    let group = group_from_50(&directory).await;
    let (_, archiver) = archive_within(&directory, Some(1000));
    have_applied(&group, vec![b'x'; 500].into()).await;
    let begun = Instant::now();
    let behind = base::Behind::default();
    base::write(&archiver.contact, led(&group), behind, |_| ()).await.unwrap();
    // The state comes behind the entry.
    assert!(begun.elapsed() >= Duration::from_millis(500), "{:?}", begun.elapsed());
    group.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_leads_no_more_finishes_no_base() {
    let directory = TempDir::new().unwrap();
    let group = group_from_50(&directory).await;
    let (archive, archiver) = archive_in(&directory);
    have_applied(&group, Bytes::from_static(b"word")).await;
    // After the first of its parts.
    let progress = |_: u64| block_in_place(|| Handle::current().block_on(group.stop()));
    let behind = base::Behind::default();
    let written = base::write(&archiver.contact, led(&group), behind, progress).await;
    assert!(matches!(written, Err(ArchivingError::NotLeader(7))), "{written:?}");
    let left = [archive.bases(7).await.unwrap(), archive.abandoned_bases(7, u64::MAX).await.unwrap()].concat();
    assert_eq!(left, [""; 0]);
}

/// A group with one command, and an archive with a base of that, which is given.
async fn with_a_base(directory: &TempDir) -> (Arc<Group<Told>>, Archive, Archiver, Base) {
    let group = group_from_50(directory).await;
    let (archive, archiver) = archive_in(directory);
    have_applied(&group, Bytes::from_static(b"word")).await;
    let (base, _) = base::write(&archiver.contact, led(&group), base::Behind::default(), |_| ()).await.unwrap();
    (group, archive, archiver, base)
}

/// As where the answer to its last write was lost: the next leader goes on behind it, and makes backups of it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_base_stays_that_is_in_the_archive_though_its_writer_has_failed() {
    let directory = TempDir::new().unwrap();
    let (group, archive, archiver, first) = with_a_base(&directory).await;
    let takes_effect = async || {
        for id in archive.abandoned_bases(7, u64::MAX).await.unwrap() {
            archive.put_base(&Base { id, ..first.clone() }).await.unwrap();
        }
        group.stop().await;
    };
    let progress = |_: u64| block_in_place(|| Handle::current().block_on(takes_effect()));
    let written = base::write(&archiver.contact, led(&group), base::Behind::default(), progress).await;
    assert!(written.is_err(), "{written:?}");
    assert_eq!(archive.bases(7).await.unwrap().len(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_leads_removes_what_another_one_left_of_a_base_that_was_killed_at_it() {
    let directory = TempDir::new().unwrap();
    let group = group_from_50(&directory).await;
    let (archive, archiver) = archive_in(&directory);
    let begun = Base::id(5, 1);
    archive.put_base_state(7, &begun, 0, Bytes::from_static(b"state")).await.unwrap();
    let part = directory.path().join("archive").join(archive.name_of_base_part(7, &begun, 0));
    let long_ago = SystemTime::now() - Duration::from_secs(48 * 3600);
    File::options().write(true).open(&part).unwrap().set_modified(long_ago).unwrap();
    archiver.step(&group).await;
    while part.exists() {
        sleep(Duration::from_millis(20)).await;
    }
    group.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_base_that_was_made_while_one_waited_for_its_turn_is_not_made_again() {
    let directory = TempDir::new().unwrap();
    let group = group_from_50(&directory).await;
    let (archive, archiver) = archive_in(&directory);
    while archiver.places().is_empty() {
        archiver.step(&group).await;
    }
    archiver.places().values().for_each(|place| place.has_archived(1 << 30));
    tokio::join!(archiver.renew_base(&group), archiver.renew_base(&group));
    assert_eq!(archive.bases(7).await.unwrap().len(), 1);
    group.stop().await;
}

/// As where a broker stood still for a day: what is being written seems to be abandoned.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_base_is_finished_whose_parts_were_cleared_away() {
    let directory = TempDir::new().unwrap();
    let group = group_from_50(&directory).await;
    let (archive, archiver) = archive_in(&directory);
    have_applied(&group, Bytes::from_static(b"word")).await;
    let clear_away = async || {
        for base in archive.abandoned_bases(7, u64::MAX).await.unwrap() {
            archive.remove_base(7, &base).await.unwrap();
        }
    };
    let progress = |_: u64| block_in_place(|| Handle::current().block_on(clear_away()));
    let behind = base::Behind::default();
    let written = base::write(&archiver.contact, led(&group), behind, progress).await;
    assert!(written.is_err(), "{written:?}");
    assert_eq!(archive.bases(7).await.unwrap(), [""; 0]);
    group.stop().await;
}

/// Else it would be given up, as if nothing happened.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_that_waits_for_another_one_gets_on_with_it() {
    let directory = TempDir::new().unwrap();
    let group = group_from_50(&directory).await;
    let (archiver, jobs) = (Arc::new(archive_in(&directory).1), Jobs::default());
    let _another = jobs.turn.acquire().await.unwrap();
    let begun = jobs.ask("nightly", BackupStep::Base, &group, &archiver, async {});
    archiver.gets_on();
    assert_ne!(jobs.ask("nightly", BackupStep::Base, &group, &archiver, async {}), begun);
    group.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_that_waits_for_the_log_gets_on_with_it() {
    let directory = TempDir::new().unwrap();
    let group = group_from_50(&directory).await;
    let (_, archiver) = archive_in(&directory);
    base::write(&archiver.contact, led(&group), base::Behind::default(), |_| ()).await.unwrap();
    archiver.step(&group).await;
    // Enough for a part, which waits for no more.
    for _ in 0..5 {
        have_applied(&group, vec![b'x'; 250_000].into()).await;
    }
    let before = archiver.progress();
    let gets_on = async {
        while archiver.progress() == before {
            archiver.step(&group).await;
            sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::select! {
        biased;
        ended = archiver.archived(&group, |_| false) => panic!("{ended:?}"),
        got_on = timeout(Duration::from_secs(10), gets_on) => got_on.unwrap(),
    }
    group.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_does_without_a_base_that_is_damaged() {
    let directory = TempDir::new().unwrap();
    let group = group_from_50(&directory).await;
    let (archive, archiver) = archive_in(&directory);
    let archives = async {
        loop {
            archiver.step(&group).await;
            sleep(Duration::from_millis(20)).await;
        }
    };
    let backs_up = async {
        let (first, ..) = archiver.base_for_backup(&group, |_| ()).await.unwrap();
        let file = directory.path().join("archive").join(archive.name_of_base(7, &first.id));
        std::fs::write(file, "damaged").unwrap();
        let (second, ..) = archiver.base_for_backup(&group, |_| ()).await.unwrap();
        assert_ne!(first.id, second.id);
    };
    tokio::select! {
        () = archives => {}
        () = backs_up => {}
    }
    group.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backups_share_a_base_only_while_all_of_its_parts_are_whole() {
    let directory = TempDir::new().unwrap();
    let group = group_from_50(&directory).await;
    let (archive, archiver) = archive_in(&directory);
    have_applied(&group, Bytes::from_static(b"word")).await;
    let (mut last, _) = base::write(&archiver.contact, led(&group), base::Behind::default(), |_| ()).await.unwrap();
    archiver.step(&group).await;
    // Its entries, and its state.
    for part in [0, 1, 0, 1] {
        assert_eq!(archiver.base_for_backup(&group, |_| ()).await.unwrap().0, last);
        let file = directory.path().join("archive").join(archive.name_of_base_part(7, &last.id, part));
        std::fs::write(file, "damaged").unwrap();
        let (next, ..) = archiver.base_for_backup(&group, |_| ()).await.unwrap();
        assert!(next.id > last.id, "a restore begins with the last one: {next:?}, {last:?}");
        last = next;
    }
    group.stop().await;
}

/// What comes next in the archive is gone from here: a base is made for that, while that of a backup is written.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_that_a_gap_comes_between_is_made_anew() {
    let directory = TempDir::new().unwrap();
    let group = group_from_50(&directory).await;
    say(&group, "before").await;
    let (archive, archiver) = archive_in(&directory);
    let entries = (0..10).map(|time| Entry { term: 1, time, command: Some(Bytes::new()) }).collect();
    archive.put_log(LogPart { group: 7, first: 0, term_before: 0, entries }).await.unwrap();
    archiver.step(&group).await;
    assert_eq!(archiver.places().get(&7).map(|place| place.next), Some(10));

    // Clients go on while the backup's base is written, and the archiver sees a moment later that there is a gap.
    let (is_written, is_made) = (AtomicBool::new(false), AtomicBool::new(false));
    let progress = |_: u64| {
        if !is_written.swap(true, Ordering::Relaxed) {
            block_in_place(|| Handle::current().block_on(say(&group, "meanwhile")));
        }
    };
    let archives = async {
        while !is_made.load(Ordering::Relaxed) {
            sleep(Duration::from_millis(20)).await;
            if is_written.load(Ordering::Relaxed) {
                archiver.step(&group).await;
            }
        }
    };
    let backs_up = async {
        // As whoever asks for it does: what was given up is begun anew.
        let made = loop {
            if let Ok(made) = archiver.base_for_backup(&group, progress).await {
                break made;
            }
        };
        is_made.store(true, Ordering::Relaxed);
        made
    };
    let ((), (base, upto, _)) = tokio::join!(archives, backs_up);
    let source = ShardSource { group: 7, base: Some(base.id), upto: Upto::Index(upto), digest: None };
    let replay = Replay::open(&archive, &source).await.unwrap();
    let parts: Vec<_> = replay.parts(replay.first()).collect().await;
    assert!(parts.iter().all(Result::is_ok), "{parts:?}");
    group.stop().await;
}

/// A restore to a time ends at the first entry that is later. The feature is for the clock.
#[cfg(feature = "simulation")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_stamped_by_a_clock_that_has_just_jumped() {
    const DAY: i64 = 24 * 3_600_000;
    let directory = TempDir::new().unwrap();
    let group = group_from_50(&directory).await;
    let process = ferrymq_replication::simulation::Process::new(tokio::time::Instant::now());
    let (machine, stamps) = (process.clone(), group.clone());
    let jumps = process.spawn(async move {
        let before = machine.time_of_day();
        stamps.set_clock(Clock::ahead_of(before, 0));
        for jump in [DAY, -DAY] {
            machine.set_clock(jump);
            assert!(stamps.time().abs_diff(before) < DAY.unsigned_abs() / 2, "{jump}");
        }
    });
    jumps.await.unwrap();
    group.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_gap_is_told_where_all_that_was_archived_is_damaged() {
    for (has_log, has_base) in [(true, false), (false, true), (false, false)] {
        let directory = TempDir::new().unwrap();
        let group = group_from_50(&directory).await;
        let (archive, archiver) = archive_in(&directory);
        let log = has_log.then(|| archive.name_of_log(7, 0));
        for name in log.into_iter().chain(has_base.then(|| archive.name_of_base(7, &Base::id(5, 1)))) {
            let file = directory.path().join("archive").join(name);
            std::fs::create_dir_all(file.parent().unwrap()).unwrap();
            std::fs::write(file, "damaged").unwrap();
        }
        archiver.step(&group).await;
        // It has waited for more long enough.
        archiver.places().get_mut(&7).unwrap().waits_since = Some(tokio::time::Instant::now() - Duration::from_secs(2));
        archiver.step(&group).await;
        let last = archive.bases(7).await.unwrap().pop().unwrap();
        assert_eq!(archive.base(7, &last).await.unwrap().gap.is_some(), has_log || has_base);
        assert_eq!(archiver.figures().last_gap_at.is_some(), has_log || has_base);
        group.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_gap_is_told_after_a_restart_though_another_base_has_followed_it() {
    let directory = TempDir::new().unwrap();
    let group = group_from_50(&directory).await;
    let (archive, archiver) = archive_in(&directory);
    let gap = Some(ferrymq_archive::Gap { from: 10, complete_until: 1 });
    let behind = base::Behind { gap, ..Default::default() };
    let (ends_it, _) = base::write(&archiver.contact, led(&group), behind, |_| ()).await.unwrap();
    archiver.step(&group).await;
    have_applied(&group, Bytes::from_static(b"word")).await;
    archiver.places().values().for_each(|place| place.has_archived(1 << 30));
    archiver.renew_base(&group).await;
    assert_eq!(archive.bases(7).await.unwrap().len(), 2);
    let archiver = Archiver::new(Archiving {
        archive: ArchiveOpener::new(move || Ok(archive.clone())),
        cluster: "orders".to_owned(),
        most_held_bytes: u64::MAX,
        most_bytes_a_second: None,
    });
    archiver.step(&group).await;
    assert_eq!(archiver.figures().last_gap_at, Some(ends_it.complete_at));
    group.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_part_that_is_archived_makes_what_waits_behind_it_no_younger() {
    let directory = TempDir::new().unwrap();
    let group = group_from_50(&directory).await;
    let (_, archiver) = archive_in(&directory);
    archiver.step(&group).await;
    let (last, waited) = (have_applied(&group, Bytes::from_static(b"word")).await, Duration::from_secs(90));
    archiver.note_applied(7, last, tokio::time::Instant::now() - waited);
    archiver.places().get_mut(&7).unwrap().go_on_at(last, 1);
    assert!(archiver.figures().lag >= waited);
    archiver.places().get_mut(&7).unwrap().go_on_at(last + 1, 1);
    assert_eq!(archiver.figures().lag, Duration::ZERO);
    group.stop().await;
}
