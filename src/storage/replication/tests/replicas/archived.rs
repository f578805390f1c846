//! What a replica gives to an archive, and what is made of it.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use ferrymq_journal::Disk as _;
use ferrymq_replication::{Committed, Group, LogEntry, Store};
use ferrymq_testkit::SimulatedDisk;
use tempfile::TempDir;
use tokio::time::timeout;

use super::{
    Cluster, Wire, in_time,
    memory::{Memory, words_of},
    open_on, open_with,
};

type Member = (Arc<Group<Memory>>, Arc<Store>);

async fn open(directory: &Path) -> Member {
    open_with(1, directory, Arc::<Wire>::default(), |store| store.hold_logs(BTreeMap::new())).await
}

async fn leads(group: &Group<Memory>) {
    group.leadership().wait_for(|now| now.leading).await.unwrap();
}

/// Returns when the group says that it has applied it.
async fn say(group: &Group<Memory>, word: &str) {
    let (index, _) = group.propose(Bytes::from(word.to_owned())).await.unwrap().applied().await.unwrap();
    while group.applied() < index {
        tokio::task::yield_now().await;
    }
}

async fn shorten((group, store): &Member) {
    group.upkeep(store.clean_before()).await.unwrap();
}

/// All of the log from there on, by small parts.
async fn log_from(group: &Group<Memory>, mut from: u64) -> Vec<Committed> {
    let mut parts = Vec::new();
    loop {
        let part = group.committed(from, 1 << 20).await.unwrap();
        if part.entries.is_empty() {
            return parts;
        }
        from = part.first + part.entries.len() as u64;
        parts.push(part);
    }
}

/// Of four words and a great many that are forgotten.
async fn with_much_forgotten(member: &Member) -> Vec<String> {
    let (group, _) = member;
    group.initialize(BTreeSet::from([1])).await.unwrap();
    leads(group).await;
    say(group, "first").await;
    let big = "x".repeat(300_000);
    for _ in 0..150 {
        say(group, &big).await;
        say(group, "-").await;
        shorten(member).await;
    }
    for word in ["second", "third", "last"] {
        say(group, word).await;
    }
    ["first", "second", "third", "last"].map(str::to_owned).into()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn entries_stay_whole_until_they_are_archived_and_a_replica_is_made_of_them() {
    in_time(async {
        let (from, to) = (TempDir::new().unwrap(), TempDir::new().unwrap());
        let member = open(from.path()).await;
        let words = with_much_forgotten(&member).await;
        let log = log_from(&member.0, 0).await;
        assert_eq!(log[0].first, 0, "nothing was let go of");
        assert!(log.windows(2).all(|parts| parts[1].first == parts[0].first + parts[0].entries.len() as u64));

        let (group, store) = open(to.path()).await;
        let (first, rest) = log.split_at(log.len() / 2);
        for part in first {
            group.refill(part.clone()).await.unwrap();
        }
        // It goes on where it was.
        group.stop().await;
        store.close();
        drop((group, store));
        let (group, _store) = open(to.path()).await;
        assert_eq!(group.refilled_to(), rest[0].first);
        group.resume_refill().await.unwrap();
        assert_eq!(group.applied() + 1, rest[0].first, "its state is that of all that came");
        assert!(group.refill(rest[rest.len() - 1].clone()).await.is_err(), "there is a hole before it");
        for part in rest {
            group.refill(part.clone()).await.unwrap();
        }
        group.refilled(BTreeSet::from([1])).await.unwrap();
        leads(&group).await;
        assert_eq!(words_of(&group).unwrap(), words);
        assert!(group.refill(log[0].clone()).await.is_err(), "it is led already");
        say(&group, "more").await;
        assert_eq!(words_of(&group).unwrap().len(), 5);
    })
    .await;
}

/// As where all that an archive has of a shard is left out.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_was_filled_with_nothing_has_no_base_and_begins_empty() {
    in_time(async {
        let cluster = Cluster { wire: Arc::default(), directory: TempDir::new().unwrap() };
        for node in 1..=3 {
            cluster.start(node).await;
        }
        let first = cluster.group(1);
        first.resume_refill().await.unwrap();
        first.abandon_base().await.unwrap();
        let base = timeout(Duration::from_secs(10), first.base()).await;
        assert!(matches!(base, Ok(Err(_))), "it is not waited for");
        first.refilled(BTreeSet::from([1])).await.unwrap();
        drop(first);
        cluster.say("a").await;
        cluster.stop(1).await;
        cluster.start(1).await;
        cluster.reconfigure(&BTreeSet::from([1, 2, 3])).await;
        cluster.say("b").await;
        cluster.all_have(&["a", "b"]).await;
    })
    .await;
}

/// A term is on the disk before its first entry is, also that of the entry which names the members.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_goes_on_being_filled_that_was_stopped_between_a_term_and_its_first_entry() {
    in_time(async {
        let directory = TempDir::new().unwrap();
        let entry = |term| LogEntry { term, time: 1, command: Some(Bytes::from_static(b"word")) };
        let (group, store) = open(directory.path()).await;
        let entries = vec![LogEntry { term: 0, time: 0, command: None }, entry(1)];
        group.refill(Committed { first: 0, term_before: 0, entries }).await.unwrap();
        // Of what does not follow the term is written, and no entry.
        assert!(group.refill(Committed { first: 9, term_before: 1, entries: vec![entry(2)] }).await.is_err());
        group.stop().await;
        store.close();
        drop((group, store));
        let (group, _store) = open(directory.path()).await;
        group.resume_refill().await.unwrap();
        group.refilled(BTreeSet::from([1])).await.unwrap();
        leads(&group).await;
        assert_eq!(words_of(&group).unwrap(), ["word"]);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_archived_is_let_go_of_and_a_base_and_what_follows_make_a_replica() {
    in_time(async {
        let (from, to) = (TempDir::new().unwrap(), TempDir::new().unwrap());
        let member = open(from.path()).await;
        let mut words = with_much_forgotten(&member).await;
        let (group, store) = &member;
        let held = group.held_bytes().await.unwrap();
        assert!(held > 40 << 20, "{held}");
        let archived = group.applied() + 1;
        let (all, next) = group.committed_bytes(0, usize::MAX);
        assert!(all > 40 << 20 && next == archived, "{all}, {next}");
        let (some, next) = group.committed_bytes(0, 1 << 20);
        assert!((1 << 20..2 << 20).contains(&some) && some + group.committed_bytes(next, usize::MAX).0 == all);
        assert_eq!(group.committed_bytes(archived, 1 << 20), (0, archived));
        group.hold_from(archived).await.unwrap();
        assert_eq!(group.held_bytes().await.unwrap(), 0);
        while store.journal_statistics().capacity_bytes > 12 << 20 {
            shorten(&member).await;
        }
        let gone = group.committed(5, 1 << 20).await.unwrap();
        assert!(gone.first > 5, "what is gone is said");

        let mut base = group.base().await.unwrap();
        say(group, "after").await;
        words.push("after".to_owned());
        let (new, _store) = open(to.path()).await;
        new.begin_base().await.unwrap();
        let mut next = 0;
        loop {
            let entries = base.entries(next, 100).await.unwrap();
            let Some((last, _)) = entries.last() else { break };
            next = last + 1;
            new.base_entries(entries).await.unwrap();
        }
        // A leader says every few seconds how far its log is archived, also while a replica is being filled.
        new.hold_from(base.last().1 + 1).await.unwrap();
        let mut at = 0;
        loop {
            let part = base.next_part(7).await.unwrap();
            let (length, ends) = (part.len() as u64, part.is_empty());
            new.base_state(base.last(), at, part, ends).await.unwrap();
            at += length;
            if ends {
                break;
            }
        }
        let (term, index) = base.last();
        assert_eq!(new.refilled_to(), index + 1);
        for part in log_from(group, index + 1).await {
            assert!(part.term_before >= term);
            new.refill(part).await.unwrap();
        }
        new.refilled(BTreeSet::from([1])).await.unwrap();
        leads(&new).await;
        assert_eq!(words_of(&new).unwrap(), words);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_entry_of_which_only_some_is_left_is_not_given_as_what_was_committed() {
    in_time(async {
        let directory = TempDir::new().unwrap();
        let member = open(directory.path()).await;
        let (group, _) = &member;
        group.initialize(BTreeSet::from([1])).await.unwrap();
        leads(group).await;
        say(group, "word, and more").await;
        let entry = group.applied();
        let found = group.committed(entry, 1 << 20).await.unwrap();
        assert_eq!((found.first, found.entries.len()), (entry, 1));
        let big = "x".repeat(300_000);
        while group.command(entry).unwrap() != "word" {
            say(group, &big).await;
            say(group, "-").await;
            group.hold_from(group.applied() + 1).await.unwrap();
            shorten(&member).await;
        }
        let found = group.committed(entry, 1 << 20).await.unwrap();
        assert!(found.first > entry, "{found:?}");
    })
    .await;
}

/// Says something of which less came before, with a state that broke off: as where a replica was to be filled by a state, of
/// which only the entries came, and got the log after all. Gives its entry.
async fn say_what_came_before(group: &Group<Memory>) -> u64 {
    group.initialize(BTreeSet::from([1])).await.unwrap();
    leads(group).await;
    let entry = group.applied() + 1;
    // Term, kind and time; then what the machine needs of the command.
    let record = [&1_u64.to_le_bytes()[..], &[3], &[0; 8], b"word"].concat();
    group.base_entries(vec![(entry, record.into())]).await.unwrap();
    say(group, "word, and more").await;
    entry
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_entry_of_a_base_that_was_abandoned_takes_the_place_of_a_new_one() {
    async fn restarted((group, store): Member, directory: &Path) -> Member {
        group.stop().await;
        store.close();
        drop((group, store));
        open(directory).await
    }

    in_time(async {
        for (stops_before, stops_after) in [(false, false), (true, false), (false, true)] {
            let directory = TempDir::new().unwrap();
            let mut member = open(directory.path()).await;
            member.0.begin_base().await.unwrap();
            let record = Bytes::from([&1_u64.to_le_bytes()[..], &[3], &[0; 8], b"old"].concat());
            member.0.base_entries((1..10).map(|index| (index, record.clone())).collect()).await.unwrap();
            if stops_before {
                member = restarted(member, directory.path()).await;
            }
            member.0.abandon_base().await.unwrap();
            if stops_after {
                member = restarted(member, directory.path()).await;
            }
            let entries = vec![LogEntry { term: 0, time: 0, command: None }];
            member.0.refill(Committed { first: 0, term_before: 0, entries }).await.unwrap();
            assert!(member.0.abandon_base().await.is_err(), "its log would go too");
            member.0.refilled(BTreeSet::from([1])).await.unwrap();
            leads(&member.0).await;
            say(&member.0, "new").await;
            // The next process begins with a state that needs it.
            member.0.base().await.unwrap();
            let member = restarted(member, directory.path()).await;
            leads(&member.0).await;
            assert_eq!(words_of(&member.0).unwrap(), ["new"]);
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_earlier_base_is_taken_by_a_replica_that_was_stopped_with_the_term_of_a_later_one() {
    in_time(async {
        let directory = TempDir::new().unwrap();
        let (group, store) = open(directory.path()).await;
        // This leaves what a stop in the middle of a base does: the term, and nothing of it.
        assert!(group.refill(Committed { first: 99, term_before: 5, entries: Vec::new() }).await.is_err());
        group.stop().await;
        store.close();
        drop((group, store));
        let (group, _store) = open(directory.path()).await;
        group.resume_refill().await.unwrap();
        group.abandon_base().await.unwrap();
        group.begin_base().await.unwrap();
        let record = Bytes::from([&2_u64.to_le_bytes()[..], &[3], &[0; 8], b"word"].concat());
        group.base_entries(vec![(3, record)]).await.unwrap();
        group.base_state((2, 9), 0, Bytes::from_static(b"3"), true).await.unwrap();
        assert_eq!(group.refilled_to(), 10, "it would be left out as damaged");
        group.refilled(BTreeSet::from([1])).await.unwrap();
        leads(&group).await;
        assert_eq!(words_of(&group).unwrap(), ["word"]);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_base_that_is_not_installed_as_somebody_leads_is_an_error() {
    in_time(async {
        let directory = TempDir::new().unwrap();
        let (group, _store) = open(directory.path()).await;
        group.initialize(BTreeSet::from([1])).await.unwrap();
        leads(&group).await;
        group.begin_base().await.unwrap();
        let error = group.base_state((0, 9), 0, Bytes::from_static(b"3"), true).await.unwrap_err();
        assert!(error.to_string().contains("node 1 wants to lead it"), "{error}");
    })
    .await;
}

/// That entry is whole, also once more was said than is kept in memory, and then than is kept of the log.
async fn is_whole(member: &Member, entry: u64) {
    let (group, _) = member;
    let big = "x".repeat(300_000);
    for _ in 0..30 {
        say(group, &big).await;
        say(group, "-").await;
        shorten(member).await;
    }
    let found = group.committed(entry, 1000).await.unwrap();
    let command = found.entries[0].command.clone().unwrap();
    assert_eq!((found.first, &command[..]), (entry, &b"word, and more"[..]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_entry_is_whole_in_the_log_though_less_of_it_came_before_with_a_state_that_broke_off() {
    in_time(async {
        let directory = TempDir::new().unwrap();
        let member = open(directory.path()).await;
        let entry = say_what_came_before(&member.0).await;
        is_whole(&member, entry).await;
    })
    .await;
}

/// What was given free lies in the journal all the same, and the next process finds it there.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_entry_is_whole_after_a_restart_though_less_of_it_came_before_with_a_state_that_broke_off() {
    in_time(async {
        let directory = TempDir::new().unwrap();
        let (group, store) = open(directory.path()).await;
        let entry = say_what_came_before(&group).await;
        // The next process begins with a state that needs it.
        group.base().await.unwrap();
        group.stop().await;
        store.close();
        drop((group, store));
        let member = open(directory.path()).await;
        leads(&member.0).await;
        is_whole(&member, entry).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_was_archived_before_the_start_is_not_held_again() {
    in_time(async {
        let directory = TempDir::new().unwrap();
        let (group, store) = open(directory.path()).await;
        group.initialize(BTreeSet::from([1])).await.unwrap();
        leads(&group).await;
        say(&group, &"x".repeat(300_000)).await;
        let archived = BTreeMap::from([(group.id(), group.applied() + 1)]);
        say(&group, "later").await;
        group.stop().await;
        store.close();
        drop((group, store));
        for (known, bytes) in [(BTreeMap::new(), 300_000..400_000), (archived, 1..1000)] {
            let (group, store) =
                open_with(1, directory.path(), Arc::<Wire>::default(), |store| store.hold_logs(known)).await;
            let held = group.held_bytes().await.unwrap();
            assert!(bytes.contains(&held), "{held} of {bytes:?}");
            group.stop().await;
            store.close();
        }
    })
    .await;
}

/// A shard may go elsewhere while its leader writes a base of it, which takes as long as the archive does.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_base_of_a_replica_that_is_let_go_of_meanwhile_does_not_end_as_if_it_were_whole() {
    in_time(async {
        let directory = TempDir::new().unwrap();
        let (group, _store) = open(directory.path()).await;
        group.initialize(BTreeSet::from([1])).await.unwrap();
        leads(&group).await;
        say(&group, "first").await;
        let first = group.applied();
        say(&group, "second").await;
        let base = group.base().await.unwrap();
        assert_eq!(base.entries(first + 1, 1 << 20).await.unwrap().len(), 1);
        group.stop().await;
        group.forget().await.unwrap();
        assert!(base.entries(first + 1, 1 << 20).await.is_err(), "the state has the second word");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_state_that_did_not_come_to_its_end_goes_with_its_replica() {
    in_time(async {
        for is_closed in [false, true] {
            let directory = TempDir::new().unwrap();
            let files = || std::fs::read_dir(directory.path().join("snapshots")).unwrap().count();
            let (group, store) = open(directory.path()).await;
            group.begin_base().await.unwrap();
            group.base_state((1, 9), 0, Bytes::from("half"), false).await.unwrap();
            assert_eq!(files(), 1);
            group.stop().await;
            if is_closed {
                group.close().await;
                store.forget(group.id()).await.unwrap();
            } else {
                group.forget().await.unwrap();
            }
            assert_eq!(files(), 0);
            assert!(group.base_state((1, 9), 4, Bytes::from("more"), false).await.is_err(), "its file is open still");
        }
    })
    .await;
}

/// In an archive, or in another replica, it would get a checksum that is right.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_state_that_was_damaged_since_its_base_began_is_not_read_to_its_end() {
    in_time(async {
        let (disk, path) = (SimulatedDisk::new(1), Path::new("/data/snapshots/7.snapshot"));
        let (group, _store) = open_on(Arc::new(disk.clone()), 1, Path::new("/data"), Arc::default(), |_| ()).await;
        group.initialize(BTreeSet::from([1])).await.unwrap();
        leads(&group).await;
        say(&group, "first").await;
        say(&group, "second").await;
        let length = group.base().await.unwrap().next_part(1 << 20).await.unwrap().len();

        let mut base = group.base().await.unwrap();
        let bytes = disk.open(path).unwrap().length().unwrap();
        assert!(disk.flip_bit(path, bytes - length as u64, 1));
        base.next_part(length - 1).await.unwrap();
        assert!(base.next_part(1).await.is_err());
        assert!(base.next_part(1).await.is_err(), "nor is its end told to who asks again");
    })
    .await;
}
