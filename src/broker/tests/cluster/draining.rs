//! Nodes that are emptied, come back, or go.

use std::{collections::BTreeSet, sync::atomic::Ordering, time::Duration};

use ferrymq_broker::{ClusterView, Formation, Node, NodeView, PlacementRefusal, ShardView};

use ferrymq_core::{QueueDeclaration, Session as _};
use tokio::net::TcpListener;

use crate::{Archives, Client, Cluster, SEGMENT_BYTES, bodies, in_time, reading, until};

const QUEUES: [&str; 4] = ["a", "b", "c", "d"];

fn listed(view: &ClusterView, ordinal: u32) -> Option<&NodeView> {
    view.nodes.iter().find(|node| node.ordinal == ordinal)
}

impl Cluster {
    async fn view(&self, ordinal: usize) -> ClusterView {
        self.until_view(ordinal, |_| true).await
    }

    /// What the cluster says of a node.
    async fn seen(&self, ordinal: u32) -> Option<NodeView> {
        listed(&self.view(0).await, ordinal).cloned()
    }

    async fn emptied(&self, ordinal: u32) {
        self.until_view(0, |view| listed(view, ordinal).unwrap().replicas == 0).await;
        self.all_healthy().await;
    }

    /// Asks for a node to be taken out, as the operator does: until it is not listed.
    async fn remove(&self, ordinal: u32) {
        while self.node(0).remove_node(ordinal).await.is_err() || self.seen(ordinal).await.is_some() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// What the node `at` decides where it is asked to take one out. It decides nothing while a shard is between two leaders.
    async fn decided_removal(&self, at: usize, ordinal: u32) -> Result<(), PlacementRefusal> {
        loop {
            match self.node(at).remove_node(ordinal).await {
                Err(PlacementRefusal::Unavailable(_)) => tokio::time::sleep(Duration::from_millis(20)).await,
                decided => return decided,
            }
        }
    }

    /// Bytes of a node's journal.
    fn journal_bytes(&self, ordinal: usize) -> u64 {
        let files = std::fs::read_dir(self.directory.path().join(ordinal.to_string()).join("journal")).unwrap();
        // A file may go while they are counted.
        files.filter_map(|file| Some(file.ok()?.metadata().ok()?.len())).sum()
    }

    fn snapshots(&self, ordinal: usize) -> BTreeSet<String> {
        let files = std::fs::read_dir(self.directory.path().join(ordinal.to_string()).join("snapshots")).unwrap();
        files.map(|file| file.unwrap().file_name().to_string_lossy().into_owned()).collect()
    }
}

async fn filled(cluster: &Cluster, messages: usize) -> Client {
    let mut publisher = cluster.client(3).await;
    for queue in QUEUES {
        publisher.declare(queue).await;
    }
    for number in 0..messages {
        publisher.publish(QUEUES[number % 4], &format!("{number} {}", "x".repeat(20_000))).await;
        // What is committed together must fit in a segment.
        if number % 20 == 0 {
            publisher.all_confirmed().await;
        }
    }
    publisher.all_confirmed().await;
    publisher
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_is_emptied_holds_nothing_on_its_disk_and_can_go_and_all_messages_stay() {
    in_time(async {
        let mut cluster = Cluster::with_segments(4, 1 << 20).await;
        let publisher = filled(&cluster, 800).await;
        assert_eq!(cluster.node(0).drain(9, true).await, Err(PlacementRefusal::NotFound { ordinal: 9 }));
        let refused = cluster.decided_removal(0, 3).await.unwrap_err();
        assert!(refused.to_string().contains("still holds 9 shards"), "{refused}");

        let full = cluster.journal_bytes(3);
        cluster.node(0).drain(3, true).await.unwrap();
        cluster.emptied(3).await;
        // A client of a node that is being emptied goes on.
        drop(publisher);
        let mut publisher = cluster.client(3).await;
        publisher.publish("a", "after").await;
        publisher.all_confirmed().await;
        // It lets go of what others have.
        while cluster.snapshots(3).iter().any(|name| name != "0.snapshot") || cluster.journal_bytes(3) > full / 2 {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }

        cluster.decided_removal(0, 3).await.unwrap();
        cluster.until_view(0, |view| listed(view, 3).is_none()).await;
        cluster.stop(3).await;
        cluster.all_healthy().await;
        assert_eq!(cluster.client(1).await.take_all(&QUEUES, 801).await.len(), 801);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_is_emptied_and_filled_again_while_others_restart_and_nothing_is_lost() {
    in_time(async {
        let mut cluster = Cluster::with_segments(4, 1 << 20).await;
        drop(filled(&cluster, 120).await);
        for _ in 0..2 {
            cluster.node(0).drain(3, true).await.unwrap();
            cluster.stop(3).await;
            cluster.start(3).await;
            cluster.all_serve().await;
            cluster.emptied(3).await;
            cluster.node(3).drain(3, false).await.unwrap();
            cluster.stop(1).await;
            cluster.start(1).await;
            cluster.all_serve().await;
            // It was taken back at another node.
            cluster.until_view(0, |view| !listed(view, 3).unwrap().draining).await;
            assert_eq!(listed(&cluster.healthy_view().await, 3).unwrap().replicas, 9);
        }
        assert_eq!(cluster.client(2).await.take_all(&QUEUES, 120).await.len(), 120);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_shard_is_in_all_zones_again_with_all_its_messages_once_the_drain_of_one_is_taken_back() {
    in_time(async {
        let mut cluster = Cluster::unformed(5, SEGMENT_BYTES, Archives::default()).await;
        let mut formation = cluster.formation();
        for (node, zone) in formation.nodes.iter_mut().zip(["a", "b", "a", "b", "c"]) {
            node.zone = Some(zone.into());
        }
        cluster.node(0).form(formation).await.unwrap();
        cluster.all_serve().await;
        cluster.all_healthy().await;
        // One in each shard.
        let queues = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l"];
        let mut client = cluster.client(1).await;
        for queue in queues {
            client.declare(queue).await;
        }
        let mut confirmed = BTreeSet::new();
        let mut publish = async |when: &str| {
            for queue in queues {
                let body = format!("{queue} {when}");
                client.publish(queue, &body).await;
                confirmed.insert(body);
            }
            client.all_confirmed().await;
        };
        publish("before").await;
        cluster.node(0).drain(4, true).await.unwrap();
        cluster.emptied(4).await;
        publish("in two zones").await;
        cluster.node(0).drain(4, false).await.unwrap();
        publish("on the way back").await;
        cluster.until_it_has(6).await;
        cluster.all_healthy().await;

        let view = cluster.view(0).await;
        for shard in &view.shards {
            let voters = view.nodes.iter().filter(|node| shard.voters.contains(&node.id));
            let zones: BTreeSet<&str> = voters.filter_map(|node| node.zone.as_deref()).collect();
            assert_eq!(zones.len(), 3, "{shard:?}");
        }
        // Without the first zone, no shard has a majority but with the mirror that came back.
        for ordinal in [0, 2] {
            cluster.stop(ordinal).await;
        }
        assert_eq!(client.take_all(&queues, confirmed.len()).await, confirmed);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shards_with_one_mirror_are_shared_evenly_with_all_their_messages_once_a_fourth_node_is_in_a_zone() {
    in_time(async {
        let mut cluster = Cluster::unformed(4, SEGMENT_BYTES, Archives::default()).await;
        let mut formation = cluster.formation();
        formation.nodes.truncate(3);
        for (node, zone) in formation.nodes.iter_mut().zip(["a", "b", "c"]) {
            node.zone = Some(zone.into());
        }
        cluster.stop(3).await;
        cluster.node(0).form(formation).await.unwrap();
        cluster.all_serve().await;
        let mut client = cluster.client(1).await;
        let mut confirmed = BTreeSet::new();
        for mirrors in [1, 3] {
            // One in each shard.
            for number in 0..12 {
                let name = format!("q{mirrors}-{number}");
                let declaration = QueueDeclaration { mirrors: Some(mirrors), ..crate::queue(&name) };
                client.session.declare_queue(declaration).await.unwrap();
                client.publish(&name, &name).await;
                confirmed.insert(name);
            }
        }
        client.all_confirmed().await;
        cluster.all_healthy().await;
        assert!(cluster.view(0).await.level < 7, "nothing is uneven yet");

        cluster.start(3).await;
        cluster.until_view(0, |view| listed(view, 3).is_some()).await;
        cluster.node(0).set_zone(3, "a".into()).await.unwrap();
        cluster.until_it_has(7).await;
        cluster.all_serve().await;
        // The view that is judged is one in which every shard has arrived.
        let has_arrived = |shard: &ShardView| shard.is_healthy() && shard.voters == shard.placed_on;
        let view = cluster.until_view(0, |view| view.shards.iter().all(has_arrived)).await;

        let single: Vec<_> = view.shards.iter().filter(|shard| shard.voters.len() == 1).collect();
        assert_eq!(single.len(), 12);
        for node in &view.nodes {
            let held = single.iter().filter(|shard| shard.voters.contains(&node.id)).count();
            assert!(held <= 4, "broker {} has {held} shards with one mirror", node.ordinal);
        }
        // Each message is the name of its queue.
        let queues: Vec<&str> = confirmed.iter().map(String::as_str).collect();
        assert_eq!(client.take_all(&queues, confirmed.len()).await, confirmed);
    })
    .await;
}

/// What comes there through the Service while it goes: consumers that nobody can send anything to any more.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_consumers_of_a_node_held_that_leaves_the_cluster_comes_to_others_and_marked() {
    in_time(async {
        let mut cluster = Cluster::of(4).await;
        let mut publisher = cluster.client(0).await;
        for queue in QUEUES {
            publisher.declare(queue).await;
        }
        let mut before = cluster.client(3).await;
        for queue in QUEUES {
            before.consume(queue, 2).await;
        }
        cluster.node(0).drain(3, true).await.unwrap();
        let mut number = 0;
        let mut publish = async |messages: usize| {
            for _ in 0..messages {
                publisher.publish(QUEUES[number % 4], &number.to_string()).await;
                number += 1;
            }
            publisher.all_confirmed().await;
        };
        publish(100).await;
        let held = before.receive(8).await;
        cluster.emptied(3).await;
        cluster.decided_removal(0, 3).await.unwrap();
        publish(100).await;
        while cluster.seen(3).await.is_some() {
            publish(4).await;
        }
        let late = cluster.client(3).await;
        let subscribes = async {
            for queue in QUEUES {
                // It is refused after a while, or comes to nothing.
                let _ = late.session.subscribe(reading(queue, 2, None)).await;
            }
        };
        let _ = tokio::time::timeout(Duration::from_secs(2), subscribes).await;
        publish(100).await;

        // It is still there, and nothing of it is waited for.
        let mut others = cluster.client(1).await;
        for queue in QUEUES {
            others.consume(queue, 50).await;
        }
        let (mut got, mut marked) = (BTreeSet::new(), BTreeSet::new());
        while got.len() < number {
            let deliveries = others.receive(1).await;
            others.accept(&deliveries);
            marked.extend(bodies(&deliveries).into_iter().filter(|_| deliveries[0].redelivered));
            got.extend(bodies(&deliveries));
        }
        assert!(bodies(&held).iter().all(|body| marked.contains(body)), "{marked:?}");
        drop((before, late));
        cluster.stop(3).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_two_nodes_one_goes_on_alone_once_the_other_has_left() {
    in_time(async {
        let mut cluster = Cluster::unformed(2, SEGMENT_BYTES, Archives::default()).await;
        cluster.node(0).form(Formation { default_mirrors: 1, ..cluster.formation() }).await.unwrap();
        cluster.all_serve().await;
        let view = cluster.healthy_view().await;
        assert_eq!(view.default_mirrors, 1);
        let goes = view.nodes.iter().find(|node| Some(node.id) != view.catalogue_leader).unwrap().ordinal;
        let stays = 1 - goes as usize;
        cluster.node(stays).drain(goes, true).await.unwrap();
        cluster.emptied(goes).await;
        cluster.decided_removal(stays, goes).await.unwrap();
        // As the operator does: it is stopped as soon as it is not listed.
        cluster.until_view(stays, |view| view.nodes.len() <= 1).await;
        cluster.stop(goes as usize).await;
        cluster.client(stays).await.declare("q").await;
    })
    .await;
}

/// The operator counts on it: it does not replace the pod of a broker that cannot start, and is to go.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_is_away_is_emptied_from_the_other_mirrors_and_can_go() {
    in_time(async {
        let mut cluster = Cluster::with_segments(5, 1 << 20).await;
        let mut publisher = filled(&cluster, 40).await;
        cluster.stop(4).await;
        publisher.publish("a", "what it lacks").await;
        publisher.all_confirmed().await;
        cluster.node(0).drain(4, true).await.unwrap();
        cluster.remove(4).await;
        cluster.all_healthy().await;
        assert_eq!(cluster.client(1).await.take_all(&QUEUES, 41).await.len(), 41);
    })
    .await;
}

/// Whoever hears that it holds nothing deletes its volume.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_is_away_with_the_only_mirror_of_a_shard_does_not_count_as_emptied() {
    in_time(async {
        let mut cluster = Cluster::unformed(3, SEGMENT_BYTES, Archives::default()).await;
        cluster.node(0).form(Formation { default_mirrors: 1, ..cluster.formation() }).await.unwrap();
        cluster.all_serve().await;
        cluster.client(0).await.declare("q").await;
        cluster.all_healthy().await;
        cluster.stop(2).await;
        // It waits until the catalogue has a leader, and until this node's copy has the change.
        cluster.node(0).drain(2, true).await.unwrap();
        let away = cluster.seen(2).await.unwrap();
        assert!(away.draining);
        assert_ne!(away.replicas, 0);
    })
    .await;
}

/// Three nodes become one, the last one first, while the second is dead.
async fn shrinks_past_a_dead_node(was_filled: bool) {
    let mut cluster = Cluster::unformed(3, SEGMENT_BYTES, Archives::default()).await;
    cluster.node(0).form(Formation { default_mirrors: 1, ..cluster.formation() }).await.unwrap();
    cluster.all_serve().await;
    cluster.all_healthy().await;
    for ordinal in [2, 1] {
        cluster.node(0).drain(ordinal, true).await.unwrap();
    }
    cluster.emptied(1).await;
    if !was_filled {
        cluster.lose_data(1).await;
        // It is taken in, and listens where none of the others looks for it.
        let elsewhere = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
        cluster.nodes[1] = Some(Node::start(cluster.settings(1), elsewhere).await.unwrap());
        until("it is taken in", || cluster.node(1).membership().is_some()).await;
    }
    cluster.stop(1).await;
    for ordinal in [2, 1] {
        cluster.remove(ordinal).await;
    }
    cluster.stop(2).await;
    cluster.client(0).await.declare("q").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_leaves_though_another_that_is_to_go_is_dead_and_was_never_filled() {
    in_time(shrinks_past_a_dead_node(false)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_leaves_no_catalogue_behind_that_needs_the_vote_of_a_dead_one() {
    in_time(shrinks_past_a_dead_node(true)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_starts_looks_for_those_that_came_in_since_its_last_snapshot() {
    in_time(async {
        let mut cluster = Cluster::unformed(2, 1 << 20, Archives::default()).await;
        let mut formation = Formation { default_mirrors: 1, ..cluster.formation() };
        formation.nodes.truncate(1);
        cluster.stop(1).await;
        cluster.node(0).form(formation).await.unwrap();
        cluster.all_serve().await;
        let mut client = cluster.client(0).await;
        client.declare("q").await;
        for _ in 0..40 {
            client.publish("q", &"x".repeat(200_000)).await;
            client.all_confirmed().await;
        }
        drop(client);
        until("the catalogue lets go of its old segment", || cluster.snapshots(0).contains("0.snapshot")).await;
        // A start shortens the log at once, so that there is no reason for another snapshot.
        cluster.stop(0).await;
        for ordinal in 0..2 {
            cluster.start(ordinal).await;
            cluster.all_serve().await;
        }
        cluster.all_healthy().await;
        cluster.stop(1).await;
        // It has an entry more than the other one, which cannot lead then.
        let _ = tokio::time::timeout(Duration::from_millis(100), cluster.node(0).set_zone(0, "a".into())).await;
        cluster.stop(0).await;
        for ordinal in 0..2 {
            cluster.start(ordinal).await;
        }
        cluster.all_serve().await;
    })
    .await;
}

/// Where no broker serves, the operator also starts one whose volume is to go: it may still vote.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_shard_goes_back_to_a_node_that_left_since_the_last_snapshot_when_all_start_again() {
    in_time(async {
        let mut cluster = Cluster::unformed(3, 1 << 20, Archives::default()).await;
        cluster.node(0).form(Formation { default_mirrors: 1, ..cluster.formation() }).await.unwrap();
        cluster.all_serve().await;
        cluster.all_healthy().await;
        // Every node has a snapshot of the catalogue by that, and no shard has much to move.
        for _ in 0..40 {
            cluster.node(0).set_zone(0, "x".repeat(200_000)).await.unwrap();
        }
        cluster.node(0).set_zone(0, "a".into()).await.unwrap();
        for ordinal in 0..3 {
            let first = cluster.directory.path().join(format!("{ordinal}/journal/00000000000000000001.journal"));
            until("the catalogue lets go of its old segment", || !first.exists()).await;
        }
        let mut client = cluster.client(0).await;
        for queue in QUEUES {
            client.declare(queue).await;
            client.publish(queue, queue).await;
        }
        client.all_confirmed().await;
        drop(client);

        let (_, left) = cluster.node(2).membership().unwrap();
        cluster.node(0).drain(2, true).await.unwrap();
        cluster.emptied(2).await;
        cluster.remove(2).await;
        for ordinal in [2, 1, 0] {
            cluster.stop(ordinal).await;
        }
        // Nobody leads the catalogue before the second one is there.
        for ordinal in [0, 2] {
            cluster.start(ordinal).await;
        }
        let needs_it = |shard: &ShardView| shard.leader.is_some() && shard.voters.contains(&left);
        let goes_back = cluster.until_view(0, |view| view.shards.iter().any(needs_it));
        let went_back = tokio::time::timeout(Duration::from_secs(3), goes_back).await.is_ok();
        assert!(!went_back, "a shard needs the vote of a node that is none any more");
        cluster.stop(2).await;
        cluster.start(1).await;
        cluster.all_serve().await;
        assert_eq!(cluster.client(1).await.take_all(&QUEUES, QUEUES.len()).await.len(), QUEUES.len());
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_is_not_emptied_where_mirrors_would_not_fit() {
    in_time(async {
        let cluster = Cluster::of(3).await;
        let refused = cluster.node(1).drain(2, true).await.unwrap_err();
        let PlacementRefusal::Refused(reason) = refused else { panic!("{refused}") };
        assert!(reason.contains("it holds queues with 3 mirrors"), "{reason}");
        assert!(!cluster.seen(2).await.unwrap().draining);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn publishers_do_not_wait_for_a_broker_that_is_gone() {
    in_time(async {
        let mut cluster = Cluster::of(4).await;
        cluster.node(0).drain(3, true).await.unwrap();
        cluster.emptied(3).await;
        cluster.decided_removal(0, 3).await.unwrap();
        cluster.until_view(0, |view| listed(view, 3).is_none()).await;
        // It still runs, takes too much memory, and says so.
        cluster.memory.store(65 << 20, Ordering::Relaxed);
        until("publishers wait", || cluster.node(3).statistics().publishers_blocked).await;
        until("the others have heard of it", || cluster.node(0).statistics().publishers_blocked).await;
        cluster.stop(3).await;
        cluster.memory.store(0, Ordering::Relaxed);
        until("publishers go on", || !cluster.node(0).statistics().publishers_blocked).await;
    })
    .await;
}
