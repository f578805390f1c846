//! Rules of queues: time to live, lengths, order, delivery limits, single active consumers and expiry.

use std::time::{Duration, Instant};

use ferrymq_broker::{ApplyTo, Formation, Policy, PolicyKind, RestoreTarget};
use ferrymq_core::{
    Annotations, Confirmation, Delivery, Event, Message, Order, Overflow, QueueAttributes, QueueDeclaration, QueueType,
    Refusal, RoutingKey, Session as _, Settlement, Tag,
};
use tempfile::TempDir;

use crate::{
    Archives, Client, Cluster, SEGMENT_BYTES,
    backups::{archive_in, archiving, back_up, content, restored},
    bodies, in_time, message, queue,
};

async fn declare(client: &Client, name: &str, set: impl FnOnce(&mut QueueAttributes)) {
    let mut declaration: QueueDeclaration = queue(name);
    set(&mut declaration.attributes);
    client.session.declare_queue(declaration).await.unwrap();
}

fn annotated(queue: &str, body: &str, set: impl FnOnce(&mut Annotations)) -> Message {
    let mut annotations = Annotations::default();
    set(&mut annotations);
    Message { annotations: annotations.boxed(), ..message(queue, body) }
}

/// Publishes all at once, and returns for each whether it was acked.
async fn publish(client: &mut Client, messages: impl IntoIterator<Item = Message>) -> Vec<bool> {
    let mut acked = Vec::new();
    for (sequence, message) in (1..).zip(messages) {
        client.session.publish(message, None, Some(Tag { channel: 1, sequence })).await.unwrap();
        acked.push(None);
    }
    while acked.contains(&None) {
        if let Event::Confirms { confirms, .. } = client.events.recv().await.unwrap() {
            for (sequence, outcome) in confirms {
                assert_eq!(acked[sequence as usize - 1].replace(outcome == Confirmation::Stored), None);
            }
        }
    }
    acked.into_iter().flatten().collect()
}

async fn get(client: &Client, name: &str) -> Option<Delivery> {
    client.session.get(&queue(name).name).await.unwrap().map(|gotten| gotten.delivery)
}

/// Gets all that is ready, and keeps holding it.
async fn get_all(client: &Client, name: &str) -> Vec<String> {
    let mut all = Vec::new();
    while let Some(delivery) = get(client, name).await {
        all.push(delivery);
    }
    bodies(&all)
}

/// Fails the next delivery, and returns its delivery count.
async fn fail(client: &Client, name: &str) -> Option<u32> {
    let delivery = get(client, name).await?;
    client.session.settle(&[delivery.id], Settlement::Fail);
    Some(delivery.message.annotations.map_or(0, |it| it.delivery_count))
}

/// Waits until the shards have so many messages, without using a queue.
async fn until_stored(cluster: &Cluster, messages: u64) {
    let stored = || {
        cluster
            .nodes
            .iter()
            .flatten()
            .map(|node| node.statistics().queues)
            .map(|it| it.ready + it.unacknowledged)
            .sum::<u64>()
    };
    crate::until("messages are removed", || stored() == messages).await;
}

/// Returns the ordinal of a shard's leader.
async fn leader_of(cluster: &Cluster, shard: u32) -> usize {
    let view = cluster.healthy_view().await;
    view.shards.iter().find(|it| it.id == shard).unwrap().leader.unwrap() as usize - 1
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_expire_by_their_own_time_to_live_and_by_that_of_their_queue_but_not_while_they_are_held() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let mut client = cluster.client(0).await;
        client.declare("plain").await;
        publish(&mut client, [annotated("plain", "short", |it| it.ttl = Some(50)), message("plain", "stays")]).await;
        until_stored(&cluster, 1).await;

        declare(&client, "zero", |it| it.message_ttl = Some(0)).await;
        let mut consumer = cluster.client(0).await;
        consumer.consume("zero", 1).await;
        publish(&mut client, ["held", "no room"].map(|body| message("zero", body))).await;
        let held = consumer.receive(1).await;
        assert_eq!(bodies(&held), ["held"]);
        until_stored(&cluster, 2).await;
        consumer.session.settle(&[held[0].id], Settlement::Requeue);
        until_stored(&cluster, 1).await;
        assert_eq!(get_all(&client, "plain").await, ["stays"]);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_queue_drops_its_head_or_nacks_just_what_it_refuses_also_beside_other_queues() {
    in_time(async {
        // With one mirror the leader stays: its successor would decide anew what is dropped.
        let cluster = Cluster::unformed(2, SEGMENT_BYTES, Archives::default()).await;
        cluster.node(0).form(Formation { default_mirrors: 1, ..cluster.formation() }).await.unwrap();
        cluster.all_serve().await;
        for ordinal in 0..2 {
            let mut client = cluster.client(ordinal).await;
            declare(&client, "drops", |it| it.max_length = Some(2)).await;
            declare(&client, "full", |it| {
                (it.max_length_bytes, it.overflow) = (Some(2), Some(Overflow::RejectPublish))
            })
            .await;
            let to_both = |body| annotated("drops", body, |it| it.cc = vec![RoutingKey::new("full").unwrap()]);
            assert_eq!(publish(&mut client, ["a", "long", "b", "c"].map(to_both)).await, [true, false, true, false]);
            assert_eq!(get_all(&client, "drops").await, ["b", "c"]);
            get(&client, "full").await.unwrap();
            assert_eq!(publish(&mut client, ["d", "e"].map(|body| message("full", body))).await, [true, false]);
            assert_eq!(get_all(&client, "full").await, ["b", "d"]);
            for name in ["drops", "full"] {
                client.session.delete_queue(&queue(name).name, false, false).await.unwrap();
            }
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_queue_whose_consumer_held_messages_at_the_backup_loses_none_in_the_restored_cluster() {
    in_time(async {
        let directory = TempDir::new().unwrap();
        let archive = archive_in(directory.path());
        let mut cluster = archiving(1, &archive).await;
        let (mut client, mut consumer) = (cluster.client(0).await, cluster.client(0).await);
        declare(&client, "short", |it| it.max_length = Some(2)).await;
        consumer.consume("short", 3).await;
        for body in ["a", "b", "c"] {
            publish(&mut client, [message("short", body)]).await;
            assert_eq!(bodies(&consumer.receive(1).await), [body]);
        }
        publish(&mut client, ["d", "e"].map(|body| message("short", body))).await;
        back_up(&cluster, "nightly").await;
        drop((client, consumer));
        cluster.stop(0).await;

        let cluster = restored(3, &archive, RestoreTarget::Backup("nightly".into())).await;
        cluster.all_healthy().await;
        let mut client = cluster.client(0).await;
        assert_eq!(publish(&mut client, [message("short", "f")]).await, [true]);
        assert_eq!(client.messages("short").await, Ok(6));
        assert_eq!(content(&cluster, "short", 6).await, ["a", "b", "c", "d", "e", "f"]);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn order_failures_and_timers_outlast_a_restart() {
    in_time(async {
        let mut cluster = Cluster::of(1).await;
        let mut client = cluster.client(0).await;
        declare(&client, "order", |it| (it.max_priority, it.order) = (Some(5), Some(Order::Lifo))).await;
        declare(&client, "limit", |it| it.delivery_limit = Some(2)).await;
        declare(&client, "ttl", |it| it.message_ttl = Some(700)).await;
        declare(&client, "delay", |it| it.delay = Some(1000)).await;
        let ranked = |(body, priority)| annotated("order", body, |it| it.priority = Some(priority));
        publish(&mut client, [("a", 9), ("b", 0), ("c", 5), ("d", 0)].map(ranked)).await;
        let published = Instant::now();
        publish(&mut client, ["limit", "ttl", "delay"].map(|name| message(name, "m"))).await;
        assert_eq!(fail(&client, "limit").await, Some(0));
        assert_eq!(client.messages("limit").await, Ok(1));
        drop(client);
        cluster.stop(0).await;
        cluster.start(0).await;
        cluster.all_serve().await;

        let mut client = cluster.client(0).await;
        client.consume("delay", 1).await;
        client.receive(1).await;
        assert!(published.elapsed() >= Duration::from_millis(999));
        assert_eq!(get_all(&client, "order").await, ["c", "a", "d", "b"]);
        for count in [Some(1), Some(2), None] {
            assert_eq!(fail(&client, "limit").await, count);
        }
        until_stored(&cluster, 5).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_idle_active_consumer_stays_active_under_a_new_leader_and_the_next_takes_over_when_it_leaves() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        let mut scout = cluster.client(0).await;
        declare(&scout, "q", |it| (it.queue_type, it.single_active_consumer) = (Some(QueueType::Quorum), Some(true)))
            .await;
        assert!(matches!(scout.session.get(&queue("q").name).await, Err(Refusal::Precondition { .. })));
        scout.publish("q", "first").await;
        scout.consume("q", 1).await;
        let id = scout.receive(1).await[0].id;
        assert_eq!(scout.session.consumer_timeout(id), Some(Duration::from_secs(30 * 60)));
        drop(scout);
        let leader = leader_of(&cluster, id.shard).await;

        let mut active = cluster.client((leader + 1) % 3).await;
        let mut next = cluster.client((leader + 2) % 3).await;
        let consumer = active.consume("q", 1).await;
        next.consume("q", 1).await;
        for body in ["first", "second", "third"] {
            let delivered = active.receive(1).await;
            assert_eq!(bodies(&delivered), [body]);
            active.accept(&delivered);
            if body == "first" {
                assert_eq!(active.messages("q").await, Ok(0));
                cluster.stop(leader).await;
                publish(&mut next, ["second", "third"].map(|body| message("q", body))).await;
            }
        }
        active.session.cancel(consumer).await;
        active.publish("q", "last").await;
        assert_eq!(bodies(&next.receive(1).await), ["last"]);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_queue_expires_with_its_messages_unless_it_has_a_consumer() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let mut client = cluster.client(0).await;
        declare(&client, "used", |it| it.expires = Some(700)).await;
        let consumer = client.consume("used", 1).await;
        declare(&client, "unused", |it| it.expires = Some(700)).await;
        publish(&mut client, ["used", "unused"].map(|name| message(name, "m"))).await;
        until_stored(&cluster, 1).await;
        assert!(matches!(client.messages("unused").await, Err(Refusal::NotFound { .. })));
        assert_eq!(client.messages("used").await, Ok(0));
        client.session.cancel(consumer).await;
        until_stored(&cluster, 0).await;
        client.declare("used").await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn exactly_the_acked_messages_are_stored_while_the_leader_of_a_full_queue_stops() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        let mut scout = cluster.client(0).await;
        declare(&scout, "q", |it| (it.max_length_bytes, it.overflow) = (Some(1000), Some(Overflow::RejectPublish)))
            .await;
        scout.publish("q", "first").await;
        let first = get(&scout, "q").await.unwrap();
        scout.session.settle(&[first.id], Settlement::Accept);
        assert_eq!(scout.messages("q").await, Ok(0));
        drop(scout);
        let leader = leader_of(&cluster, first.id.shard).await;

        let mut client = cluster.client((leader + 1) % 3).await;
        let (small, too_large): (Vec<String>, _) =
            ((0..30).map(|number| number.to_string()).collect(), "x".repeat(1001));
        let publishing = async {
            for body in &small {
                let three = [&too_large, body, &too_large].map(|body| message("q", body));
                assert_eq!(publish(&mut client, three).await, [false, true, false]);
            }
        };
        tokio::join!(publishing, cluster.stop(leader));
        assert_eq!(get_all(&client, "q").await, small);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_policy_acts_on_a_queue_that_nobody_uses_and_ends_before_the_next_publish() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let mut client = cluster.client(0).await;
        client.declare("q").await;
        publish(&mut client, ["a", "b", "c"].map(|body| message("q", body))).await;
        for length in [2, 1] {
            let policy = Policy {
                virtual_host: "/".into(),
                kind: PolicyKind::Regular,
                name: "cap".into(),
                pattern: String::new(),
                apply_to: ApplyTo::Queues,
                priority: 0,
                attributes: QueueAttributes { max_length: Some(length), ..QueueAttributes::default() },
                alternate_exchange: None,
            };
            cluster.node(0).put_policy(policy).await.unwrap();
            until_stored(&cluster, length).await;
        }
        publish(&mut client, [message("q", "d")]).await;
        cluster.node(0).remove_policy("/".into(), PolicyKind::Regular, "cap".into()).await.unwrap();
        publish(&mut client, [message("q", "e")]).await;
        assert_eq!(get_all(&client, "q").await, ["d", "e"]);
    })
    .await;
}

/// The feature is for the clock.
#[cfg(feature = "simulation")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_sets_back_the_time_of_a_shard_that_a_wrong_clock_has_put_ahead() {
    use ferrymq_replication::task::time_of_day;

    use crate::until;

    const MINUTE: u64 = 60_000;

    in_time(async {
        let is_ahead = |cluster: &Cluster| {
            cluster.node(0).replica_states().iter().any(|state| state.time > time_of_day() + MINUTE)
        };
        let mut cluster = Cluster::of(1).await;
        cluster.stop(0).await;
        cluster.start_ahead(0, 60 * MINUTE).await;
        cluster.all_serve().await;
        let mut client = cluster.client(0).await;
        declare(&client, "q", |it| it.max_length = Some(10)).await;
        assert_eq!(publish(&mut client, [message("q", "early")]).await, [true]);
        until("the shard's time is ahead", || is_ahead(&cluster)).await;
        drop(client);

        cluster.stop(0).await;
        cluster.start(0).await;
        cluster.all_serve().await;
        let mut client = cluster.client(0).await;
        // This also shows that the shard has applied the entries with the wrong stamps.
        assert_eq!(client.session.purge_queue(&queue("q").name).await, Ok(1));
        until("the shard's time is set back", || !is_ahead(&cluster)).await;
        assert_eq!(publish(&mut client, [annotated("q", "brief", |it| it.ttl = Some(1))]).await, [true]);
        until("the message expires", || cluster.node(0).statistics().deaths.expired == 1).await;
    })
    .await;
}
