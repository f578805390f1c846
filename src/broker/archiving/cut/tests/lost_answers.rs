//! The archive has taken a part, and its answer was lost; or somebody else has written one in its place.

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

/// Archives all of a group, and has one more entry applied, which has waited long enough. Gives that, with its index.
pub(super) async fn one_entry_behind(archiver: &Archiver, group: &Group<Told>) -> (u64, Entry) {
    have_applied(group, Bytes::from_static(b"before")).await;
    base::write(&archiver.contact, led(group), base::Behind::default(), |_| ()).await.unwrap();
    archiver.step(group).await;
    let index = have_applied(group, Bytes::from_static(b"word")).await;
    let here = group.committed(index, 1).await.unwrap().entries.remove(0);
    let mut places = archiver.places();
    let place = places.get_mut(&group.id()).unwrap();
    assert_eq!(place.next, index);
    place.waits_since = Some(tokio::time::Instant::now() - Duration::from_secs(2));
    (index, Entry { term: here.term, time: here.time, command: here.command })
}

/// Brokers on a copy of the volumes archive in the same folder, while this one leads and knows its place.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_part_of_another_history_does_not_count_for_the_one_whose_place_it_has() {
    for there in ["the same", "an election", "another command", "an election behind the same"] {
        let directory = TempDir::new().unwrap();
        let group = group_from_50(&directory).await;
        let (archive, archiver) = archive_in(&directory);
        let (first, own) = one_entry_behind(&archiver, &group).await;
        let (term, time) = (own.term, own.time);
        let election = Entry { term: term + 1, time: 0, command: None };
        let entries = match there {
            "the same" => vec![own],
            "an election" => vec![election],
            "another command" => vec![Entry { time: time + 1, ..own }],
            _ => vec![own, election],
        };
        let part = LogPart { group: 7, first, term_before: term, entries };
        let (next, is_astray) = (part.next(), there != "the same");
        archive.put_log(part).await.unwrap();
        archiver.step(&group).await;
        assert_eq!(archiver.astray.of(7, term).is_some(), is_astray, "{there}");
        assert_eq!(archiver.figures().failing.is_some(), is_astray, "{there}");
        assert_eq!(archive.is_astray(7, next).await.unwrap(), is_astray, "{there}");
        assert_eq!(archiver.places().get(&7).map(|place| place.next), (!is_astray).then_some(next), "{there}");
        assert!(!is_astray || group.held_from() <= first, "{there}: what is not archived was let go of");
        group.stop().await;
    }
}

/// As where the archive ends with an entry of another history, and this leader has let go of its own.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_part_is_written_behind_an_entry_of_a_later_term() {
    let directory = TempDir::new().unwrap();
    let group = group_from_50(&directory).await;
    let (archive, archiver) = archive_in(&directory);
    let (first, own) = one_entry_behind(&archiver, &group).await;
    archiver.places().get_mut(&7).unwrap().term_before = own.term + 1;
    archiver.step(&group).await;
    assert!(archive.log_from(7, first).await.unwrap().is_empty());
    assert!(archiver.astray.of(7, own.term).is_some());
    assert!(archive.is_astray(7, first).await.unwrap());
    group.stop().await;
}
