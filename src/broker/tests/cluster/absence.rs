//! What is away, gone, or only not known: nodes take none for another.

use std::time::Duration;

use ferrymq_core::{Broker as _, Published, QueueDeclaration, QueueName, Session as _, VirtualHostName, events};
use tokio::time::timeout;

use crate::{Cluster, in_time, login, message, queue, until};

impl Cluster {
    /// The shards with two mirrors that a node is to hold, and the ordinal of the other one.
    async fn pairs_of(&self, ordinal: usize) -> Vec<(u32, u32)> {
        let id = self.node(ordinal).membership().unwrap().1;
        let view = self.node(0).cluster().await.unwrap();
        let pairs = view.shards.iter().filter(|shard| shard.placed_on.len() == 2 && shard.placed_on.contains(&id));
        let pairs = pairs.map(|shard| {
            let other = view.nodes.iter().find(|node| node.id != id && shard.placed_on.contains(&node.id));
            (shard.id, other.unwrap().ordinal)
        });
        pairs.collect()
    }

    /// Waits until the mirror on a node says that its shard may have a majority, by the members that it knows.
    async fn is_not_lost_to(&self, shard: u32, ordinal: u32) {
        let wanted = format!("is not lost: broker {ordinal} has a mirror");
        let said = async {
            while !self
                .node(0)
                .give_up_shard(shard, true, None)
                .await
                .is_err_and(|why| why.to_string().contains(&wanted))
            {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        timeout(Duration::from_secs(15), said).await.expect("the mirror knows of a majority");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_does_not_know_yet_what_there_is_says_of_no_message_that_nobody_wants_it() {
    in_time(async {
        let mut cluster = Cluster::with_segments(3, 1 << 20).await;
        let mut publisher = cluster.client(0).await;
        publisher.declare("old").await;
        // What the last node knows when it starts alone: its snapshot of the catalogue, made once its journal has gone on.
        let snapshot = cluster.directory.path().join("2/snapshots/0.snapshot");
        while !snapshot.exists() {
            for _ in 0..10 {
                publisher.publish("old", &"x".repeat(20_000)).await;
            }
            publisher.all_confirmed().await;
        }
        publisher.declare("new").await;
        drop(publisher);
        for ordinal in 0..3 {
            cluster.stop(ordinal).await;
        }
        cluster.start(2).await;
        let node = cluster.node(2);
        // To let nobody in yet is right as well.
        let Ok(identity) = node.authenticate(login("guest", "guest", [127, 0, 0, 1].into())).await else { return };
        let (sender, _events) = events();
        let Ok(session) = node.open(&identity, VirtualHostName::root(), sender).await else { return };
        let published = session.publish(message("new", "m"), None, None).await;
        assert!(!matches!(published, Ok(Published::Unroutable(_))), "it would be confirmed, and thrown away");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_bound_at_one_node_is_routed_at_once_at_another() {
    in_time(async {
        let cluster = Cluster::of(3).await;
        let clients = [cluster.client(0).await, cluster.client(1).await, cluster.client(2).await];
        for round in 0..60 {
            let name = format!("q{round}");
            clients[round % 3].declare(&name).await;
            for client in &clients {
                let published = client.session.publish(message(&name, "m"), None, None).await.unwrap();
                assert!(matches!(published, Published::Routed), "{name}");
            }
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_a_majority_is_not_ready_and_says_of_no_other_that_it_is_gone() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        cluster.stop(1).await;
        cluster.stop(2).await;
        until("no client is sent to it", || !cluster.node(0).is_ready()).await;
        let removed = timeout(Duration::from_millis(100), cluster.node(0).remove_node(7)).await;
        assert!(!matches!(removed, Ok(Ok(()))), "it may not have heard of that one yet");
        cluster.start(1).await;
        until("clients are sent to it again", || cluster.node(0).is_ready()).await;
    })
    .await;
}

/// The first queue of one mirror makes twelve shards for such, some for the node that is away. They are empty.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shards_that_were_made_while_a_node_was_away_begin_though_it_comes_back_without_its_data() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        cluster.lose_data(2).await;
        let client = cluster.client(0).await;
        client.session.declare_queue(QueueDeclaration { mirrors: Some(1), ..queue("one") }).await.unwrap();
        cluster.start(2).await;
        until("the node is taken in", || cluster.node(2).membership().is_some()).await;
        timeout(Duration::from_secs(30), cluster.all_healthy()).await.expect("every shard has a leader");
    })
    .await;
}

/// One that is asked to lead, and asks a node that is gone for its vote, leaves the shard without a leader for good.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_mirrors_know_each_other_though_one_began_with_a_node_that_never_came_back() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        cluster.lose_data(2).await;
        let client = cluster.client(0).await;
        // The first shard for two is on the first nodes.
        client.session.declare_queue(QueueDeclaration { mirrors: Some(2), ..queue("two") }).await.unwrap();
        // The others have begun all that they can.
        while cluster.node(0).cluster().await.unwrap().shards.iter().filter(|it| it.leader.is_none()).count() > 8 {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        cluster.start(2).await;
        cluster.all_serve().await;
        let pairs = cluster.pairs_of(2).await;
        assert_eq!(pairs.len(), 8);
        for (shard, other) in pairs {
            cluster.is_not_lost_to(shard, other).await;
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shards_that_were_made_while_a_node_was_away_begin_though_they_were_placed_elsewhere_meanwhile() {
    in_time(async {
        let mut cluster = Cluster::of(4).await;
        cluster.stop(3).await;
        let client = cluster.client(0).await;
        client.session.declare_queue(QueueDeclaration { mirrors: Some(1), ..queue("one") }).await.unwrap();
        cluster.node(0).drain(3, true).await.unwrap();
        // With all of its data.
        cluster.start(3).await;
        timeout(Duration::from_secs(30), cluster.all_healthy()).await.expect("every shard has a leader");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn queues_whose_only_volume_is_gone_are_there_again_and_empty() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        let mut client = cluster.client(0).await;
        let names: Vec<String> = (0..12).map(|number| format!("one{number}")).collect();
        for name in &names {
            client.session.declare_queue(QueueDeclaration { mirrors: Some(1), ..queue(name) }).await.unwrap();
            client.publish(name, "m").await;
        }
        client.all_confirmed().await;
        cluster.all_healthy().await;
        cluster.lose_data(1).await;
        cluster.start(1).await;
        until("the node is taken in", || cluster.node(1).membership().is_some()).await;
        cluster.all_serve().await;
        cluster.all_healthy().await;
        let mut left = 0;
        for name in &names {
            let name = QueueName::new(name.clone()).unwrap();
            left += client.session.check_queue(&name).await.unwrap().messages;
        }
        assert_eq!(left, 8, "four of the twelve shards were on that node");
        for name in &names {
            client.publish(name, "m").await;
        }
        client.all_confirmed().await;
    })
    .await;
}

/// One of two mirrors is no majority, whatever it has.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shard_of_which_too_little_is_left_goes_on_with_that_once_a_person_gives_it_up_and_not_before() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        let mut client = cluster.client(0).await;
        let names: Vec<String> = (0..12).map(|number| format!("two{number}")).collect();
        for name in &names {
            client.session.declare_queue(QueueDeclaration { mirrors: Some(2), ..queue(name) }).await.unwrap();
            client.publish(name, "m").await;
        }
        client.all_confirmed().await;
        cluster.all_healthy().await;
        let gone = cluster.node(1).membership().unwrap().1;
        let shards = cluster.node(0).cluster().await.unwrap().shards.into_iter();
        let lost: Vec<u32> = shards
            .filter(|shard| shard.id > 0 && shard.placed_on.len() == 2 && shard.placed_on.contains(&gone))
            .map(|shard| shard.id)
            .collect();
        assert_eq!(lost.len(), 8);

        cluster.stop(1).await;
        let refused = cluster.node(0).give_up_shard(lost[0], false, None).await.unwrap_err();
        assert!(refused.to_string().contains("is not lost: broker 0 has a mirror of it"), "{refused}");
        cluster.remove_data(1);
        cluster.start(1).await;
        until("the node is taken in", || cluster.node(1).membership().is_some()).await;
        for shard in lost {
            for dry_run in [true, false] {
                // Until all know who came in the place of whom, it may come back.
                let told = loop {
                    match cluster.node(0).give_up_shard(shard, dry_run, None).await {
                        Ok(loss) => break loss.message,
                        Err(_) => tokio::time::sleep(Duration::from_millis(20)).await,
                    }
                };
                assert!(told.contains("'two") && told.contains("go on with all that was confirmed"), "{told}");
            }
            assert!(cluster.node(0).give_up_shard(shard, false, None).await.is_err(), "there is none any more");
        }
        cluster.all_healthy().await;
        let mut left = 0;
        for name in &names {
            let name = QueueName::new(name.clone()).unwrap();
            left += client.session.check_queue(&name).await.unwrap().messages;
        }
        assert_eq!(left, 12, "one of two mirrors has all");
        for name in &names {
            client.publish(name, "m").await;
        }
        client.all_confirmed().await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_left_of_a_shard_goes_on_though_the_other_mirror_is_lost_again_before_it_was_filled() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        let mut client = cluster.client(0).await;
        // The first shard for two is on the first nodes.
        client.session.declare_queue(QueueDeclaration { mirrors: Some(2), ..queue("two") }).await.unwrap();
        // None is without a queue: it would be replaced by itself, and take the next number.
        for number in 1..12 {
            let two = QueueDeclaration { mirrors: Some(2), ..queue(&format!("two{number}")) };
            client.session.declare_queue(two).await.unwrap();
        }
        client.publish("two", "m").await;
        client.all_confirmed().await;
        let (first, other) = cluster.pairs_of(1).await[0];
        let next = cluster.node(0).cluster().await.unwrap().shards.last().unwrap().id + 1;
        cluster.is_not_lost_to(first, other).await;
        for shard in [first, next] {
            cluster.lose_data(1).await;
            cluster.is_not_lost_to(shard, other).await;
            cluster.start(1).await;
            while cluster.node(0).give_up_shard(shard, false, None).await.is_err() {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }
        cluster.is_not_lost_to(next + 1, other).await;
        assert_eq!(client.session.check_queue(&queue("two").name).await.unwrap().messages, 1);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_that_never_got_anything_makes_a_majority_though_its_shard_was_placed_elsewhere() {
    in_time(async {
        let mut cluster = Cluster::of(5).await;
        cluster.stop(3).await;
        let mut client = cluster.client(0).await;
        // The first shard for four is on the first nodes.
        client.session.declare_queue(QueueDeclaration { mirrors: Some(4), ..queue("four") }).await.unwrap();
        client.publish("four", "before").await;
        client.all_confirmed().await;
        cluster.stop(2).await;
        cluster.node(0).drain(3, true).await.unwrap();
        cluster.start(3).await;
        client.publish("four", "after").await;
        timeout(Duration::from_secs(30), client.all_confirmed()).await.expect("the shard has a majority");
    })
    .await;
}

/// Its vote is needed: members are changed only by a leader.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_left_of_a_shard_goes_on_though_the_other_mirror_was_placed_elsewhere_before_it_was_filled() {
    in_time(async {
        let mut cluster = Cluster::of(5).await;
        let mut client = cluster.client(2).await;
        // The first shard for two is on the first nodes. None is without a queue: it would take the next number.
        for number in 0..12 {
            let two = QueueDeclaration { mirrors: Some(2), ..queue(&format!("two{number}")) };
            client.session.declare_queue(two).await.unwrap();
        }
        client.publish("two0", "m").await;
        client.all_confirmed().await;
        cluster.all_healthy().await;
        let (first, maker) = cluster.pairs_of(1).await[0];
        let next = cluster.node(0).cluster().await.unwrap().shards.last().unwrap().id + 1;
        cluster.lose_data(1).await;
        cluster.start(1).await;
        while cluster.node(0).give_up_shard(first, false, None).await.is_err() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        cluster.stop(1).await;
        cluster.is_not_lost_to(next, maker).await;
        cluster.node(0).drain(1, true).await.unwrap();

        // A node that catches up may open what it was to have on the way. This one has caught up before it is asked.
        cluster.stop(0).await;
        cluster.start(1).await;
        while !cluster.node(1).cluster().await.is_ok_and(|view| view.nodes.iter().any(|node| node.draining)) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        cluster.stop(1).await;
        cluster.start(1).await;
        cluster.start(0).await;

        let counted = async {
            loop {
                match client.session.check_queue(&queue("two0").name).await {
                    Ok(state) => break state.messages,
                    Err(_) => tokio::time::sleep(Duration::from_millis(20)).await,
                }
            }
        };
        assert_eq!(timeout(Duration::from_secs(30), counted).await.expect("the shard has a leader"), 1);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_serves_though_others_are_away_that_some_queues_need_and_says_which() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        let client = cluster.client(0).await;
        for number in 0..12 {
            let two = QueueDeclaration { mirrors: Some(2), ..queue(&format!("two{number}")) };
            client.session.declare_queue(two).await.unwrap();
        }
        drop(client);
        cluster.stop(1).await;
        cluster.stop(0).await;
        cluster.start(0).await;
        cluster.all_serve().await;
        let (_, told) = cluster.node(0).phase();
        assert!(told.contains(" queues, of which 'two"), "{told}");
    })
    .await;
}

/// New queues go to the shards with the fewest, and brokers are restarted only while all shards are well.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shards_without_queues_that_have_lost_their_majority_are_replaced_without_a_person() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        let client = cluster.client(0).await;
        // The first shard for two is on the first nodes; most of the eleven others are on the last one.
        client.session.declare_queue(QueueDeclaration { mirrors: Some(2), ..queue("two") }).await.unwrap();
        cluster.all_healthy().await;
        for (shard, other) in cluster.pairs_of(2).await {
            cluster.is_not_lost_to(shard, other).await;
        }
        cluster.lose_data(2).await;
        cluster.start(2).await;
        cluster.all_serve().await;
        timeout(Duration::from_secs(40), cluster.all_healthy()).await.expect("every shard has all of its mirrors");
    })
    .await;
}

/// What the others have sent to a shard is counted by its number: it must not begin again under that.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_queue_is_published_to_again_whose_only_volume_was_lost_right_after_its_shard_had_begun() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        let mut client = cluster.client(1).await;
        // The first shard for one is on the first node.
        client.session.declare_queue(QueueDeclaration { mirrors: Some(1), ..queue("one") }).await.unwrap();
        cluster.lose_data(0).await;
        cluster.start(0).await;
        while !cluster.node(1).cluster().await.unwrap().shards.iter().all(ferrymq_broker::ShardView::is_healthy) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        while client.session.check_queue(&queue("one").name).await.is_err() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        client.publish("one", "m").await;
        timeout(Duration::from_secs(20), client.all_confirmed()).await.expect("the shard takes it");
    })
    .await;
}
