//! That there is a gap is told, though the base that ends it takes long.

use super::*;
use crate::archiving::{archive_progress, fixture::base_at};

pub(super) async fn until(is_so: impl Fn() -> bool) {
    while !is_so() {
        sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_gap_is_noted_as_soon_as_the_archive_takes_that_and_its_base_does_not_wait_for_it() {
    let directory = TempDir::new().unwrap();
    let group = group_from_50(&directory).await;
    let committed = have_applied(&group, Bytes::from_static(b"word")).await;
    let (archive, archiver) = archive_in(&directory);
    let entries = (0..10).map(|time| Entry { term: 1, time, command: Some(Bytes::new()) }).collect();
    archive.put_log(LogPart { group: 7, first: 0, term_before: 0, entries }).await.unwrap();
    // Nothing can be written there while these are no folders.
    let shard = directory.path().join("archive/shop/orders/1/shards/0000000007");
    for folder in ["gaps", "base"] {
        std::fs::write(shard.join(folder), "").unwrap();
    }
    archiver.step(&group).await;
    // It has waited for more long enough.
    archiver.places().get_mut(&7).unwrap().waits_since = Some(tokio::time::Instant::now() - Duration::from_secs(2));
    let comes_back = async {
        until(|| archiver.figures().failing.is_some_and(|(why, _)| why.contains("/base/"))).await;
        std::fs::remove_file(shard.join("gaps")).unwrap();
        until(|| directory.path().join("archive").join(archive.name_of_gap(7, 10)).exists()).await;
        let note = archive.open_gap(7, 10).await.unwrap().unwrap();
        std::fs::remove_file(shard.join("base")).unwrap();
        note
    };
    let both = async { tokio::join!(archiver.step(&group), comes_back) };
    let ((), note) = timeout(Duration::from_secs(30), both).await.unwrap();
    assert!(note.committed >= committed, "{note:?}");
    let base = archive.base(7, &archive.bases(7).await.unwrap().pop().unwrap()).await.unwrap();
    assert_eq!(base.gap, Some(note.gap));
    assert_eq!(archive.open_gap(7, base.index + 1).await.unwrap(), None);
    group.stop().await;
}

/// The backup began before anything was archived, and the shard has got another leader since.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_gap_is_told_behind_a_base_of_a_backup_that_is_all_that_is_archived() {
    for has_log in [false, true] {
        let directory = TempDir::new().unwrap();
        let group = empty_group(&directory).await;
        group.initialize(BTreeSet::from([1])).await.unwrap();
        timeout(Duration::from_secs(30), group.leadership().wait_for(|now| now.leading)).await.unwrap().unwrap();
        let (archive, archiver) = archive_in(&directory);
        let behind = base::Behind { log_from: Some(0), ..Default::default() };
        let (first, _) = base::write(&archiver.contact, led(&group), behind, |_| ()).await.unwrap();
        let last = have_applied(&group, Bytes::from_static(b"word")).await;
        // A log that is there from its beginning is archived from there.
        let from = if has_log { 0 } else { first.index + 1 };
        group.hold_from(from).await.unwrap();
        archiver.step(&group).await;
        group.hold_from(last + 1).await.unwrap();
        // It has waited for more long enough.
        archiver.places().get_mut(&7).unwrap().waits_since = Some(tokio::time::Instant::now() - Duration::from_secs(2));
        archiver.step(&group).await;
        let base = archive.base(7, &archive.bases(7).await.unwrap().pop().unwrap()).await.unwrap();
        assert_eq!(base.gap.map(|gap| gap.from), Some(from), "with its log: {has_log}");
        assert!(archive.open_gap(7, first.index + 1).await.unwrap().is_some(), "with its log: {has_log}");
        group.stop().await;
    }
}

/// A backup's base was finished before any log behind the base before it, and the shard has got another leader since.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_goes_on_behind_the_base_of_a_gap_though_a_later_base_is_the_last() {
    // Without log, it is the first base of the shard.
    for has_log in [true, false] {
        let directory = TempDir::new().unwrap();
        let group = group_from(&directory, 49).await;
        have_applied(&group, Bytes::from_static(b"word")).await;
        let (archive, archiver) = archive_in(&directory);
        if has_log {
            let entries = (0..20).map(|time| Entry { term: 1, time, command: Some(Bytes::new()) }).collect();
            archive.put_log(LogPart { group: 7, first: 0, term_before: 0, entries }).await.unwrap();
        }
        let gap = has_log.then_some(ferrymq_archive::Gap { from: 20, complete_until: 19 });
        archive.put_base(&Base { gap, ..base_at(49) }).await.unwrap();
        let behind = base::Behind { log_from: Some(50), ..Default::default() };
        base::write(&archiver.contact, led(&group), behind, |_| ()).await.unwrap();
        let found = archive_progress::ArchiveProgress::find(&archive, &group, led(&group).1).await.unwrap();
        assert_eq!((found.next, found.term_before), (50, 1), "with log: {has_log}");
        group.stop().await;
    }
}

/// Its base may be hours old by then, and the shard may have got another leader, and other bases.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_ends_behind_later_bases_and_not_behind_a_gap() {
    let directory = TempDir::new().unwrap();
    let group = group_from_50(&directory).await;
    let (_, archiver) = archive_in(&directory);
    let write = async |gap: Option<ferrymq_archive::Gap>| {
        let behind = base::Behind { gap, ..Default::default() };
        base::write(&archiver.contact, led(&group), behind, |_| ()).await.unwrap().0
    };
    let first = write(None).await;
    // As a leader that has just begun.
    let end = async || {
        archiver.places().clear();
        let archives = async {
            loop {
                archiver.step(&group).await;
                sleep(Duration::from_millis(20)).await;
            }
        };
        tokio::select! {
            () = archives => panic!("it goes on"),
            end = timeout(Duration::from_secs(30), archiver.end_for_backup(&group, &first.id)) => end.unwrap(),
        }
    };
    let last = have_applied(&group, Bytes::from_static(b"word")).await;
    assert_eq!(end().await.unwrap(), last);
    write(None).await;
    assert_eq!(end().await.unwrap(), last);
    have_applied(&group, Bytes::from_static(b"word")).await;
    write(Some(ferrymq_archive::Gap { from: last + 1, complete_until: 1 })).await;
    let ended = end().await;
    assert!(matches!(ended, Err(ArchivingError::Broken(7))), "{ended:?}");
    group.stop().await;
}
