//! Logs, and bases of backups, wait for their turns.

use std::pin::pin;

use ferrymq_archive::Trouble;
use tokio::sync::Notify;

use super::*;
use crate::archiving::ShardBackup;

/// Nobody leads the group, which a job finds as soon as it begins. One thread, as the clock is put ahead.
#[tokio::test]
async fn no_base_is_begun_for_a_backup_that_nobody_asks_for_any_more() {
    let directory = TempDir::new().unwrap();
    let group = empty_group(&directory).await;
    let (archiver, jobs) = (Arc::new(archive_in(&directory).1), Jobs::default());
    let ask = |backup: &str| jobs.ask(backup, BackupStep::Base, &group, &archiver, async {});
    let another = jobs.turn.acquire().await.unwrap();
    ask("given-up");
    ask("wanted");
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(60)).await;
    tokio::time::resume();
    ask("wanted");
    drop(another);
    // This one is behind both.
    drop(timeout(Duration::from_secs(30), jobs.turn.acquire()).await.unwrap().unwrap());
    assert_eq!(ask("wanted"), ShardBackup::Failed { reason: ArchivingError::NotLeader(7).to_string() });
    let not_begun = ask("given-up");
    assert!(matches!(&not_begun, ShardBackup::Failed { reason } if reason.contains("not asked")), "{not_begun:?}");
    assert_eq!(ask("given-up"), ShardBackup::Running { progress: 0 }, "who asks again has it begun anew");
    group.stop().await;
}

/// One thread, as the clock is stopped.
#[tokio::test]
async fn a_shard_in_which_much_comes_is_not_ahead_of_the_others_after_a_pause() {
    let directory = TempDir::new().unwrap();
    let group = group_from_50(&directory).await;
    let (_, archiver) = archive_in(&directory);
    base::write(&archiver.contact, led(&group), base::Behind::default(), |_| ()).await.unwrap();
    archiver.step(&group).await;
    for _ in 0..5 {
        have_applied(&group, vec![b'x'; 250_000].into()).await;
    }
    tokio::time::pause();
    assert!(archiver.places().get_mut(&7).unwrap().has_enough(&group));
    assert!(archiver.is_busy(7));
    archiver.contact.note::<()>(Err(ArchivingError::Open("it is away".to_owned())));
    assert!(!archiver.is_busy(7));
    tokio::time::resume();
    group.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shard_is_behind_until_it_is_known_where_its_archive_ends() {
    let directory = TempDir::new().unwrap();
    let group = group_from_50(&directory).await;
    let (_, archiver) = archive_in(&directory);
    base::write(&archiver.contact, led(&group), base::Behind::default(), |_| ()).await.unwrap();
    let waited = Duration::from_secs(90);
    archiver.note_applied(7, 50, tokio::time::Instant::now() - waited);
    assert!(archiver.figures().lag >= waited);
    // That entry turns out to be archived.
    archiver.step(&group).await;
    assert!(archiver.figures().lag < waited);
    group.stop().await;
}

/// One thread, as the clock races.
#[tokio::test]
async fn a_base_keeps_its_turn_for_as_long_as_its_shard_applies_something() {
    let directory = TempDir::new().unwrap();
    let group = group_from_50(&directory).await;
    let (_, term) = led(&group);
    let told = std::cell::Cell::new(0_u32);
    let mut waits = pin!(base::while_it_applies(&group, term, 1000, || told.set(told.get() + 1)));
    tokio::select! {
        biased;
        waited = &mut waits => panic!("{waited:?}"),
        _ = have_applied(&group, Bytes::from_static(b"word")) => {}
    }
    tokio::time::pause();
    timeout(base::LOOK_EVERY * 2, &mut waits).await.unwrap_err();
    assert_eq!(told.get(), 1, "a backup hears of it long before it is given up");
    timeout(base::PATIENCE - base::LOOK_EVERY * 2, &mut waits).await.unwrap_err();
    let waited = timeout(base::PATIENCE, waits).await;
    tokio::time::resume();
    assert!(matches!(waited, Ok(Err(ArchivingError::NotApplied(7)))), "{waited:?}");
    assert_eq!(told.get(), 1, "to stand still is no progress");
    group.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_gets_on_while_the_digest_of_a_cut_is_made() {
    let directory = TempDir::new().unwrap();
    let group = group_from_50(&directory).await;
    let (_, archiver) = archive_in(&directory);
    have_applied(&group, Bytes::from_static(b"word")).await;
    archiver.cut_now(&group).await.unwrap();
    assert!(archiver.progress() > 0);
    group.stop().await;
}

/// One thread, as the clock is put ahead.
#[tokio::test]
async fn a_part_of_a_base_that_is_tried_again_is_told_of_and_pauses_no_log() {
    let directory = TempDir::new().unwrap();
    let (archive, archiver) = archive_in(&directory);
    let (contact, failed) = (&archiver.contact, Notify::new());
    let put = || async {
        let Err(ArchiveError::Destination(mut error)) = archive.cluster_record().await else { panic!("there is none") };
        error.trouble = Trouble::Failed;
        failed.notify_one();
        Err::<Put, _>(ArchiveError::Destination(error))
    };
    tokio::select! {
        biased;
        ended = base::patiently(contact, 0, put) => panic!("{ended:?}"),
        () = failed.notified() => {}
    }
    tokio::time::pause();
    assert!(!contact.is_pausing());
    // A part of a log is written just before the next try, and another one when nothing is tried any more.
    for (later, is_told) in [(base::PAUSE, true), (base::PATIENCE, false)] {
        tokio::time::advance(later).await;
        contact.note(Ok(()));
        assert_eq!(contact.failing().is_some(), is_told);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_leader_counts_the_log_that_others_have_archived_since_the_last_base() {
    let directory = TempDir::new().unwrap();
    let (group, archive, archiver, _) = with_a_base(&directory).await;
    archiver.step(&group).await;
    for _ in 0..2 {
        have_applied(&group, Bytes::from_static(b"word")).await;
        // It has waited for more long enough.
        archiver.places().get_mut(&7).unwrap().waits_since = Some(tokio::time::Instant::now() - Duration::from_secs(2));
        archiver.step(&group).await;
    }
    let parts = archive.log_from(7, 0).await.unwrap();
    assert_eq!(parts.len(), 2);
    // Only the last part is read.
    let first = directory.path().join("archive").join(archive.name_of_log(7, parts[0]));
    for (bytes, is_due) in [(1 << 20, false), (1 << 30, true)] {
        File::options().write(true).open(&first).unwrap().set_len(bytes).unwrap();
        archiver.keep_only(&[]);
        archiver.step(&group).await;
        assert_eq!(archiver.wants_base(7), is_due, "{:?}", archiver.figures().failing);
    }
    group.stop().await;
}
