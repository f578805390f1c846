use ferrymq_catalogue::{LEVEL_OF_RESTORING_AGAIN, NodeRecord, Restoration, ShardSource, Upto};
use ferrymq_replication::Damage;
use futures::FutureExt;

use super::*;
use crate::{
    data::Record,
    node::{
        Parts,
        fixture::{lead_catalogue, leader, until},
    },
};

#[tokio::test]
async fn a_shard_that_loses_its_majority_before_it_is_restored_is_made_of_the_archive_again() {
    let (node, queue, _) = leader().await;
    let group = lead_catalogue(&node).await;
    let [led, being_made, short, nowhere] = [0, 1, 2, 3].map(|after| (queue.shard - 1 + after) % 12 + 1);
    // The other one was a node once, and is none any more.
    group.machine().catalogue.records.next_node = 2;
    node.lifecycle.open_replica(short, Some(BTreeSet::from([1, 2]))).await.unwrap();
    until(|| !node.lifecycle.remains(short).sides.is_empty()).await;
    for shard in [led, nowhere] {
        group.machine().catalogue.apply(Command::ShardBegun { shard });
    }
    let source = |shard: u32| (shard, ShardSource { group: shard, base: None, upto: Upto::Latest, digest: None });
    group.machine().catalogue.restoration = Some(Restoration {
        cluster: "shop/orders/old".into(),
        what: "the latest".into(),
        allow_partial: false,
        shards: 4,
        left: BTreeMap::from([led, being_made, short, nowhere].map(source)),
        missing: Vec::new(),
        problems: BTreeMap::new(),
    });
    let source_of = |shard: u32| node.catalogue.read(|it| it.source_of(shard).map(|source| source.group)).unwrap();

    assert!(matches!(node.lifecycle.replace_if_dispensable(led).await, Err(PlacementRefusal::Refused(_))));
    assert_eq!(node.lifecycle.replace_if_dispensable(being_made).await, Ok(()));
    assert_eq!((source_of(led), source_of(being_made), node.catalogue.level()), (Some(led), Some(being_made), 1));
    for (shard, another) in [(short, 13), (nowhere, 14)] {
        assert_eq!(node.lifecycle.replace_if_dispensable(shard).await, Ok(()));
        assert_eq!((source_of(shard), source_of(another)), (None, Some(shard)));
    }
    assert_eq!(node.catalogue.level(), LEVEL_OF_RESTORING_AGAIN);
}

fn remains<const SIDES: usize>(last: (u64, u64), sides: [&[NodeId]; SIDES]) -> Remains {
    Remains { there: true, stuck: true, last, sides: sides.map(<[NodeId]>::to_vec).into(), had: (0, 0) }
}

/// The answers of nodes that have something, and of those that have nothing.
fn answers(some: &[(NodeId, Remains)], empty: &[NodeId]) -> Answers {
    let empty = empty.iter().map(|node| (*node, Remains::default()));
    some.iter().cloned().chain(empty).map(|(node, remains)| (node, Some(remains))).collect()
}

fn is_lost(some: &[(NodeId, Remains)], empty: &[NodeId]) -> bool {
    let answers = answers(some, empty);
    let nodes: BTreeMap<NodeId, u32> = answers.keys().copied().zip(0..).collect();
    lost_by(1, &nodes, &answers).is_ok()
}

#[test]
fn a_shard_with_a_majority_is_not_lost_though_its_mirrors_say_so_by_old_catalogues() {
    let mirror = |node: NodeId| (node, remains((2, 9), [&[1, 4, 5]]));
    assert!(!is_lost(&[mirror(1), mirror(4), mirror(5)], &[]));
    assert!(!is_lost(&[mirror(1), mirror(4)], &[6]));
    assert!(is_lost(&[mirror(1)], &[6, 7]));
    let unaware = Remains { stuck: false, ..mirror(1).1 };
    assert!(!is_lost(&[(1, unaware)], &[6, 7]), "it has not heard yet that the others are gone");
}

/// An earlier version would believe it.
#[tokio::test]
async fn a_mirror_does_not_take_voters_for_gone_that_its_catalogue_does_not_have_yet() {
    let (node, queue, _) = leader().await;
    let shard = queue.shard + 1;
    node.lifecycle.open_replica(shard, Some(BTreeSet::from([1, 2, 3]))).await.unwrap();
    until(|| !node.lifecycle.remains(shard).sides.is_empty()).await;
    assert!(!node.lifecycle.remains(shard).stuck);
    node.catalogue.replica.get().unwrap().group.machine().catalogue.records.next_node = 3;
    assert!(node.lifecycle.remains(shard).stuck, "they were nodes once");
}

#[test]
fn who_began_a_shard_again_in_the_place_of_a_lost_mirror_never_leads_by_the_vote_of_one_that_has_more() {
    let anew = |side: &[NodeId]| Remains { stuck: false, ..remains((0, 0), [side]) };
    let led = remains((1, 1), [&[1, 2]]);
    let first = answers(&[(1, led.clone())], &[4, 5]);
    assert!(!anew(&[1, 4]).may_lead(&first) && !led.may_lead(&first));
    assert!(anew(&[1, 4]).may_lead(&answers(&[], &[1, 4])), "it never had a leader");
    assert!(anew(&[1, 4, 5]).may_lead(&first), "the new ones are a majority");
    let filled = Remains { last: (1, 1), ..anew(&[1, 4]) };
    assert!(filled.may_lead(&answers(&[(1, filled.clone()), (4, filled.clone())], &[])));
    assert!(Remains { there: true, ..Remains::default() }.may_lead(&first), "it is not open");
}

#[test]
fn who_was_away_while_a_shard_moved_never_leads_by_the_vote_of_the_last_mirror() {
    let away = Remains { stuck: false, ..remains((1, 5), [&[1, 2, 3]]) };
    let among = |last, empty: &[NodeId]| {
        let mut said = BTreeMap::from([(1, away.clone()), (2, remains(last, [&[2, 3, 4]]))]);
        said.extend(empty.iter().map(|node| (*node, Remains::default())));
        outvoted(&said)
    };
    assert_eq!(among((1, 9), &[6, 7]), BTreeSet::from([1]));
    assert!(among((1, 4), &[6, 7]).is_empty(), "it has more, and gets that vote");
    assert!(among((1, 9), &[4, 6]).is_empty(), "the other one may lead, though it does not know");
}

#[test]
fn a_shard_is_lost_though_two_mirrors_come_back_that_missed_different_moves() {
    let away = |last, side: &[NodeId]| Remains { stuck: false, ..remains(last, [side]) };
    let mirrors = |of_second| {
        [(1, away((1, 5), &[1, 2, 3])), (2, away(of_second, &[2, 3, 4])), (3, remains((1, 12), [&[3, 4, 5]]))]
    };
    assert!(is_lost(&mirrors((1, 9)), &[6, 7]));
    assert!(!is_lost(&mirrors((1, 9)), &[4, 7]), "one more of its voters is there");
    assert!(!is_lost(&mirrors((1, 5)), &[6, 7]), "the first gets the vote of the second");
    assert!(!is_lost(&mirrors((2, 9)), &[6, 7]), "the second gets the vote of the third");
}

/// A node that has let go of a shard, and the last entry that it had.
async fn having_let_go() -> (Arc<Parts>, u32, (u64, u64)) {
    let (node, queue, _) = leader().await;
    let replica = node.replicas.open.write().unwrap().remove(&queue.shard).unwrap();
    replica.stop().await;
    let last = replica.group.last_entry();
    replica.group.forget().await.unwrap();
    (node, queue.shard, last)
}

#[tokio::test]
async fn a_node_has_nothing_of_a_shard_that_it_let_go_of_and_opens_again_by_an_old_catalogue() {
    let (node, shard, _) = having_let_go().await;
    node.lifecycle.open_replica(shard, None).await.unwrap();
    lead_catalogue(&node).await;
    assert_eq!(node.lifecycle.is_nowhere(shard).await, Some(true));
}

/// As one says that runs on an old copy of its volume.
#[tokio::test]
async fn a_shard_is_not_lost_whose_last_leader_has_nothing_of_it_and_has_not_let_go_of_it_since() {
    let (node, shard, (term, _)) = having_let_go().await;
    lead_catalogue(&node).await;
    node.on_leads(1, vec![(shard, term + 1)], None, true, 0);
    assert_eq!(node.lifecycle.is_nowhere(shard).await, Some(false));
}

#[tokio::test]
async fn a_shard_is_not_lost_that_comes_to_a_node_after_that_one_has_answered() {
    let (node, queue, _) = leader().await;
    let shard = queue.shard % 12 + 1;
    let mut asked = Box::pin(node.lifecycle.is_nowhere(shard));
    // It has answered itself, and waits for the catalogue, which nobody leads yet.
    assert_eq!(asked.as_mut().now_or_never(), None);
    node.lifecycle.open_replica(shard, Some(BTreeSet::from([1]))).await.unwrap();
    until(|| node.lifecycle.remains(shard).there).await;
    lead_catalogue(&node).await;
    assert_eq!(asked.await, Some(false));
}

#[tokio::test]
async fn a_shard_that_moved_to_a_node_that_was_never_heard_is_replaced_only_where_nothing_is_left_of_it() {
    let (node, queue, term) = leader().await;
    let group = lead_catalogue(&node).await;
    let shards = [0, 1, 2, 3].map(|after| (queue.shard - 1 + after) % 12 + 1);
    let [with_a_copy, still_led, still_placed, nowhere] = shards;
    for shard in shards {
        group.machine().catalogue.apply(Command::ShardBegun { shard });
    }
    group.machine().catalogue.records.shards.get_mut(&still_placed).unwrap().placed_on = BTreeSet::from([2]);
    // The catalogue does not have the leader of before, so that only this node is asked what it has.
    node.peers.link_to(BTreeMap::from([(2, 1)]));
    node.on_leads(2, shards.map(|shard| (shard, term + 1)).into(), None, true, 0);
    node.on_leads(2, vec![(still_led, term + 1)], None, true, 0);
    assert_eq!(node.lifecycle.shards_of_nobody(), BTreeSet::from([with_a_copy, nowhere]));

    let mut before = BTreeSet::new();
    for is_replaced in [false, true] {
        node.lifecycle.replace_lost_shards(&mut before).await;
        assert_eq!(
            shards.map(|shard| node.catalogue.shard_record(shard).is_none()),
            [false, false, false, is_replaced]
        );
    }
}

/// A node that has set its data aside, and has come in the place of one with this UUID. Gives two shards that were given up, and of
/// which nothing is left, after it has looked at them: one with a queue, and one without.
async fn having_set_aside(uuid: &str) -> (Arc<Parts>, [u32; 2]) {
    let (node, queue, _) = leader().await;
    let group = lead_catalogue(&node).await;
    group.machine().catalogue.apply(Command::ShardLost { shard: queue.shard });
    let shards = [13, queue.shard % 12 + 1];
    for shard in shards {
        group.machine().catalogue.apply(Command::ShardBegun { shard });
        group.machine().catalogue.given_up.insert(shard);
    }
    let replaced = NodeRecord { uuid: uuid.into(), replaced: true, ..NodeRecord::at(0) };
    group.machine().catalogue.records.nodes.insert(2, replaced);
    let directory = &node.local.settings.directory;
    let damage = Damage { path: directory.clone(), offset: 0, problem: "a checksum is wrong".into() };
    *node.local.damage.lock().unwrap() = Some(Record::found(directory, &damage, None));
    node.lifecycle.replace_lost_shards(&mut BTreeSet::from(shards)).await;
    (node, shards)
}

#[tokio::test]
async fn queues_that_were_to_go_on_with_what_was_set_aside_since_begin_empty_only_once_a_person_says_so() {
    let (node, [with_queue, unused]) = having_set_aside("its maker").await;
    assert!(node.catalogue.shard_record(with_queue).is_some());
    assert!(node.catalogue.shard_record(unused).is_none());
    let told = node.lifecycle.give_up_shard(with_queue, false, None).await.unwrap().message;
    assert!(told.ends_with("some may lie in data that broker 0 set aside"), "{told}");
    assert!(node.catalogue.shard_record(with_queue).is_none());
}

#[tokio::test]
async fn no_queue_begins_empty_by_a_dry_run_that_found_a_mirror() {
    let (node, [shard, _]) = having_set_aside("its maker").await;
    let with_all = fingerprint_of(shard, Some((2, true)));
    let refused = node.lifecycle.give_up_shard(shard, false, Some(&with_all)).await.unwrap_err().to_string();
    assert!(refused.contains("As it is now, queues 'q' lose all of their messages"), "{refused}");
    assert!(node.catalogue.shard_record(shard).is_some());

    let anew = node.lifecycle.give_up_shard(shard, true, None).await.unwrap();
    assert_eq!(node.lifecycle.give_up_shard(shard, false, Some(&anew.fingerprint)).await.unwrap(), anew);
    assert!(node.catalogue.shard_record(shard).is_none());
}

#[tokio::test]
async fn no_shard_waits_for_what_a_broker_has_set_aside_that_a_person_had_the_cluster_go_on_without() {
    let (node, shards) = having_set_aside("").await;
    assert_eq!(shards.map(|shard| node.catalogue.shard_record(shard)), [None, None]);
}

#[tokio::test]
async fn a_node_says_how_much_it_had_of_a_shard_that_it_let_go_of() {
    let (node, shard, last) = having_let_go().await;
    assert!(last > (0, 0));
    assert_eq!(node.lifecycle.remains(shard).had, last);
    node.lifecycle.open_replica(shard, None).await.unwrap();
    assert_eq!(node.lifecycle.remains(shard).had, last, "it was asked for its vote");
}

#[test]
fn who_was_away_while_a_shard_moved_never_leads_by_the_vote_of_one_that_let_go_of_it() {
    let away = |side: &[NodeId]| (1, Remains { stuck: false, ..remains((1, 5), [side]) });
    let let_go = |had: (u64, u64)| (2, Remains { had, ..Remains::default() });
    let last = (5, remains((1, 12), [&[3, 4, 5]]));
    assert!(is_lost(&[away(&[1, 2, 3]), let_go((1, 9)), last.clone()], &[6, 7]));
    assert!(!is_lost(&[away(&[1, 2, 3]), let_go((1, 5)), last], &[6, 7]), "it gets that vote");
    // By the members that it knows it would have all that was confirmed.
    assert_eq!(most_of(&BTreeMap::from([away(&[1, 2]), let_go((1, 9))])), Some((1, false)));
}

#[test]
fn who_has_most_of_a_shard_is_known_and_whether_that_is_all_that_was_confirmed() {
    let left = |remains: &[(NodeId, Remains)]| most_of(&remains.iter().cloned().collect());
    assert_eq!(left(&[(1, remains((3, 9), [&[1, 2]]))]), Some((1, true)));
    assert_eq!(left(&[(1, remains((3, 9), [&[1, 2, 3]]))]), Some((1, false)));
    let four = [&[1, 2, 3, 4][..]];
    assert_eq!(left(&[(1, remains((3, 9), four)), (4, remains((4, 8), four))]), Some((4, true)));
    // Whoever is to have it alone from now on may have confirmed more.
    assert_eq!(left(&[(1, remains((3, 9), [&[1, 2], &[2, 3]]))]), Some((1, false)));
    // One that forgot, and is half filled, has not all that it once helped to confirm.
    assert_eq!(left(&[(1, remains((3, 9), [&[1, 2, 3]])), (2, remains((1, 5), []))]), Some((1, false)));
    assert_eq!(left(&[(2, remains((1, 5), []))]), Some((2, false)));
    // It lies in data that was set aside, or was never more than begun.
    assert_eq!(left(&[(1, Remains { there: true, ..Remains::default() })]), None);
}
