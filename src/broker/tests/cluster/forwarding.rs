//! Dead letters and delayed messages on their way between shards.

use std::ops::Range;

use ferrymq_broker::{PlacementRefusal, Policy, RestoreOrder, RestoreTarget, Statistics, TopicRefusal};
use ferrymq_core::{
    Annotations, BindingDeclaration, DeadLetterStrategy, DeathReason, ExchangeDeclaration, ExchangeKind,
    LogDeclaration, Overflow, QueueAttributes, QueueType, Transaction,
};
use ferrymq_testkit::SimulatedDisk;
use tokio::time::Instant;

use super::{
    backups::{archive_in, archiving, back_up, opener},
    logs::log,
    policies::cap,
    space::alone_on,
    topics::topic,
    *,
};

const HOUR: u64 = 3_600_000;

/// A queue whose dead letters go to another one.
fn dying_into(name: &str, target: &str) -> QueueDeclaration {
    let (dead_letter_exchange, dead_letter_routing_key) = (Some(String::new()), Some(target.to_owned()));
    let attributes = QueueAttributes { dead_letter_exchange, dead_letter_routing_key, ..Default::default() };
    QueueDeclaration { attributes, ..queue(name) }
}

fn numbers(range: Range<u64>) -> Vec<String> {
    range.map(|number| number.to_string()).collect()
}

fn total(cluster: &Cluster, figure: fn(Statistics) -> u64) -> u64 {
    cluster.nodes.iter().flatten().map(|node| figure(node.statistics())).sum()
}

async fn until_total(cluster: &Cluster, wanted: u64, figure: fn(Statistics) -> u64) {
    until(&format!("the figure is {wanted}"), || total(cluster, figure) == wanted).await;
}

async fn leader_of(cluster: &Cluster, name: &str) -> usize {
    let leads = |node: &Option<Node>| node.as_ref().is_some_and(|node| !node.objects(name, 1).queues.is_empty());
    let mut leader = None;
    until("the queue has a leader", || {
        leader = cluster.nodes.iter().position(leads);
        leader.is_some()
    })
    .await;
    leader.unwrap()
}

async fn reject(client: &Client, name: &str, messages: usize) {
    for _ in 0..messages {
        let got = client.session.get(&queue(name).name).await.unwrap().unwrap();
        client.session.settle(&[got.delivery.id], Settlement::Discard);
    }
}

fn fanout(name: &ExchangeName) -> ExchangeDeclaration {
    ExchangeDeclaration {
        name: name.clone(),
        kind: ExchangeKind::Fanout,
        durable: true,
        auto_delete: false,
        internal: false,
        alternate: None,
        delayed: false,
    }
}

/// Declares the delayed fanout exchange `later`, and binds these queues to it.
async fn declare_later(client: &Client, queues: &[&str]) {
    let source = ExchangeName::new("later").unwrap();
    let exchange = ExchangeDeclaration { delayed: true, ..fanout(&source) };
    client.session.declare_exchange(exchange).await.unwrap();
    for name in queues {
        let (queue, routing_key) = (queue(name).name, RoutingKey::new("k").unwrap());
        let binding = BindingDeclaration { source: source.clone(), queue, routing_key, arguments: <_>::default() };
        client.session.bind(binding).await.unwrap();
    }
}

async fn publish_later(client: &mut Client, body: &str, delay: u64, ttl: Option<u64>) {
    let annotations = Annotations { delay: Some(delay), ttl, ..Default::default() }.boxed();
    let message = Message { exchange: ExchangeName::new("later").unwrap(), annotations, ..message("k", body) };
    client.published += 1;
    client.session.publish(message, None, Some(Tag { channel: 1, sequence: client.published })).await.unwrap();
    client.all_confirmed().await;
}

/// Asserts that a queue gets these messages, and has no others when nothing is outbound any more.
async fn assert_gets(cluster: &Cluster, name: &str, expected: Vec<String>) {
    let mut client = cluster.client(cluster.nodes.iter().position(Option::is_some).unwrap()).await;
    client.consume(name, expected.len() as u16).await;
    assert_eq!(bodies(&client.receive(expected.len()).await), expected);
    until_total(cluster, 0, |it| it.queues.outbound).await;
    assert_eq!(client.messages(name).await.unwrap(), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_get_waits_for_the_dead_letter_of_what_its_session_has_just_rejected() {
    in_time(async {
        let cluster = Cluster::of(3).await;
        cluster.all_healthy().await;
        for node in 0..3 {
            let (mut client, work, dead) = (cluster.client(node).await, format!("work{node}"), format!("dead{node}"));
            for declaration in [dying_into(&work, &dead), queue(&dead)] {
                client.session.declare_queue(declaration).await.unwrap();
            }
            client.fill(&work, 0..1).await;
            reject(&client, &work, 1).await;
            let begun = Instant::now();
            let got = client.session.get(&queue(&dead).name).await.unwrap();
            // A busy disk can take longer than a get waits.
            assert!(got.is_some() || begun.elapsed() >= Duration::from_millis(500));
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rejections_are_dead_lettered_though_their_queue_goes_with_its_consumer_or_session_at_once() {
    in_time(async {
        let cluster = Cluster::of(3).await;
        cluster.all_healthy().await;
        for (round, exclusive) in [false, false, true, true, true].into_iter().enumerate() {
            let (mut client, work, dead) = (cluster.client(0).await, format!("work{round}"), format!("dead{round}"));
            let temporary = QueueDeclaration { auto_delete: !exclusive, exclusive, ..dying_into(&work, &dead) };
            for declaration in [temporary, queue(&dead)] {
                client.session.declare_queue(declaration).await.unwrap();
            }
            client.fill(&work, 0..20).await;
            if !exclusive {
                client = cluster.client((leader_of(&cluster, &work).await + 1) % 3).await;
            }
            client.consume(&work, 0).await;
            // These are more requests than an outbox sends at a time.
            for delivery in client.receive(20).await {
                client.session.settle(&[delivery.id], Settlement::Discard);
            }
            drop(client);
            assert_gets(&cluster, &dead, numbers(0..20)).await;
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dead_letter_arrives_before_its_session_removes_its_route_or_target() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let removals = ["unbind", "exchange", "source and exchange", "if-empty", "purge"];
        for (round, (removal, commits)) in removals.into_iter().flat_map(|it| [(it, false), (it, true)]).enumerate() {
            let (mut client, name) = (cluster.client(0).await, format!("dead{round}"));
            let (mut work, dead) = (dying_into(&format!("work{round}"), "k"), queue(&name).name);
            work.attributes.dead_letter_exchange = Some(name.clone());
            let (source, routing_key) = (ExchangeName::new(name.as_str()).unwrap(), RoutingKey::new("k").unwrap());
            let binding = BindingDeclaration { source, queue: dead.clone(), routing_key, arguments: <_>::default() };
            client.session.declare_exchange(fanout(&binding.source)).await.unwrap();
            client.declare(&name).await;
            client.session.bind(binding.clone()).await.unwrap();
            let work = client.session.declare_queue(work).await.unwrap().name;
            client.fill(work.as_str(), 0..1).await;

            let session = &client.session;
            let id = session.get(&work).await.unwrap().unwrap().delivery.id;
            if commits {
                let settlements = vec![(id, Settlement::Discard)];
                session.commit(Transaction { publishes: Vec::new(), settlements }).await.unwrap();
            } else {
                session.settle(&[id], Settlement::Discard);
            }
            if removal == "source and exchange" {
                session.delete_queue(&work, false, false).await.unwrap();
            }
            match removal {
                "unbind" => session.unbind(binding).await.unwrap(),
                "exchange" | "source and exchange" => session.delete_exchange(&binding.source, false).await.unwrap(),
                "if-empty" => assert!(session.delete_queue(&dead, false, true).await.is_err()),
                _ => {}
            }
            assert_eq!(session.purge_queue(&dead).await.unwrap(), 1, "{removal}, {commits}");
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dead_letters_that_nobody_takes_are_dropped_and_counted_unless_they_are_to_be_kept() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let mut client = cluster.client(0).await;
        let (mut short, mut kept, mut cycle) =
            (queue("short"), dying_into("kept", "none"), dying_into("cycle", "cycle"));
        (short.attributes.max_length, short.attributes.overflow) = (Some(1), Some(Overflow::RejectPublish));
        kept.attributes.dead_letter_strategy = Some(DeadLetterStrategy::AtLeastOnce);
        cycle.attributes.message_ttl = Some(0);
        for declaration in [short, kept, cycle, dying_into("lost", "none"), dying_into("work", "short")] {
            client.session.declare_queue(declaration).await.unwrap();
        }
        client.fill("cycle", 0..1).await;
        for name in ["kept", "lost", "work"] {
            client.fill(name, 0..3).await;
            reject(&client, name, 3).await;
        }
        until_total(&cluster, 1 + 3 + 2, |it| it.deaths.dropped).await;
        let Statistics { deaths, queues, .. } = cluster.node(0).statistics();
        assert_eq!((deaths.rejected, deaths.expired, queues.outbound, queues.ready), (9, 1, 3, 1));
        client.consume("short", 0).await;
        let deaths = client.receive(1).await.remove(0).message.annotations.unwrap().deaths;
        assert_eq!((deaths[0].queue.as_str(), deaths[0].reason), ("work", DeathReason::Rejected));
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn delayed_messages_outlive_a_restart_and_reach_queues_and_logs_when_due() {
    in_time(async {
        let mut cluster = Cluster::of(1).await;
        let mut client = cluster.client(0).await;
        client.declare("q").await;
        client.session.declare_queue(log("l", LogDeclaration::default())).await.unwrap();
        declare_later(&client, &["q", "l"]).await;
        publish_later(&mut client, "expires", 1, Some(0)).await;
        until_total(&cluster, 1, |it| it.deaths.expired).await;
        publish_later(&mut client, "far", HOUR, None).await;
        let begun = Instant::now();
        publish_later(&mut client, "near", 1000, None).await;
        drop(client);
        cluster.stop(0).await;
        cluster.start(0).await;
        cluster.all_serve().await;

        assert_gets(&cluster, "q", vec!["near".to_owned()]).await;
        assert!(begun.elapsed() >= Duration::from_millis(999));
        let mut reader = cluster.client(0).await;
        reader.read("l", 10, LogPosition::First).await;
        assert_eq!(bodies(&reader.receive(2).await), ["expires", "near"]);
        let queues = cluster.node(0).statistics().queues;
        assert_eq!((queues.queues, queues.delayed), (1, 1));
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dead_letters_arrive_once_and_in_order_though_the_leaders_of_source_and_target_are_lost() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        let cut = cluster.with_links().await;
        let mut work = dying_into("work", "dead");
        work.attributes.max_length = Some(0);
        for declaration in [work, queue("dead")] {
            cluster.client(0).await.session.declare_queue(declaration).await.unwrap();
        }
        let mut published = 0;
        for name in ["work", "dead"] {
            cluster.all_healthy().await;
            let lost = leader_of(&cluster, name).await;
            let mut client = cluster.client((lost + 1) % 3).await;
            // Each step of the way has messages in it when the links break.
            for round in 0..20 {
                client.fill("work", published..published + 10).await;
                published += 10;
                if round == 10 {
                    cut.send_replace(Some(cluster.ports[lost]));
                }
            }
            while client.messages("dead").await.unwrap() < published {
                tokio::task::yield_now().await;
            }
            // What the old leader has in its outboxes arrives now.
            cut.send_replace(None);
        }
        cluster.all_healthy().await;
        assert_gets(&cluster, "dead", numbers(0..published)).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_target_holds_up_no_other_and_gets_its_dead_letters_in_the_shard_that_replaces_it() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        let mut client = cluster.client(1).await;
        let mut work = dying_into("work", "k");
        work.attributes.dead_letter_exchange = Some("later".into());
        // The first shard of one mirror is on the first node.
        for declaration in [work, queue("near"), QueueDeclaration { mirrors: Some(1), ..queue("away") }] {
            client.session.declare_queue(declaration).await.unwrap();
        }
        declare_later(&client, &["near", "away"]).await;
        client.fill("work", 0..5).await;
        cluster.all_healthy().await;
        cluster.lose_data(0).await;
        client.consume("near", 0).await;
        for number in numbers(0..5) {
            reject(&client, "work", 1).await;
            assert_eq!(bodies(&client.receive(1).await), [number]);
        }
        until_total(&cluster, 5, |it| it.queues.outbound).await;
        cluster.start(0).await;
        cluster.all_serve().await;
        until_total(&cluster, 5, |it| it.queues.ready).await;
        assert_gets(&cluster, "away", numbers(0..5)).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shard_without_queues_is_not_removed_while_it_has_dead_letters() {
    in_time(async {
        let mut cluster = Cluster::unformed(3, SEGMENT_BYTES, Archives::default()).await;
        cluster.node(0).form(Formation { default_mirrors: 1, ..cluster.formation() }).await.unwrap();
        cluster.all_serve().await;
        let mut client = cluster.client(1).await;
        client.declare("away").await;
        client
            .session
            .declare_queue(QueueDeclaration { mirrors: Some(3), ..dying_into("work", "away") })
            .await
            .unwrap();
        client.fill("work", 0..2).await;
        cluster.all_healthy().await;
        assert_eq!(leader_of(&cluster, "away").await, 0);
        cluster.stop(0).await;
        reject(&client, "work", 2).await;
        until_total(&cluster, 2, |it| it.queues.outbound).await;
        client.session.delete_queue(&queue("work").name, false, false).await.unwrap();
        let refused = cluster.node(1).drain(2, true).await;
        assert!(
            matches!(&refused, Err(PlacementRefusal::Unavailable(why)) if why.contains("dead letters")),
            "{refused:?}"
        );
        cluster.start(0).await;
        cluster.all_serve().await;
        assert_gets(&cluster, "away", numbers(0..2)).await;
        // A shard may be between two leaders.
        while cluster.node(1).drain(2, true).await.is_err() {
            cluster.all_healthy().await;
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn on_a_full_disk_dead_letters_go_only_to_consumers_and_those_for_a_deleted_queue_are_dropped() {
    in_time(async {
        let disk = SimulatedDisk::new(1);
        let cluster = alone_on(&disk, SEGMENT_BYTES).await;
        let mut client = cluster.client(0).await;
        let mut work = dying_into("work", "k");
        work.attributes.dead_letter_exchange = Some("later".into());
        for declaration in [work, queue("read"), queue("unread")] {
            client.session.declare_queue(declaration).await.unwrap();
        }
        declare_later(&client, &["read", "unread"]).await;
        client.fill("work", 0..3).await;
        disk.set_capacity(Some(disk.used() + (1 << 20)));
        until("publishers wait", || cluster.node(0).statistics().publishers_blocked).await;
        reject(&client, "work", 3).await;
        until_total(&cluster, 6, |it| it.queues.outbound).await;
        client.consume("read", 0).await;
        assert_eq!(bodies(&client.receive(3).await), numbers(0..3));
        assert_eq!(client.session.delete_queue(&queue("unread").name, false, false).await.unwrap(), 0);
        until_total(&cluster, 3, |it| it.deaths.dropped).await;
        until_total(&cluster, 0, |it| it.queues.outbound).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn on_a_full_disk_a_kept_dead_letter_without_a_route_does_not_hold_up_those_behind_it() {
    in_time(async {
        let disk = SimulatedDisk::new(1);
        let cluster = alone_on(&disk, SEGMENT_BYTES).await;
        let mut client = cluster.client(0).await;
        let mut work = queue("work");
        work.attributes.dead_letter_exchange = Some(String::new());
        work.attributes.dead_letter_strategy = Some(DeadLetterStrategy::AtLeastOnce);
        client.session.declare_queue(work).await.unwrap();
        client.declare("present").await;
        declare_later(&client, &["work"]).await;
        for key in ["missing", "present"] {
            let message = Message { exchange: ExchangeName::new("later").unwrap(), ..message(key, key) };
            client.published += 1;
            client.session.publish(message, None, Some(Tag { channel: 1, sequence: client.published })).await.unwrap();
        }
        client.all_confirmed().await;
        disk.set_capacity(Some(disk.used() + (1 << 20)));
        until("publishers wait", || cluster.node(0).statistics().publishers_blocked).await;
        reject(&client, "work", 2).await;
        client.consume("present", 0).await;
        assert_eq!(bodies(&client.receive(1).await), ["present"]);
        until_total(&cluster, 1, |it| it.queues.outbound).await;
        assert_eq!(total(&cluster, |it| it.deaths.dropped), 0);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_topic_is_not_empty_while_dead_letters_are_between_its_queues() {
    in_time(async {
        let disk = SimulatedDisk::new(1);
        let cluster = alone_on(&disk, SEGMENT_BYTES).await;
        let (node, mut client) = (cluster.node(0), cluster.client(0).await);
        let mut life = topic("life", &["dead", "work"]);
        life.queues[1].attributes = dying_into("work", "dead").attributes;
        node.declare_topic(life, None).await.unwrap();
        client.fill("work", 0..3).await;
        // The full disk holds the dead letters back until their target has a consumer.
        disk.set_capacity(Some(disk.used() + (1 << 20)));
        until("publishers wait", || node.statistics().publishers_blocked).await;
        reject(&client, "work", 3).await;
        until_total(&cluster, 3, |it| it.queues.outbound).await;
        let refused = node.remove_topic("/", "life", "o", true, true, None).await;
        assert_eq!(refused, Err(TopicRefusal::NotEmpty { queue: "work".into(), messages: 3 }));
        client.consume("dead", 0).await;
        assert_eq!(bodies(&client.receive(3).await), numbers(0..3));
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_that_is_restored_under_its_old_id_has_its_delayed_messages_and_goes_on_forwarding() {
    in_time(async {
        let directory = TempDir::new().unwrap();
        let archive = archive_in(directory.path());
        let mut cluster = archiving(1, &archive).await;
        let mut client = cluster.client(0).await;
        for declaration in [dying_into("work", "dead"), queue("dead"), queue("due")] {
            client.session.declare_queue(declaration).await.unwrap();
        }
        declare_later(&client, &["due"]).await;
        client.fill("work", 0..4).await;
        reject(&client, "work", 2).await;
        assert_gets(&cluster, "dead", numbers(0..2)).await;
        publish_later(&mut client, "far", HOUR, None).await;
        publish_later(&mut client, "near", 2000, None).await;
        back_up(&cluster, "nightly").await;
        drop(client);
        cluster.stop(0).await;

        let archives = Archives { to: None, from: Some(opener(&archive.of("shop/orders"))) };
        let cluster = Cluster::unformed(1, SEGMENT_BYTES, archives).await;
        let restore = Some(RestoreOrder { target: RestoreTarget::Backup("nightly".into()), allow_partial: false });
        let formation = Formation { restore, ..cluster.formation() };
        while let Err(FormError::NotYet(_)) = cluster.node(0).form(formation.clone()).await {
            tokio::task::yield_now().await;
        }
        cluster.all_serve().await;
        let mut client = cluster.client(0).await;
        reject(&client, "work", 2).await;
        assert_gets(&cluster, "dead", numbers(0..4)).await;
        client.consume("due", 0).await;
        assert_eq!(bodies(&client.receive(1).await), ["near"]);
        until_total(&cluster, 1, |it| it.queues.delayed).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_waits_for_a_retry_only_if_its_queue_has_lost_its_dead_letter_exchange() {
    const FOR_BACKUP: Duration = Duration::from_secs(10);
    in_time(async {
        let directory = TempDir::new().unwrap();
        let cluster = archiving(1, &archive_in(directory.path())).await;
        let mut attributes = dying_into("work", "none").attributes;
        attributes.dead_letter_strategy = Some(DeadLetterStrategy::AtLeastOnce);
        cluster.node(0).put_policy(Policy { attributes, ..cap("/", "work") }).await.unwrap();
        let mut client = cluster.client(0).await;
        // A classic queue ignores a policy that has a strategy.
        let attributes = QueueAttributes { queue_type: Some(QueueType::Quorum), ..Default::default() };
        client.session.declare_queue(QueueDeclaration { attributes, ..queue("work") }).await.unwrap();
        client.fill("work", 0..1).await;
        reject(&client, "work", 1).await;
        until_total(&cluster, 1, |it| it.queues.outbound).await;

        let begun = Instant::now();
        back_up(&cluster, "with").await;
        assert!(begun.elapsed() < FOR_BACKUP);

        cluster.node(0).put_policy(cap("/", "work")).await.unwrap();
        let begun = Instant::now();
        back_up(&cluster, "without").await;
        assert!(begun.elapsed() >= FOR_BACKUP);
    })
    .await;
}

/// The feature is for the clock.
#[cfg(feature = "simulation")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dead_letters_do_not_reach_a_new_virtual_host_of_the_same_name() {
    in_time(async {
        let mut cluster = Cluster::of(1).await;
        let shop = || VirtualHostName::new("shop").unwrap();
        cluster.node(0).put_virtual_host("shop".into(), <_>::default()).await.unwrap();
        let mut client = cluster.client_in(0, shop()).await;
        let mut work = queue("work");
        work.attributes.dead_letter_exchange = Some(String::new());
        work.attributes.dead_letter_strategy = Some(DeadLetterStrategy::AtLeastOnce);
        client.session.declare_queue(work).await.unwrap();
        client.declare("present").await;
        declare_later(&client, &["work"]).await;
        for key in ["missing", "present"] {
            let message = Message { exchange: ExchangeName::new("later").unwrap(), ..message(key, key) };
            client.published += 1;
            client.session.publish(message, None, Some(Tag { channel: 1, sequence: client.published })).await.unwrap();
        }
        client.all_confirmed().await;
        reject(&client, "work", 2).await;
        // Dead letters are routed in order: when the second arrives, the first waits for its next attempt.
        client.consume("present", 0).await;
        assert_eq!(bodies(&client.receive(1).await), ["present"]);
        until_total(&cluster, 1, |it| it.queues.outbound).await;
        drop(client);

        cluster.node(0).remove_virtual_host("shop".into()).await.unwrap();
        until_total(&cluster, 0, |it| it.queues.queues).await;
        cluster.node(0).put_virtual_host("shop".into(), <_>::default()).await.unwrap();
        cluster.client_in(0, shop()).await.declare("missing").await;
        assert_eq!(total(&cluster, |it| it.queues.outbound), 1, "the dead letter outlasts its virtual host");

        // The next attempt is due after the restart.
        cluster.stop(0).await;
        cluster.start_ahead(0, HOUR).await;
        cluster.all_serve().await;
        until_total(&cluster, 1, |it| it.deaths.dropped + it.queues.ready).await;
        assert_eq!(cluster.client_in(0, shop()).await.messages("missing").await, Ok(0));
    })
    .await;
}
