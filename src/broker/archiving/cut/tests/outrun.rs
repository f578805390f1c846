//! More comes than may wait for the base that ends a gap.

use super::{gaps::until, *};
use crate::archiving::{archive_progress, fixture::base_at};

/// How long the log has waited when it is looked at: long enough for more.
const WAITED: Duration = Duration::from_secs(2);

async fn step_at_once(archiver: &Archiver, group: &Group<Told>) {
    archiver.places().get_mut(&7).unwrap().waits_since = Some(tokio::time::Instant::now() - WAITED);
    archiver.step(group).await;
}

/// Gives the entry that has come, and was let go of.
async fn outrun(group: &Group<Told>) -> u64 {
    let last = have_applied(group, Bytes::from_static(b"word")).await;
    group.hold_from(last + 1).await.unwrap();
    last
}

async fn last_base(archive: &Archive) -> Base {
    archive.base(7, &archive.bases(7).await.unwrap().pop().unwrap()).await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_log_that_cannot_wait_for_its_base_is_archived_before_it_and_the_next_leader_makes_that() {
    let directory = TempDir::new().unwrap();
    let group = group_from_50(&directory).await;
    have_applied(&group, Bytes::from_static(b"word")).await;
    let (archive, archiver) = archive_in(&directory);
    let entries = (0..10).map(|time| Entry { term: 1, time, command: Some(Bytes::new()) }).collect();
    archive.put_log(LogPart { group: 7, first: 0, term_before: 0, entries }).await.unwrap();
    // No part of a base can be written while this is no folder.
    let parts = directory.path().join("archive/shop/orders/1/shards/0000000007/base");
    std::fs::write(&parts, "").unwrap();
    archiver.step(&group).await;
    let meanwhile = async {
        until(|| archiver.figures().failing.is_some_and(|(why, _)| why.contains("/base/"))).await;
        let last = outrun(&group).await;
        std::fs::remove_file(&parts).unwrap();
        last
    };
    let both = async { tokio::join!(step_at_once(&archiver, &group), meanwhile) };
    let ((), last) = timeout(Duration::from_secs(30), both).await.unwrap();
    assert_eq!(archive.bases(7).await.unwrap(), [Base::id(last, 0)], "the base was given up");
    let stand_in = last_base(&archive).await;
    assert_eq!(stand_in.gap.map(|gap| gap.from), Some(10));

    let later = have_applied(&group, Bytes::from_static(b"word")).await;
    step_at_once(&archiver, &group).await;
    let part = archive.log_part(7, last + 1).await.unwrap();
    assert_eq!((part.term_before, part.next()), (part.last_term(), later + 1));
    archiver.looked_at(&[7]);
    let figures = archiver.figures();
    assert!(figures.lag >= WAITED, "none of it can be restored: {figures:?}");
    assert_eq!((figures.archived_until, figures.gaps), (Some(9), 1));

    // As a leader that has just begun.
    archiver.keep_only(&[]);
    archiver.step(&group).await;
    assert!(archiver.wants_base(7));
    archiver.renew_base(&group).await;
    assert!(!archiver.wants_base(7));
    assert_eq!(archiver.figures().lag, Duration::ZERO);
    let base = last_base(&archive).await;
    assert!(base.index == later && base.is_whole(later + 1), "{base:?}");
    assert_eq!((base.gap, base.last_gap_at()), (None, Some(stand_in.complete_at)));
    group.stop().await;
}

/// The last base in the archive lacks its log, and that is gone from here.
async fn behind_a_stand_in(directory: &TempDir) -> (Arc<Group<Told>>, Archive, Archiver) {
    let group = group_from_50(directory).await;
    have_applied(&group, Bytes::from_static(b"word")).await;
    let (archive, archiver) = archive_in(directory);
    archive.put_base(&Base { complete_from: 50, ..base_at(49) }).await.unwrap();
    archiver.step(&group).await;
    step_at_once(&archiver, &group).await;
    assert!(last_base(&archive).await.is_stand_in() && archiver.wants_base(7));
    (group, archive, archiver)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_base_of_a_backup_serves_for_one_that_is_owed_and_one_from_before_the_gap_does_not() {
    let directory = TempDir::new().unwrap();
    let (group, archive, archiver) = behind_a_stand_in(&directory).await;
    archiver.keep_only(&[]);
    archiver.step(&group).await;
    archiver.places().get(&7).unwrap().has_base(&base_at(50));
    assert!(archiver.wants_base(7));
    let made = timeout(Duration::from_secs(30), archiver.base_for_backup(&group, |_| ())).await;
    let (base, ..) = made.unwrap().unwrap();
    assert!(!base.is_stand_in() && !archiver.wants_base(7));
    assert_eq!(last_base(&archive).await, base, "a restore begins with the last one");
    group.stop().await;
}

/// Else a base would never get any of a bandwidth that is too little for the log.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_base_goes_first_again_where_a_log_has_a_gap_though_it_did_not_wait() {
    let directory = TempDir::new().unwrap();
    let (group, archive, archiver) = behind_a_stand_in(&directory).await;
    let last = outrun(&group).await;
    step_at_once(&archiver, &group).await;
    let base = last_base(&archive).await;
    assert!(!base.is_stand_in() && !archiver.wants_base(7), "{base:?}");
    assert_eq!(base.gap.map(|gap| gap.from), Some(last));
    group.stop().await;
}

/// A backup that begins now ends with the next entry.
async fn assert_a_new_backup_ends(archiver: &Archiver, group: &Arc<Group<Told>>) {
    let made = timeout(Duration::from_secs(30), archiver.base_for_backup(group, |_| ())).await;
    let (base, ..) = made.unwrap().unwrap();
    let last = have_applied(group, Bytes::from_static(b"word")).await;
    step_at_once(archiver, group).await;
    let ended = timeout(Duration::from_secs(30), archiver.end_for_backup(group, &base.id)).await.unwrap();
    assert_eq!(ended.unwrap(), last);
}

/// What a leader leaves that has a gap behind this base: a stand-in, which is given, and all of the log behind that.
async fn go_on_behind_a_gap(archive: &Archive, group: &Group<Told>, base: &Base) -> Base {
    let (term, missing) = (led(group).1, have_applied(group, Bytes::from_static(b"missing")).await);
    let gap = ferrymq_archive::Gap { from: base.index + 1, complete_until: 1 };
    let stand_in = Base::stand_in(7, (term, missing), gap, group.time());
    archive.put_base(&stand_in).await.unwrap();
    let first = have_applied(group, Bytes::from_static(b"word")).await;
    let here = group.committed(first, 1).await.unwrap().entries.remove(0);
    let entries = vec![Entry { term: here.term, time: here.time, command: here.command }];
    archive.put_log(LogPart { group: 7, first, term_before: term, entries }).await.unwrap();
    stand_in
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_leader_does_not_go_on_behind_a_log_whose_stand_in_it_has_not_seen() {
    let directory = TempDir::new().unwrap();
    let (group, archive, archiver, base) = with_a_base(&directory).await;
    let listed = archive.bases(7).await.unwrap();
    let stand_in = go_on_behind_a_gap(&archive, &group, &base).await;
    let found = archive_progress::ArchiveProgress::find_behind(&archive, &group, led(&group).1, &listed).await;
    assert!(matches!(found, Err(ArchivingError::Overtaken(7))), "{found:?}");
    archiver.contact.note(found);
    assert_eq!(archiver.figures().failing, None);
    archiver.step(&group).await;
    assert!(archiver.wants_base(7));
    assert_eq!(archiver.places().get(&7).map(|place| place.unbroken_from), Some(stand_in.index + 1));
    group.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_does_not_end_behind_a_gap_whose_record_the_next_leader_finds_damaged() {
    let directory = TempDir::new().unwrap();
    let (group, archive, archiver, base) = with_a_base(&directory).await;
    let stand_in = go_on_behind_a_gap(&archive, &group, &base).await;
    std::fs::write(directory.path().join("archive").join(archive.name_of_base(7, &stand_in.id)), "damaged").unwrap();
    archiver.step(&group).await;
    let ended = timeout(Duration::from_secs(30), archiver.end_for_backup(&group, &base.id)).await.unwrap();
    assert!(matches!(ended, Err(ArchivingError::Broken(7))), "{ended:?}");

    // It begins anew.
    assert_a_new_backup_ends(&archiver, &group).await;
    group.stop().await;
}

/// As one of another history: no base that is made now comes behind it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_record_far_ahead_of_the_log_keeps_no_backup_from_its_end() {
    let directory = TempDir::new().unwrap();
    let (group, archive, archiver, _) = with_a_base(&directory).await;
    let ahead = archive.name_of_base(7, &Base::id(1000, 1));
    std::fs::write(directory.path().join("archive").join(ahead), "damaged").unwrap();
    archiver.step(&group).await;
    assert_a_new_backup_ends(&archiver, &group).await;
    group.stop().await;
}
