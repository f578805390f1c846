//! Members that come, go and change.

use std::{
    collections::{BTreeSet, HashSet},
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use bytes::Bytes;
use ferrymq_replication::{Committed, LogEntry, Machine as _, NodeId, ProposeError, in_memory};
use tempfile::TempDir;
use tokio::time::timeout;

use super::{
    Cluster, in_time,
    memory::{Memory, words_of},
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_node_takes_the_place_of_one_that_is_gone() {
    in_time(async {
        let cluster = Cluster::of_three().await;
        cluster.say("a").await;
        cluster.say("b").await;
        let leader = cluster.leader().await.view().leadership.leader.unwrap();
        let gone = (1..=3).find(|node| *node != leader).unwrap();
        cluster.stop(gone).await;
        cluster.start(4).await;
        let voters: BTreeSet<NodeId> = (1..=4).filter(|node| *node != gone).collect();
        cluster.reconfigure(&voters).await;
        cluster.all_have(&["a", "b"]).await;
        assert_eq!(cluster.leader().await.view().voters, voters);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_left_forgets_all_and_is_filled_again_where_it_is_wanted_again() {
    in_time(async {
        let cluster = Cluster::of_three().await;
        let big = "x".repeat(400_000);
        let mut words = vec![big.as_str(); 20];
        for word in &words {
            cluster.say(word).await;
            for node in 1..=3 {
                cluster.upkeep(node).await;
            }
        }
        cluster.all_have(&words).await;
        let leader = cluster.leader().await;
        let leaves = (1..=3).find(|node| Some(*node) != leader.view().leadership.leader).unwrap();
        cluster.start(4).await;
        let others: BTreeSet<NodeId> = (1..=4).filter(|node| *node != leaves).collect();
        cluster.reconfigure(&others).await;
        while !cluster.leader().await.has_left(leaves) {
            tokio::task::yield_now().await;
        }
        assert!(others.iter().all(|node| !leader.has_left(*node)));

        cluster.forget(leaves).await;
        let holds = |node| cluster.wire.stores.lock().unwrap().get(&node).unwrap().holds(7);
        assert!(!holds(leaves) && holds(4));
        // Also after a restart; and what it was once is not forgotten.
        cluster.reopen(leaves).await;
        assert!(words_of(&cluster.group(leaves)).is_some_and(|words| words.is_empty()));
        assert!(!cluster.group(leaves).is_pristine());

        cluster.say("last").await;
        words.push("last");
        cluster.reconfigure(&BTreeSet::from([1, 2, 3, 4])).await;
        cluster.all_have(&words).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_forgot_votes_for_nobody_who_has_less_than_it_had() {
    in_time(async {
        let cluster = Cluster::of_three().await;
        cluster.say("a").await;
        let leader = cluster.leader().await.view().leadership.leader.unwrap();
        let [leaves, behind] = [1, 2, 3].into_iter().filter(|node| *node != leader).collect::<Vec<_>>()[..] else {
            panic!("three nodes")
        };
        cluster.all_have(&["a"]).await;
        cluster.wire.cut.lock().unwrap().insert(behind);
        // Confirmed by the leader and by the one that leaves, alone.
        cluster.say("b").await;
        cluster.start(4).await;
        cluster.reconfigure(&BTreeSet::from([leader, behind, 4])).await;
        cluster.forget(leaves).await;
        cluster.reopen(leaves).await;

        // Now only those two reach each other: a majority of what the one that is behind takes for its cluster.
        *cluster.wire.cut.lock().unwrap() = HashSet::from([leader, 4]);
        assert!(tokio::time::timeout(Duration::from_secs(4), cluster.leader()).await.is_err());
        cluster.wire.cut.lock().unwrap().clear();
        cluster.say("c").await;
        cluster.reconfigure(&BTreeSet::from([1, 2, 3, 4])).await;
        cluster.all_have(&["a", "b", "c"]).await;
    })
    .await;
}

/// As with a shard of one mirror that comes back to the broker on which it began.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_forgot_does_not_lead_by_the_members_of_before_while_it_is_filled() {
    in_time(async {
        let cluster = Cluster::begun_by(BTreeSet::from([1])).await;
        cluster.stop(3).await;
        // More than are sent at a time, and then one that takes long: by all of these it is the only voter.
        let big = "x".repeat(400_000);
        let mut words = vec!["a"; 70];
        words.push(big.as_str());
        for word in &words {
            cluster.say(word).await;
        }
        cluster.reconfigure(&BTreeSet::from([1, 2])).await;
        let mut second = cluster.group(2).leadership();
        while !second.borrow().leading {
            cluster.group(1).transfer_leadership(2).await;
            let _ = timeout(Duration::from_secs(1), second.wait_for(|now| now.leading)).await;
        }
        cluster.reconfigure(&BTreeSet::from([2])).await;
        cluster.forget(1).await;
        cluster.reopen(1).await;

        cluster.wire.nanoseconds_a_byte.store(1000, Ordering::Relaxed);
        let mut first = cluster.group(1).leadership();
        cluster.group(2).reconfigure(&BTreeSet::from([2]), &BTreeSet::from([1])).await.unwrap();
        cluster.say("b").await;
        words.push("b");
        tokio::select! {
            _ = first.wait_for(|now| now.leading) => panic!("it leads without what was confirmed"),
            () = cluster.all_have(&words) => {}
        }
        // Once it has all, it elects itself as any other does.
        cluster.stop(2).await;
        cluster.group(1).go_on_alone(1, Bytes::from("alone")).await.unwrap();
        first.wait_for(|now| now.leading).await.unwrap();
    })
    .await;
}

/// Whoever hands over has chosen the successor a moment before.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_has_just_become_the_only_voter_goes_on_though_it_is_to_hand_over() {
    in_time(async {
        let alone = BTreeSet::from([1]);
        let cluster = Cluster::begun_by(alone.clone()).await;
        cluster.reconfigure(&BTreeSet::from([1, 2])).await;
        cluster.reconfigure(&alone).await;
        let first = cluster.group(1);
        first.leadership().wait_for(|now| now.leading).await.unwrap();
        first.transfer_leadership(2).await;
        let taken = first.propose(Bytes::from_static(b"a")).await.unwrap().applied().await;
        assert_eq!(taken.err(), None);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_of_members_that_was_given_up_halfway_is_finished_by_whoever_asks_next() {
    in_time(async {
        // As with a shard that one node has restored, and that the others are to have as well.
        let cluster = Cluster::begun_by(BTreeSet::from([1])).await;
        cluster.say("a").await;
        let (first, wanted, none) = (cluster.group(1), BTreeSet::from([1, 2, 3]), BTreeSet::new());
        let all_vote = async {
            while first.view().voters != wanted {
                tokio::task::yield_now().await;
            }
        };
        // Whoever changes the members is gone between the two steps of that.
        tokio::select! {
            biased;
            () = all_vote => {}
            changed = first.reconfigure(&wanted, &none) => changed.unwrap(),
        }
        while !cluster.leader().await.view().has_members(&wanted, &none) {
            cluster.reconfigure(&wanted).await;
        }
        cluster.all_have(&["a"]).await;
        cluster.stop(1).await;
        cluster.say("b").await;
        cluster.all_have(&["a", "b"]).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_voter_counts_while_it_is_asked_whether_it_is_wanted_and_gets_no_vote_where_it_is_not() {
    in_time(async {
        let (one, both, none) = (BTreeSet::from([1]), BTreeSet::from([1, 2]), BTreeSet::new());
        let cluster = Cluster::begun_by(one.clone()).await;
        cluster.say("a").await;
        let (first, mut seen) = (cluster.group(1), Vec::new());
        let still_wanted = async {
            seen = first.cautious_view().sides;
            false
        };
        assert!(first.reconfigure_if(&both, &none, still_wanted).await.is_err());
        assert_eq!(seen, [one.clone(), both]);
        assert!(first.cautious_view().has_members(&one, &BTreeSet::from([2])));
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_learner_gets_all_and_never_votes_and_one_that_nobody_wants_goes() {
    in_time(async {
        let cluster = Cluster::begun_by(BTreeSet::from([1])).await;
        cluster.say("a").await;
        let (one, others) = (BTreeSet::from([1]), BTreeSet::from([2, 3]));
        let first = cluster.group(1);
        first.reconfigure(&one, &others).await.unwrap();
        cluster.all_have(&["a"]).await;
        while !first.view().has_members(&one, &others) {
            tokio::task::yield_now().await;
        }

        first.reconfigure(&one, &BTreeSet::from([2])).await.unwrap();
        while !first.has_left(3) {
            tokio::task::yield_now().await;
        }
        // It has a majority by itself.
        cluster.stop(2).await;
        cluster.stop(3).await;
        cluster.say("b").await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn whoever_is_left_of_two_has_all_that_was_confirmed_though_nobody_says_that_it_was() {
    in_time(async {
        let cluster = Cluster::begun_by(BTreeSet::from([1, 2])).await;
        cluster.say("a").await;
        cluster.say("b").await;
        cluster.stop(1).await;
        cluster.stop(2).await;
        for node in [1, 2] {
            cluster.start(node).await;
            let left = cluster.group(node);
            left.apply_all().await.unwrap();
            assert_eq!(words_of(&left).unwrap(), ["a", "b"]);
            cluster.stop(node).await;
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_of_three_goes_on_alone_with_all_that_it_has_and_takes_others_in() {
    in_time(async {
        let cluster = Cluster::of_three().await;
        cluster.say("a").await;
        cluster.all_have(&["a"]).await;
        for node in 1..=3 {
            cluster.stop(node).await;
        }
        cluster.start(1).await;
        let left = cluster.group(1);
        assert_eq!(words_of(&left).unwrap(), [""; 0], "nobody says what was committed");
        let all = left.with_all(Memory::default()).await.unwrap();
        assert!(!in_memory(&*all.snapshot()).unwrap().is_empty());
        let alone = || Bytes::from("alone");
        left.go_on_alone(1, alone()).await.unwrap();
        cluster.say("b").await;
        // It was killed before that was noted.
        drop(left);
        cluster.stop(1).await;
        cluster.start(1).await;
        cluster.group(1).go_on_alone(1, alone()).await.unwrap();
        cluster.all_have(&["a", "alone", "b"]).await;
        let store = cluster.wire.stores.lock().unwrap().get(&1).unwrap().clone();
        assert!(store.last_time().unwrap().is_some());
        cluster.start(4).await;
        cluster.reconfigure(&BTreeSet::from([1, 4])).await;
        cluster.all_have(&["a", "alone", "b"]).await;
    })
    .await;
}

/// It keeps its vote when it forgets, and nobody follows two leaders of one term.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_goes_on_alone_is_followed_by_one_that_has_heard_of_later_leaders() {
    in_time(async {
        let cluster = Cluster::of_three().await;
        cluster.say("a").await;
        cluster.all_have(&["a"]).await;
        for node in 1..=3 {
            cluster.stop(node).await;
        }
        cluster.start(2).await;
        // Each time it hears of a leader of the next term, and gets no entry of it.
        for _ in 0..2 {
            cluster.group(2).apply_all().await.unwrap();
        }
        cluster.forget(2).await;
        cluster.reopen(2).await;

        cluster.start(1).await;
        cluster.group(1).go_on_alone(1, Bytes::from("alone")).await.unwrap();
        cluster.reconfigure(&BTreeSet::from([1, 2])).await;
        cluster.all_have(&["a", "alone"]).await;
    })
    .await;
}

/// As with a shard that is made of what was left of another one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_was_made_with_all_there_is_leads_members_that_have_nothing_once_a_majority_has_it() {
    in_time(async {
        let cluster = Cluster { wire: Arc::default(), directory: TempDir::new().unwrap() };
        for node in 1..=3 {
            cluster.start(node).await;
        }
        cluster.wire.cut.lock().unwrap().extend([2, 3]);
        let first = cluster.group(1);
        let entry = |word: &'static str| LogEntry { term: 1, time: 1, command: Some(Bytes::from(word)) };
        let entries = ["a", "b"].map(entry).into();
        first.refill(Committed { first: 0, term_before: 0, entries }).await.unwrap();
        first.refilled(BTreeSet::from([1, 2, 3])).await.unwrap();
        let mut leadership = first.leadership();
        assert!(timeout(Duration::from_secs(1), leadership.wait_for(|now| now.leading)).await.is_err());
        cluster.wire.cut.lock().unwrap().clear();
        cluster.say("c").await;
        cluster.all_have(&["a", "b", "c"]).await;
    })
    .await;
}

/// After a start the catalogue may still say that a shard is being made, which goes on unless the replica has members. With one
/// thread, nothing of a replica runs between its opening and that look.
#[tokio::test]
async fn a_leader_that_was_stopped_is_not_taken_for_a_replica_that_is_still_being_made() {
    in_time(async {
        let cluster = Cluster::of_three().await;
        cluster.say("a").await;
        let leader = cluster.leader().await;
        let (node, before) = (leader.view().leadership.leader.unwrap(), leader.last_entry());
        cluster.wire.cut.lock().unwrap().insert(node);
        let _unconfirmed = leader.propose(Bytes::from("only here")).await.unwrap();
        while leader.last_entry() == before {
            tokio::task::yield_now().await;
        }
        drop(leader);
        cluster.stop(node).await;

        cluster.start(node).await;
        let group = cluster.group(node);
        if group.view().voters.is_empty() {
            group.resume_refill().await.unwrap();
        }
        assert_eq!(words_of(&group).unwrap(), [""; 0], "nobody says what was committed");
        cluster.say("b").await;
        cluster.wire.cut.lock().unwrap().clear();
        cluster.all_have(&["a", "b"]).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_voter_that_is_away_keeps_no_other_from_voting() {
    in_time(async {
        let cluster = Cluster::begun_by(BTreeSet::from([1])).await;
        cluster.say("a").await;
        cluster.stop(3).await;
        cluster.reconfigure(&BTreeSet::from([1, 2, 3])).await;
        cluster.say("b").await;
        // Whoever has all leads from now on, by the vote of the one that has nothing yet.
        cluster.start(3).await;
        cluster.stop(1).await;
        cluster.say("c").await;
        cluster.all_have(&["a", "b", "c"]).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_does_not_come_to_need_the_vote_of_one_that_was_filled_and_is_dead() {
    in_time(async {
        let cluster = Cluster::of_three().await;
        cluster.start(4).await;
        let (three, fourth, none) = (BTreeSet::from([1, 2, 3]), BTreeSet::from([4]), BTreeSet::new());
        while cluster.leader().await.reconfigure(&three, &fourth).await.is_err() {
            tokio::task::yield_now().await;
        }
        cluster.say("a").await;
        cluster.all_have(&["a"]).await;
        cluster.stop(4).await;
        // Who gets the second has answered the first.
        cluster.say("b").await;
        cluster.all_have(&["a", "b"]).await;
        cluster.say("b").await;
        cluster.all_have(&["a", "b", "b"]).await;
        // Once this voter is missed, the learner has been silent for longer.
        cluster.stop(3).await;
        while cluster.leader().await.view().in_sync.contains(&3) {
            tokio::task::yield_now().await;
        }
        let (leader, wanted) = (cluster.leader().await, BTreeSet::from([1, 2, 3, 4]));
        let _ = timeout(Duration::from_millis(300), leader.reconfigure(&wanted, &none)).await;
        assert_eq!(leader.view().voters, three);
        cluster.say("c").await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_takes_no_command_that_is_for_an_earlier_term() {
    in_time(async {
        let cluster = Cluster::of_three().await;
        let leader = cluster.leader().await;
        let earlier = leader.view().leadership.term - 1;
        let late = leader.propose_in(earlier, Bytes::from_static(b"late")).await.unwrap();
        assert_eq!(late.applied().await, Err(ProposeError::NotLeader));
        cluster.say("a").await;
        cluster.all_have(&["a"]).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_changes_no_members_before_it_has_committed_in_its_term() {
    in_time(async {
        let cluster = Cluster::of_three().await;
        cluster.say("a").await;
        cluster.all_have(&["a"]).await;
        let old = cluster.leader().await.view().leadership;
        cluster.wire.bulk_is_cut.store(true, Ordering::Relaxed);
        cluster.wire.cut.lock().unwrap().extend(old.leader);
        // Its heartbeats are answered, so it has a lease.
        let elected = loop {
            let found = (1..=3).map(|node| cluster.group(node)).find(|group| {
                let term = group.view().leadership.term;
                term > old.term && group.has_heard_majority(term, Duration::from_millis(100)) == Some(true)
            });
            if let Some(group) = found {
                break group;
            }
            tokio::task::yield_now().await;
        };
        let (three, fourth) = (BTreeSet::from([1, 2, 3]), BTreeSet::from([4]));
        let changed = timeout(Duration::from_secs(2), elected.reconfigure(&three, &fourth)).await;
        assert!(matches!(changed, Ok(Err(_))), "{changed:?}");
        assert!(elected.view().has_members(&three, &BTreeSet::new()));
    })
    .await;
}
