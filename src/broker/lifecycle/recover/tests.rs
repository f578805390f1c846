use std::future::pending;

use bytes::Bytes;
use ferrymq_catalogue::NodeRecord;
use ferrymq_replication::{Committed, LogEntry};
use ferrymq_testkit::SimulatedDisk;
use tokio::net::TcpListener;

use super::*;
use crate::{
    identity::Membership,
    link::{Lookup, Network, Receive, Stream, without_lookup},
    node::fixture::{self, node_with, settings},
    settings::Settings,
};

fn record(ordinal: u32) -> NodeRecord {
    NodeRecord { ordinal, uuid: format!("u-{ordinal}"), zone: None, version: String::new(), run: 1, replaced: false }
}

/// Its data would be set aside.
#[test]
fn a_node_that_misses_the_question_for_itself_is_not_taken_for_another_one() {
    let has_data =
        || Ok(Some(Reply::Shard { there: true, stuck: true, last: (1, 1), sides: vec![vec![1, 2, 3]], had: (0, 0) }));
    assert!(matches!(Found::by(Ok(None), has_data()), Found::Unsure));
    assert!(matches!(Found::by(Err(io::ErrorKind::ConnectionReset.into()), has_data()), Found::Unsure));
}

#[tokio::test]
async fn a_node_that_has_not_opened_its_catalogue_yet_is_not_taken_for_one_that_has_nothing() {
    // The node asks itself, with its port as the ordinal.
    let settings = Settings { peer_address: "127.0.0.1:{ordinal}".into(), ..settings(&SimulatedDisk::new(1)) };
    let node = node_with(settings).await;
    node.local.set_membership(Membership { cluster_id: "test".into(), node: 1, peers: Vec::new() }).await.unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let place = u32::from(listener.local_addr().unwrap().port());
    node.local.spawn(link::listen(Box::new(listener), node.clone()));
    assert!(matches!(node.lifecycle.look_for(2, place).await, Found::Empty));

    let machine = Arc::new(std::sync::Mutex::new(CatalogueMachine::new().0));
    let (store, timing) = (node.local.store.clone(), node.local.settings.timing);
    let group = Group::open(CATALOGUE_GROUP, 1, store, node.peers.clone(), machine, timing).await.unwrap();
    group.initialize(BTreeSet::from([1])).await.unwrap();
    let mut leadership = group.leadership();
    leadership.wait_for(|now| now.leading).await.unwrap();
    assert!(matches!(node.lifecycle.look_for(1, place).await, Found::Opening));
    assert!(matches!(node.lifecycle.look_for(2, place).await, Found::Opening), "it came in the place of that one");
}

/// At place 1 connections are taken, and never read. At 2 none is ever made, and everywhere else each ends at once.
struct Unanswered;

impl Network for Unanswered {
    fn look_up<'a>(&'a self, address: &'a str) -> Lookup<'a> {
        without_lookup(async move {
            // No hello fits into it.
            let (input, output) = tokio::io::duplex(1);
            match address {
                "1" => Ok(Stream { input: Box::new(input), output: Box::new(output) }),
                "2" => pending().await,
                _ => Ok(Stream { input: Box::new(tokio::io::empty()), output: Box::new(tokio::io::sink()) }),
            }
        })
    }
}

/// Shards that only it has would begin empty.
#[tokio::test]
async fn a_node_that_opens_its_journal_is_not_taken_for_gone() {
    let (network, peer_address) = (Arc::new(Unanswered), "{ordinal}".to_owned());
    let node = node_with(Settings { network, peer_address, ..settings(&SimulatedDisk::new(1)) }).await;
    node.local.set_membership(Membership { cluster_id: "test".into(), node: 1, peers: Vec::new() }).await.unwrap();
    let group = fixture::catalogue_of(&node).await;
    group.initialize(BTreeSet::from([1, 2, 3])).await.unwrap();
    fixture::until(|| !group.view().sides.is_empty()).await;
    tokio::time::pause();
    let told = node.lifecycle.who_is_left(&BTreeMap::from([(1, 0), (2, 1), (3, 2)]), &group).await;
    let is_refused = matches!(&told, Err(PlacementRefusal::Unavailable(why)) if why.starts_with("broker 1 takes"));
    assert!(is_refused, "{told:?}");
    // As behind the proxy of a mesh, which hangs or hangs up for a pod that is gone.
    let (left, _) = node.lifecycle.who_is_left(&BTreeMap::from([(1, 0), (2, 2), (3, 3)]), &group).await.unwrap();
    assert_eq!(left, BTreeSet::from([1]));
}

#[tokio::test]
async fn a_node_that_was_removed_is_not_told_to_go_on() {
    let node = fixture::node().await;
    node.local.set_membership(Membership { cluster_id: "test".into(), node: 1, peers: Vec::new() }).await.unwrap();
    fixture::catalogue_of(&node).await;
    let group = fixture::lead_catalogue(&node).await;
    let nodes = (0..2).map(record).collect();
    for command in [
        Command::Form { cluster_id: "test".into(), default_mirrors: 1, nodes, users: Vec::new() },
        Command::SetDraining { ordinal: 0, draining: true },
        Command::RemoveNode { ordinal: 0 },
    ] {
        group.propose(CatalogueMachine::encode(&command).unwrap()).await.unwrap().applied().await.unwrap();
    }
    let told = node.lifecycle.recover(false).await;
    assert!(matches!(&told, Err(PlacementRefusal::Refused(why)) if why.contains("was removed")), "{told:?}");
    assert!(node.local.identity().next.is_none());
}

/// That one cannot be asked instead.
#[tokio::test]
async fn a_node_that_is_behind_passes_over_one_that_has_more_only_where_that_was_removed() {
    let ahead = fixture::node().await;
    ahead.local.set_membership(Membership { cluster_id: "test".into(), node: 1, peers: Vec::new() }).await.unwrap();
    fixture::catalogue_of(&ahead).await;
    let led = fixture::lead_catalogue(&ahead).await;
    let nodes = (0..2).map(record).collect();
    for command in [
        Command::Form { cluster_id: "test".into(), default_mirrors: 1, nodes, users: Vec::new() },
        Command::SetDraining { ordinal: 0, draining: true },
    ] {
        led.propose(CatalogueMachine::encode(&command).unwrap()).await.unwrap().applied().await.unwrap();
    }
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    // It answers at every ordinal: at its own, and at those that the other one does not know.
    let peer_address = listener.local_addr().unwrap().to_string();
    ahead.local.spawn(link::listen(Box::new(listener), ahead.clone()));

    let behind = node_with(Settings { ordinal: 1, peer_address, ..settings(&SimulatedDisk::new(2)) }).await;
    behind.local.set_membership(Membership { cluster_id: "test".into(), node: 2, peers: Vec::new() }).await.unwrap();
    let machine = Arc::new(std::sync::Mutex::new(CatalogueMachine::new().0));
    let (store, timing) = (behind.local.store.clone(), behind.local.settings.timing);
    let group = Group::open(CATALOGUE_GROUP, 2, store, behind.peers.clone(), machine, timing).await.unwrap();
    group.initialize(BTreeSet::from([1, 2, 3, 4])).await.unwrap();
    fixture::until(|| !group.view().sides.is_empty()).await;
    let nodes = BTreeMap::from([(1, 0), (2, 1)]);
    let told = behind.lifecycle.who_is_left(&nodes, &group).await;
    assert!(matches!(&told, Err(PlacementRefusal::Refused(why)) if why.ends_with("ask that one")), "{told:?}");

    let removal = CatalogueMachine::encode(&Command::RemoveNode { ordinal: 0 }).unwrap();
    led.propose(removal).await.unwrap().applied().await.unwrap();
    let (left, told) = behind.lifecycle.who_is_left(&nodes, &group).await.unwrap();
    assert_eq!(left, BTreeSet::from([2]));
    assert!(told.contains(&passed_over(0)) && told.contains(&passed_over(2)), "{told:?}");
}

/// A node that says of its catalogue, whatever it is asked: the last entry, and the voters.
struct Has(NodeId, (u64, u64), Vec<NodeId>);

impl Receive for Has {
    fn greet(&self, _: &Hello) -> Result<Hello, String> {
        Ok(Hello { node: self.0, ..Hello::default() })
    }

    async fn raft(&self, _: u32, _: Bytes) -> Result<Bytes, String> {
        Ok(Bytes::new())
    }

    async fn call(&self, _: &Hello, _: Bytes) -> Result<Bytes, String> {
        Ok(encode(&Reply::Shard { there: true, stuck: false, last: self.1, sides: vec![self.2.clone()], had: (0, 0) }))
    }

    fn notify(&self, _: &Hello, _: Bytes) {}

    fn reachable(&self, _: u64, _: bool) {}

    fn connected(&self, _: u64, _: bool) {}
}

#[tokio::test]
async fn a_node_that_missed_new_voters_says_to_wait_only_where_those_that_are_there_can_elect_one() {
    // Ports are the ordinals.
    let settings = Settings { peer_address: "127.0.0.1:{ordinal}".into(), ..settings(&SimulatedDisk::new(1)) };
    let node = node_with(settings).await;
    node.local.set_membership(Membership { cluster_id: "test".into(), node: 1, peers: Vec::new() }).await.unwrap();
    let group = fixture::catalogue_of(&node).await;
    group.initialize(BTreeSet::from([1, 2, 3])).await.unwrap();
    fixture::until(|| !group.view().sides.is_empty()).await;
    let ahead = |number: NodeId, voters: NodeId| Has(number, (9, 9), (1..=voters).collect());
    let as_this_one = Has(3, group.last_entry(), vec![1, 2, 3]);
    // Who is at the places of nodes 2 and 3.
    for (case, there, waits) in [
        ("two of three", vec![ahead(2, 3)], true),
        ("two of five", vec![ahead(2, 5)], false),
        ("three of five, of which one is new to it", vec![ahead(2, 5), ahead(4, 5)], true),
        ("two of five, and one without a vote", vec![ahead(2, 5), ahead(6, 5)], false),
        ("three of seven", vec![ahead(2, 7), ahead(4, 7)], false),
        ("two of three need no vote of the one that has more", vec![ahead(2, 7), as_this_one], true),
    ] {
        let mut nodes = BTreeMap::from([(1, 0), (3, 1)]);
        for (number, has) in (2..).zip(there) {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            nodes.insert(number, u32::from(listener.local_addr().unwrap().port()));
            node.local.spawn(link::listen(Box::new(listener), Arc::new(has)));
        }
        match node.lifecycle.who_is_left(&nodes, &group).await {
            Err(PlacementRefusal::Unavailable(why)) if waits => assert!(why.starts_with("enough"), "{case}: {why}"),
            Err(PlacementRefusal::Refused(why)) if !waits => assert_eq!(why, has_more_at(nodes[&2]), "{case}"),
            told => panic!("{case}: {told:?}"),
        }
    }
}

/// Both may be asked at one time, and would go on as two clusters.
#[tokio::test]
async fn of_two_nodes_that_have_as_much_only_the_one_with_the_lower_ordinal_goes_on() {
    // Ports are the ordinals of others.
    for (ordinal, goes_on) in [(0, true), (100_000, false)] {
        let peer_address = "127.0.0.1:{ordinal}".to_owned();
        let node = node_with(Settings { ordinal, peer_address, ..settings(&SimulatedDisk::new(1)) }).await;
        node.local.set_membership(Membership { cluster_id: "test".into(), node: 1, peers: Vec::new() }).await.unwrap();
        let group = fixture::catalogue_of(&node).await;
        group.initialize((1..=5).collect()).await.unwrap();
        fixture::until(|| !group.view().sides.is_empty()).await;
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let place = u32::from(listener.local_addr().unwrap().port());
        node.local.spawn(link::listen(Box::new(listener), Arc::new(Has(2, group.last_entry(), (1..=5).collect()))));
        let named = format!("broker {place} has as much");
        match node.lifecycle.who_is_left(&BTreeMap::from([(1, ordinal), (2, place)]), &group).await {
            Ok((left, _)) if goes_on => assert_eq!(left, BTreeSet::from([1, 2])),
            Err(PlacementRefusal::Refused(why)) if !goes_on => assert!(why.starts_with(&named), "{why}"),
            told => panic!("at {ordinal}: {told:?}"),
        }
    }
}

#[tokio::test]
async fn a_cluster_does_not_go_on_without_a_node_that_the_last_dry_run_named() {
    // Ports are the ordinals.
    let settings = Settings { peer_address: "127.0.0.1:{ordinal}".into(), ..settings(&SimulatedDisk::new(1)) };
    let node = node_with(settings).await;
    node.local.set_membership(Membership { cluster_id: "test".into(), node: 1, peers: Vec::new() }).await.unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let place = u32::from(listener.local_addr().unwrap().port());
    let nodes = [0, 1, 2, 3, place].map(record).to_vec();
    let form = Command::Form { cluster_id: "test".into(), default_mirrors: 1, nodes, users: Vec::new() };
    let entries = vec![
        LogEntry { term: 0, time: 0, command: None },
        LogEntry { term: 1, time: 1, command: CatalogueMachine::encode(&form).ok() },
    ];
    let group = fixture::catalogue_of(&node).await;
    group.refill(Committed { first: 0, term_before: 0, entries }).await.unwrap();
    group.refilled((1..=5).collect()).await.unwrap();
    fixture::until(|| !group.view().sides.is_empty()).await;

    let found = tokio::select! {
        found = node.lifecycle.recover(true) => found.unwrap(),
        () = link::listen(Box::new(listener), Arc::new(Has(5, (1, 1), (1..=5).collect()))) => panic!("it listens for ever"),
    };
    assert!(found.others.contains(&format!("broker {place} has its data, and goes on with it")), "{found:?}");
    let told = node.lifecycle.recover(false).await;
    let missed = format!("broker {place} had its data");
    assert!(matches!(&told, Err(PlacementRefusal::Refused(why)) if why.starts_with(&missed)), "{told:?}");
    assert!(node.local.identity().next.is_none());

    node.lifecycle.recover(true).await.unwrap();
    node.lifecycle.recover(false).await.unwrap();
    assert_eq!(node.local.identity().next.unwrap().with, BTreeSet::from([1]));
}

#[test]
fn a_cluster_that_went_on_is_later_than_before_and_none_that_went_on_by_itself_is_the_same() {
    let called = |cluster_id: &str| Membership { cluster_id: cluster_id.to_owned(), node: 1, peers: Vec::new() };
    let before = called("c");
    let [one, another] = ["u-1", "u-2"].map(|uuid| called(&before.goes_on_as(uuid)));
    let again = called(&one.goes_on_as("u-2"));
    assert!(one.is_later_than("c") && again.is_later_than(&one.cluster_id) && !before.is_later_than(&one.cluster_id));
    assert!(one != another && !one.is_later_than(&another.cluster_id) && !another.is_later_than(&one.cluster_id));
    assert!([&before, &one, &again].iter().all(|it| it.formed_as() == "c"));
    assert_eq!(called("a#b").formed_as(), "a#b");
}

#[test]
fn it_is_said_which_queues_lack_something_and_which_have_all() {
    let mut catalogue = Catalogue::default();
    let (cluster_id, nodes) = ("c".to_owned(), (0..3).map(record).collect());
    catalogue.apply(Command::Form { cluster_id, default_mirrors: 3, nodes, users: Vec::new() });
    for (name, mirrors) in [("three", 3), ("two", 2), ("one", 1)] {
        // The first shard for so many is on the first nodes.
        let (virtual_host, name) = ("/".to_owned(), name.to_owned());
        let mirrors = Some(mirrors);
        let (durable, auto_delete, exclusive) = (true, false, None);
        catalogue.apply(Command::DeclareQueue { virtual_host, name, durable, auto_delete, exclusive, mirrors });
    }
    let shards = ["three", "two", "one"].map(|name| catalogue.queue("/", name).unwrap().shard);
    let among = |voters: &[NodeId]| Remains {
        there: true,
        stuck: false,
        last: (1, 9),
        sides: vec![voters.to_vec()],
        had: (0, 0),
    };
    let as_placed = |catalogue: &Catalogue, left: &[NodeId]| {
        let mut mirrors = Mirrors::new();
        for (shard, record) in &catalogue.records.shards {
            let voters: Vec<NodeId> = record.placed_on.iter().copied().collect();
            let there = left.iter().filter(|node| voters.contains(node));
            mirrors.insert(*shard, there.map(|node| (*node, among(&voters))).collect());
        }
        lacking(catalogue, &left.iter().copied().collect(), &mirrors)
    };
    let first = as_placed(&catalogue, &[1]);
    assert!(matches!(&first[..], [less] if less.starts_with("queues 'three' lose what only")), "{first:?}");
    let last = as_placed(&catalogue, &[3]);
    assert!(last[0].starts_with("queues 'one', 'two' lose all") && last[1].starts_with("queues 'three'"), "{last:?}");
    assert!(as_placed(&catalogue, &[1, 2]).is_empty());

    // One is not open, one is being filled here, and one has its place here and has not come yet.
    let has = [Remains { there: true, ..Remains::default() }, among(&[2, 3]), Remains::default()];
    let mirrors: Mirrors = shards.into_iter().zip(has.map(|remains| BTreeMap::from([(1, remains)]))).collect();
    let moved = lacking(&catalogue, &BTreeSet::from([1]), &mirrors);
    assert!(moved[0].starts_with("queues 'one' lose all"), "{moved:?}");
    assert!(moved[1].starts_with("queues 'three', 'two' lose what only"), "{moved:?}");

    catalogue.apply(Command::ShardGivenUp { shard: shards[1], left_on: 2 });
    let unmade = as_placed(&catalogue, &[1]);
    assert!(unmade.iter().any(|told| told.starts_with("queues 'two' may lose all")), "{unmade:?}");
}
