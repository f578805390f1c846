//! Nodes that stop, lose their data, and come again.

use std::{
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use ferrymq_broker::{FormError, Node, Phase, Settings};
use ferrymq_core::{BindingDeclaration, ExchangeName, Message, QueueName, RoutingKey, Session as _};
use ferrymq_testkit::SimulatedDisk;
use tokio::net::TcpListener;

use crate::{Archives, Cluster, SEGMENT_BYTES, bodies, in_time, message, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_was_confirmed_survives_the_restart_of_every_node() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        let mut publisher = cluster.client(2).await;
        publisher.declare("q").await;
        for number in 0..100 {
            publisher.publish("q", &number.to_string()).await;
        }
        publisher.all_confirmed().await;
        drop(publisher);
        for ordinal in 0..3 {
            cluster.stop(ordinal).await;
        }
        for ordinal in 0..3 {
            cluster.start(ordinal).await;
        }
        cluster.all_serve().await;
        let mut consumer = cluster.client(0).await;
        consumer.consume("q", 0).await;
        let got = consumer.receive(100).await;
        assert_eq!(bodies(&got), (0..100).map(|number| number.to_string()).collect::<Vec<_>>());
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopped_node_is_missed_by_nobody_and_nothing_is_lost_or_twice() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        let mut publisher = cluster.client(0).await;
        let mut consumer = cluster.client(0).await;
        for name in ["a", "b", "c", "d", "e", "f"] {
            publisher.declare(name).await;
            consumer.consume(name, 100).await;
        }
        for round in 0..3 {
            for number in 0..60 {
                publisher.publish(["a", "b", "c", "d", "e", "f"][number % 6], &format!("{round}-{number}")).await;
                if number == 30 && round == 1 {
                    cluster.stop(1).await;
                }
            }
        }
        publisher.all_confirmed().await;
        let got = consumer.receive(180).await;
        consumer.accept(&got);
        let mut bodies = bodies(&got);
        bodies.sort();
        bodies.dedup();
        assert_eq!(bodies.len(), 180);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_lost_its_data_comes_back_as_a_new_one_and_the_others_may_then_stop() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        let mut publisher = cluster.client(0).await;
        publisher.declare("q").await;
        for number in 0..50 {
            publisher.publish("q", &number.to_string()).await;
        }
        publisher.all_confirmed().await;
        drop(publisher);
        cluster.lose_data(1).await;
        cluster.start(1).await;
        until("the node is taken in", || cluster.node(1).membership().is_some()).await;
        cluster.all_serve().await;
        cluster.all_healthy().await;
        assert_eq!(cluster.node(1).membership().unwrap().1, 4);
        for ordinal in [0, 2] {
            cluster.stop(ordinal).await;
            cluster.start(ordinal).await;
            cluster.all_serve().await;
            cluster.all_healthy().await;
        }
        let mut consumer = cluster.client(1).await;
        consumer.consume("q", 0).await;
        assert_eq!(consumer.receive(50).await.len(), 50);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_is_gone_again_before_it_was_filled_keeps_nobody_waiting() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        cluster.client(0).await.declare("a").await;
        cluster.lose_data(2).await;
        // It is taken in, and listens where none of the others looks for it.
        let elsewhere = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
        cluster.nodes[2] = Some(Node::start(cluster.settings(2), elsewhere).await.unwrap());
        until("it is taken in", || cluster.node(2).membership().is_some()).await;
        assert_eq!(cluster.node(2).phase().0, Phase::Joining);
        let (_, never_filled) = cluster.node(2).membership().unwrap();
        let is_placed_everywhere = async || {
            let view = cluster.node(0).cluster().await.unwrap();
            view.shards.iter().all(|shard| shard.placed_on.contains(&never_filled))
        };
        while !is_placed_everywhere().await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        cluster.lose_data(2).await;
        cluster.start(2).await;
        cluster.all_serve().await;
        cluster.all_healthy().await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_forms_without_a_minority_which_comes_in_later_with_its_data_or_without() {
    in_time(async {
        for loses_data in [false, true] {
            let mut cluster = Cluster::unformed(3, SEGMENT_BYTES, Archives::default()).await;
            let formation = cluster.formation();
            cluster.stop(1).await;
            cluster.stop(2).await;
            let refused = cluster.node(0).form(formation.clone()).await;
            assert!(matches!(refused, Err(FormError::Member { ordinal: 1, .. })), "{refused:?}");
            cluster.start(1).await;
            cluster.node(0).form(formation.clone()).await.unwrap();
            cluster.all_serve().await;
            if loses_data {
                cluster.remove_data(2);
            }
            cluster.start(2).await;
            until("the node is taken in", || cluster.node(2).membership().is_some()).await;
            cluster.all_serve().await;
            cluster.all_healthy().await;
            assert_eq!(cluster.node(2).membership().unwrap().1, if loses_data { 4 } else { 3 });
            cluster.node(1).form(formation).await.unwrap();
        }
    })
    .await;
}

/// As where the operator is killed while it waits for the answer.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_is_formed_though_whoever_asked_first_went_away_in_the_middle() {
    in_time(async {
        let cluster = Cluster::unformed(1, SEGMENT_BYTES, Archives::default()).await;
        let node = cluster.node(0);
        let mut forming = Box::pin(node.form(cluster.formation()));
        // Until it has its place, right after which it opens its catalogue.
        while futures::poll!(&mut forming).is_pending() && node.membership().is_none() {
            tokio::task::yield_now().await;
        }
        drop(forming);
        node.form(cluster.formation()).await.unwrap();
        cluster.all_serve().await;
    })
    .await;
}

/// The catalogue has seven voters at most; every broker answers clients from its own copy of it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_eight_brokers_the_last_one_serves_and_knows_what_is_declared_at_another() {
    in_time(async {
        let cluster = Cluster::unformed(8, SEGMENT_BYTES, Archives::default()).await;
        let mut formation = cluster.formation();
        formation.nodes.truncate(7);
        cluster.node(0).form(formation).await.unwrap();
        cluster.all_serve().await;
        let (near, far) = (cluster.client(0).await, cluster.client(7).await);
        near.declare("q").await;
        far.session.check_queue(&QueueName::new("q").unwrap()).await.unwrap();
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_that_is_formed_of_eight_brokers_keeps_a_catalogue_on_each() {
    in_time(async {
        let cluster = Cluster::of(8).await;
        cluster.all_healthy().await;
        let catalogue =
            |view: ferrymq_broker::ClusterView| view.shards.into_iter().find(|shard| shard.id == 0).unwrap();
        assert_eq!(catalogue(cluster.node(0).cluster().await.unwrap()).voters.len(), 7);
        let (near, far) = (cluster.client(0).await, cluster.client(7).await);
        near.declare("q").await;
        far.session.check_queue(&QueueName::new("q").unwrap()).await.unwrap();
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_comes_back_in_another_zone_is_known_to_be_there() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        let is_in = async |cluster: &Cluster, zone: &str| {
            let view = cluster.node(0).cluster().await.unwrap();
            view.nodes.iter().any(|node| node.ordinal == 1 && node.zone.as_deref() == Some(zone))
        };
        cluster.stop(1).await;
        cluster.start_as(Settings { zone: Some("b".into()), ..cluster.settings(1) }).await;
        while !is_in(&cluster, "b").await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        // Whoever runs the cluster may know better, and a node that knows nothing leaves it at that.
        cluster.node(2).set_zone(1, "c".into()).await.unwrap();
        while !is_in(&cluster, "c").await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        cluster.stop(1).await;
        cluster.start(1).await;
        cluster.all_serve().await;
        assert!(is_in(&cluster, "c").await);
        assert!(cluster.node(0).set_zone(7, "c".into()).await.is_err());
    })
    .await;
}

/// Segments are small here. With those that brokers have, it takes many clients that publish to one queue.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_gathered_while_there_was_no_majority_is_taken_when_there_is_one() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        let mut publisher = cluster.client(0).await;
        publisher.declare("q").await;
        cluster.all_healthy().await;
        cluster.stop(1).await;
        cluster.stop(2).await;
        for _ in 0..40 {
            publisher.publish("q", &"x".repeat(50_000)).await;
        }
        // Publishers wait from half a segment on: with this one there is more than a whole one.
        publisher.publish("q", &"x".repeat(3 << 20)).await;
        cluster.start(1).await;
        cluster.start(2).await;
        publisher.all_confirmed().await;
        let failed = cluster.nodes.iter().flatten().filter_map(|node| node.failure().borrow().clone());
        assert_eq!(failed.collect::<Vec<_>>(), Vec::<String>::new());
    })
    .await;
}

/// Each queue gets a copy, and of more queues than there are shards two are in one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_message_for_many_queues_is_not_copied_for_all_at_once() {
    in_time(async {
        let mut cluster = Cluster::with_segments(3, 32 << 20).await;
        let client = cluster.client(0).await;
        let fanout = || ExchangeName::new("amq.fanout").unwrap();
        for number in 0..13 {
            let name = format!("q{number}");
            client.declare(&name).await;
            let (queue, routing_key) = (QueueName::new(name).unwrap(), RoutingKey::new("").unwrap());
            client
                .session
                .bind(BindingDeclaration { source: fanout(), queue, routing_key, arguments: <_>::default() })
                .await
                .unwrap();
        }
        // Nothing takes effect without a majority.
        cluster.stop(1).await;
        cluster.stop(2).await;
        let message = Message { exchange: fanout(), ..message("", &"x".repeat(16 << 20)) };
        let published = pin!(client.session.publish(message, None, None));
        assert!(futures::poll!(published).is_pending());
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_does_not_look_after_all_that_there_is_at_each_queue_that_a_client_declares() {
    in_time(async {
        let mut cluster = Cluster::of(1).await;
        cluster.stop(0).await;
        // Each time that it does, it asks for this.
        let asked = Arc::new(AtomicU64::new(0));
        let looks = asked.clone();
        let memory_used = move || {
            looks.fetch_add(1, Ordering::Relaxed);
            0
        };
        cluster.start_as(Settings { memory_used: Arc::new(memory_used), ..cluster.settings(0) }).await;
        cluster.all_serve().await;
        let client = cluster.client(0).await;
        let (before, begun) = (asked.load(Ordering::Relaxed), Instant::now());
        for number in 0..200 {
            client.declare(&format!("q{number}")).await;
        }
        let asked = asked.load(Ordering::Relaxed) - before;
        assert!(asked < 100 + begun.elapsed().as_secs() * 20, "{asked} times in {:?}", begun.elapsed());
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_cannot_be_opened_keeps_no_other_closed_and_is_opened_once_it_can_be() {
    in_time(async {
        let cluster = Cluster::unformed(1, SEGMENT_BYTES, Archives::default()).await;
        // A link to itself: it is neither missing nor damaged, and cannot be read.
        let snapshot = cluster.directory.path().join("0/snapshots/1.snapshot");
        std::os::unix::fs::symlink(&snapshot, &snapshot).unwrap();
        cluster.node(0).form(cluster.formation()).await.unwrap();
        let led = || cluster.node(0).statistics().shards.led;
        until("all shards but the first are led", || led() == 11).await;
        std::fs::remove_file(&snapshot).unwrap();
        until("that one is, too", || led() == 12).await;
    })
    .await;
}

/// Publishers ask that at each message.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_a_node_is_can_be_asked_while_its_place_in_a_cluster_is_written() {
    in_time(async {
        let disk = SimulatedDisk::new(1);
        let mut cluster = Cluster::unformed(1, SEGMENT_BYTES, Archives::default()).await;
        cluster.stop(0).await;
        let settings = Settings { disk: Arc::new(disk.clone()), directory: "/data".into(), ..cluster.settings(0) };
        cluster.start_as(settings).await;
        let (node, formation, held) = (cluster.node(0).clone(), cluster.formation(), disk.clone());
        disk.hold_syncs();
        let asked = tokio::task::spawn_blocking(move || {
            held.wait_for_held_sync();
            node.membership()
        });
        let answered = tokio::spawn(async move {
            let answered = tokio::time::timeout(Duration::from_secs(30), asked).await;
            disk.release_syncs();
            answered
        });
        let formed = cluster.node(0).form(formation).await;
        let place = answered.await.unwrap().expect("nobody waits for the disk").unwrap();
        assert!(place.is_none(), "it is not on the disk yet");
        formed.unwrap();
    })
    .await;
}

/// As where volumes that were retained are bound to claims in another order.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_the_data_of_another_place_takes_no_part_and_says_whose_that_is() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        for ordinal in 0..3 {
            cluster.stop(ordinal).await;
        }
        for (ordinal, of) in [(0, 0), (1, 2), (2, 1)] {
            let directory = cluster.settings(of).directory;
            cluster.start_as(Settings { directory, ..cluster.settings(ordinal) }).await;
        }
        let (phase, message) = cluster.node(1).phase();
        assert!(phase == Phase::Starting && message.contains("that of broker 2"), "{message}");
        assert!(cluster.node(1).membership().is_some(), "nobody is to take its volume for an empty one");
        assert_eq!(cluster.node(1).was_formed(), None, "its catalogue is not open");
        for ordinal in 0..3 {
            let refused = cluster.node(ordinal).recover(true).await.unwrap_err().to_string();
            assert!(refused.contains("the volume of another broker"), "{refused}");
        }

        for ordinal in [1, 2] {
            cluster.stop(ordinal).await;
        }
        for ordinal in [1, 2] {
            cluster.start(ordinal).await;
        }
        cluster.all_serve().await;
    })
    .await;
}
