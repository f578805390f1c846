//! The archive has taken a part, and its answer was lost.

use super::*;

/// A gap that follows says that time, and a restore to a moment before it takes what is there for all that there was.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_archive_is_complete_only_until_the_end_of_a_shorter_part_that_was_there() {
    let directory = TempDir::new().unwrap();
    let group = group_from_50(&directory).await;
    let (archive, archiver) = archive_in(&directory);
    base::write(&archiver.contact, led(&group), base::Behind::default(), |_| ()).await.unwrap();
    archiver.step(&group).await;
    let place = || archiver.places().get(&7).cloned().unwrap();
    for _ in 0..4 {
        have_applied(&group, vec![b'x'; 250_000].into()).await;
    }
    let found = group.committed(place().next, 2 << 20).await.unwrap();
    let entries = found.entries.into_iter().map(|it| Entry { term: it.term, time: it.time, command: it.command });
    let part = LogPart { group: 7, first: found.first, term_before: found.term_before, entries: entries.collect() };
    archive.put_log(part).await.unwrap();
    // With this one there is enough for a part. Alone, it waits for more.
    group.set_clock(Clock::ahead_of(group.time(), 3_600_000));
    let last = have_applied(&group, vec![b'x'; 250_000].into()).await;
    let taken_at = group.committed(last, 1).await.unwrap().entries.first().unwrap().time;
    archiver.step(&group).await;
    let (next, until) = (place().next, place().until);
    assert_eq!(next, last);
    assert!(0 < until && until < taken_at, "{until}, {taken_at}");
    group.stop().await;
}
