//! Volumes were brought back as they were earlier.

use super::*;
use crate::archiving::fixture::base_at;

/// Volumes were brought back, and the shard has come as far again as it was when nothing happened in it during a backup.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_archived_behind_a_base_of_another_history() {
    // Terms may come again; the log before a base may be removed.
    for has_log in [true, false] {
        let directory = TempDir::new().unwrap();
        let group = group_from_50(&directory).await;
        let (archive, archiver) = archive_in(&directory);
        let index = have_applied(&group, Bytes::from_static(b"word")).await;
        let (_, term) = led(&group);
        if has_log {
            let entries = vec![Entry { term, time: 1, command: Some(Bytes::from_static(b"another")) }];
            archive.put_log(LogPart { group: 7, first: index, term_before: term, entries }).await.unwrap();
        }
        let base = Base { term: if has_log { term } else { 1 }, complete_at: 2, ..base_at(index) };
        archive.put_base(&base).await.unwrap();
        archiver.step(&group).await;
        assert!(archiver.astray.of(7, term).is_some(), "with its log: {has_log}");
        group.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_base_alone_tells_another_history_of_the_same_terms() {
    let directories = [(); 2].map(|()| TempDir::new().unwrap());
    let (first, second) = (group_from_50(&directories[0]).await, group_from_50(&directories[1]).await);
    second.set_clock(Clock::ahead_of(first.time(), 3_600_000));
    for group in [&first, &second] {
        have_applied(group, Bytes::from_static(b"word")).await;
    }
    let (_, archiver) = archive_in(&directories[0]);
    let behind = base::Behind::default();
    base::write(&archiver.contact, led(&first), behind, |_| ()).await.unwrap();
    for (group, is_astray) in [(&first, false), (&second, true)] {
        archiver.keep_only(&[]);
        archiver.step(group).await;
        assert_eq!(archiver.astray.of(7, led(group).1).is_some(), is_astray);
        group.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_history_is_known_to_a_leader_that_has_nothing_left_to_tell_it_by() {
    let directories = [(); 2].map(|()| TempDir::new().unwrap());
    let (archive, archiver) = archive_in(&directories[0]);
    let entries = (0..100).map(|time| Entry { term: 1, time, command: Some(Bytes::new()) }).collect();
    archive.put_log(LogPart { group: 7, first: 0, term_before: 0, entries }).await.unwrap();
    // The first is not as far as the archive; the second is further, and has let go of its log.
    for (directory, last) in directories.iter().zip([50, 200]) {
        let group = group_from(directory, last).await;
        archiver.keep_only(&[]);
        archiver.step(&group).await;
        assert!(archiver.astray.of(7, led(&group).1).is_some(), "behind {last}");
        group.stop().await;
    }
}

/// The cluster was lost in the second between a base and the log up to it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_base_without_the_log_up_to_it_tells_another_history() {
    for (other_term, other_time) in [(false, false), (true, false), (false, true)] {
        let directory = TempDir::new().unwrap();
        let group = group_from_50(&directory).await;
        let (archive, archiver) = archive_in(&directory);
        let index = have_applied(&group, Bytes::from_static(b"word")).await;
        let here = group.committed(index, 1).await.unwrap().entries.remove(0);
        let (term, time) = (here.term + u64::from(other_term), here.time + u64::from(other_time));
        let base = Base { term, last_command: Some((index, time)), log_from: index, ..base_at(index) };
        archive.put_base(&base).await.unwrap();
        archiver.step(&group).await;
        let is_astray = other_term || other_time;
        assert_eq!(archiver.astray.of(7, led(&group).1).is_some(), is_astray, "{base:?}");
        assert_eq!(archiver.places().contains_key(&7), !is_astray, "{base:?}");
        group.stop().await;
    }
}

/// The base of a backup that began before anything was archived.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_history_than_that_of_a_first_base_is_known_to_a_leader_that_has_let_go_of_its_log() {
    let directories = [(); 2].map(|()| TempDir::new().unwrap());
    let (archive, archiver) = archive_in(&directories[0]);
    let whole = empty_group(&directories[0]).await;
    whole.initialize(BTreeSet::from([1])).await.unwrap();
    whole.leadership().wait_for(|now| now.leading).await.unwrap();
    let index = have_applied(&whole, Bytes::from_static(b"word")).await;
    let base = Base { term: led(&whole).1, last_command: Some((index, 1)), log_from: 0, ..base_at(index) };
    archive.put_base(&base).await.unwrap();
    for (group, log) in [(whole, "all of it"), (group_from_50(&directories[1]).await, "none up to the base")] {
        archiver.keep_only(&[]);
        archiver.step(&group).await;
        assert!(archiver.astray.of(7, led(&group).1).is_some(), "of the log it has {log}");
        group.stop().await;
    }
}

/// As the entry of an election: it has no time, and terms come again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_history_is_told_behind_a_last_entry_that_is_no_command() {
    for command_in in ["the last part", "the part before", "a base"] {
        for is_astray in [false, true] {
            let directory = TempDir::new().unwrap();
            let group = group_from_50(&directory).await;
            let (archive, archiver) = archive_in(&directory);
            let index = have_applied(&group, Bytes::from_static(b"word")).await;
            group.repeat_members().await.unwrap();
            timeout(Duration::from_secs(30), group.wait_until_applied(index + 1)).await.unwrap().unwrap();
            let here = group.committed(index, 1).await.unwrap().entries.remove(0);
            let (term, time) = (here.term, here.time + u64::from(is_astray));
            let (command, blank) =
                (Entry { term, time, command: here.command }, Entry { term, time: 0, command: None });
            let parts = match command_in {
                "the last part" => vec![(index, vec![command, blank])],
                "the part before" => vec![(index, vec![command]), (index + 1, vec![blank])],
                _ => {
                    let base = Base { term, last_command: Some((index, time)), ..base_at(index) };
                    archive.put_base(&base).await.unwrap();
                    vec![(index + 1, vec![blank])]
                }
            };
            for (first, entries) in parts {
                archive.put_log(LogPart { group: 7, first, term_before: term, entries }).await.unwrap();
            }
            archiver.step(&group).await;
            assert_eq!(archiver.astray.of(7, led(&group).1).is_some(), is_astray, "in {command_in}");
            assert_eq!(archiver.places().contains_key(&7), !is_astray, "in {command_in}");
            group.stop().await;
        }
    }
}
