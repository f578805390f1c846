//! Logs: read by many, by offset and by time, and trimmed.

use std::{collections::BTreeSet, sync::atomic::AtomicBool};

use ferrymq_broker::{Lookup, Network, Stream, Topic, TopicLog, without_lookup};
use ferrymq_core::{ConsumerId, ExchangeKind, LogDeclaration, Work};
#[cfg(feature = "simulation")]
use ferrymq_replication::{simulation::Process, task::time_of_day};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};

use super::*;

pub(super) fn log(name: &str, kept: LogDeclaration) -> QueueDeclaration {
    QueueDeclaration { log: Some(kept), ..queue(name) }
}

fn kept(bytes: u64) -> LogDeclaration {
    LogDeclaration { bytes: Some(bytes), ..LogDeclaration::default() }
}

pub(super) fn offsets(deliveries: &[Delivery]) -> Vec<u64> {
    deliveries.iter().map(|delivery| delivery.id.message).collect()
}

impl Client {
    pub(super) async fn fill(&mut self, name: &str, numbers: std::ops::Range<u64>) {
        for number in numbers {
            self.publish(name, &number.to_string()).await;
        }
        self.all_confirmed().await;
    }

    pub(super) async fn read(&self, name: &str, prefetch: u16, position: LogPosition) -> ConsumerId {
        self.session.subscribe(reading(name, prefetch, Some(position))).await.unwrap()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn everybody_reads_all_of_a_log_from_where_they_want_on_any_node() {
    in_time(async {
        let cluster = Cluster::of(3).await;
        let mut publisher = cluster.client(0).await;
        publisher.session.declare_queue(log("l", LogDeclaration::default())).await.unwrap();
        publisher.fill("l", 0..100).await;
        for node in 0..3 {
            let mut reader = cluster.client(node).await;
            reader.read("l", 10, LogPosition::First).await;
            for round in 0..10 {
                let got = reader.receive(10).await;
                assert_eq!(offsets(&got), (round * 10..round * 10 + 10).collect::<Vec<_>>());
                assert_eq!(bodies(&got), (round * 10..round * 10 + 10).map(|n| n.to_string()).collect::<Vec<_>>());
                reader.accept(&got);
            }
            let mut later = cluster.client(node).await;
            later.read("l", 10, LogPosition::Offset(97)).await;
            assert_eq!(offsets(&later.receive(3).await), [97, 98, 99]);
        }
        let mut next = cluster.client(1).await;
        next.read("l", 10, LogPosition::Next).await;
        publisher.fill("l", 100..103).await;
        assert_eq!(bodies(&next.receive(3).await), ["100", "101", "102"]);
        let state = publisher.session.check_queue(&QueueName::new("l").unwrap()).await.unwrap();
        assert_eq!(state.messages, 103);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_goes_on_where_it_was_after_a_restart_and_under_another_leader() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        let mut publisher = cluster.client(1).await;
        publisher.session.declare_queue(log("l", LogDeclaration::default())).await.unwrap();
        publisher.fill("l", 0..50).await;
        let mut reader = cluster.client(2).await;
        reader.read("l", 100, LogPosition::First).await;
        let first = reader.receive(50).await;
        assert_eq!(offsets(&first), (0..50).collect::<Vec<_>>());
        reader.accept(&first);
        cluster.stop(0).await;
        publisher.fill("l", 50..100).await;
        assert_eq!(offsets(&reader.receive(50).await), (50..100).collect::<Vec<_>>());
        cluster.start(0).await;
        cluster.all_serve().await;
        let mut again = cluster.client(0).await;
        again.read("l", 200, LogPosition::Offset(40)).await;
        let got = again.receive(60).await;
        assert_eq!(bodies(&got), (40..100).map(|number| number.to_string()).collect::<Vec<_>>());
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_over_its_bytes_loses_its_oldest_messages_and_no_offset_changes() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let mut client = cluster.client(0).await;
        client.session.declare_queue(log("l", kept(4000))).await.unwrap();
        for number in 0..100 {
            client.publish("l", &format!("{number:0>100}")).await;
            client.all_confirmed().await;
        }
        client.until_trimmed("l", 40).await;
        let left = client.messages("l").await.unwrap();
        client.read("l", 200, LogPosition::First).await;
        let got = client.receive(left as usize).await;
        assert_eq!(offsets(&got), (100 - left..100).collect::<Vec<_>>());
        assert_eq!(got[0].message.body, format!("{:0>100}", 100 - left));
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_does_not_do_what_only_queues_do() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let client = cluster.client(0).await;
        let name = QueueName::new("l").unwrap();
        let temporary = QueueDeclaration { durable: false, ..log("l", kept(1)) };
        let refused = client.session.declare_queue(temporary).await.unwrap_err();
        assert_eq!(refused.to_string(), "invalid property 'non-durable' for queue 'l' in vhost '/'");
        client.session.declare_queue(log("l", kept(1_000_000))).await.unwrap();
        assert!(matches!(client.session.declare_queue(queue("l")).await, Err(Refusal::Inequivalent { .. })));
        assert!(matches!(client.session.get(&name).await, Err(Refusal::NotSupported { .. })));
        assert!(matches!(client.session.purge_queue(&name).await, Err(Refusal::NotSupported { .. })));
        let refused = client.session.subscribe(reading("l", 0, None)).await.unwrap_err();
        assert_eq!(refused.to_string(), "consumer prefetch count is not set for stream queue 'l' in vhost '/'");
        client.declare("q").await;
        let refused = client.session.subscribe(reading("q", 1, Some(LogPosition::First))).await;
        assert!(matches!(refused, Err(Refusal::Precondition { .. })));
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_that_is_read_is_not_deleted_as_unused() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let mut client = cluster.client(0).await;
        client.session.declare_queue(log("l", LogDeclaration::default())).await.unwrap();
        client.read("l", 1, LogPosition::First).await;
        let refused = client.session.delete_queue(&QueueName::new("l").unwrap(), true, false).await;
        assert!(matches!(refused, Err(Refusal::NotSupported { .. })), "{refused:?}");
        client.fill("l", 0..1).await;
        let refused = client.session.delete_queue(&QueueName::new("l").unwrap(), true, true).await;
        assert!(matches!(refused, Err(Refusal::NotEmpty { .. })), "{refused:?}");
        assert_eq!(client.messages("l").await.unwrap(), 1);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn who_reads_a_log_that_is_deleted_is_told() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let mut client = cluster.client(0).await;
        client.session.declare_queue(log("l", LogDeclaration::default())).await.unwrap();
        let consumer = client.read("l", 1, LogPosition::First).await;
        client.session.delete_queue(&QueueName::new("l").unwrap(), false, false).await.unwrap();
        loop {
            if let Event::ConsumerGone { consumer: gone, .. } = client.events.recv().await.unwrap() {
                assert_eq!(gone, consumer);
                return;
            }
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_reads_a_log_whose_only_volume_is_lost_is_told_and_does_not_wait_for_numbers_that_are_to_come_again() {
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        let mut client = cluster.client(0).await;
        for number in 0..12 {
            let name = format!("one{number}");
            let one = QueueDeclaration { mirrors: Some(1), ..log(&name, LogDeclaration::default()) };
            client.session.declare_queue(one).await.unwrap();
            client.fill(&name, 0..3).await;
            client.read(&name, 1, LogPosition::Next).await;
        }
        cluster.lose_data(1).await;
        cluster.start(1).await;
        // Four of the twelve shards were on that node.
        for _ in 0..4 {
            while !matches!(client.events.recv().await.unwrap(), Event::ConsumerGone { .. }) {}
        }
        cluster.all_serve().await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_of_a_topic_is_in_one_partition_and_in_order() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let topic = Topic {
            virtual_host: "/".into(),
            name: "orders".into(),
            owner_name: "o".into(),
            owner_uid: "o".into(),
            adopt: true,
            kind: ExchangeKind::Topic,
            mirrors: None,
            bindings: Vec::new(),
            queues: Vec::new(),
            log: Some(TopicLog { partitions: 3.try_into().unwrap(), retention: LogDeclaration::default() }),
        };
        let view = cluster.node(0).declare_topic(topic.clone(), None).await.unwrap();
        assert_eq!(view.topic, topic);
        assert_eq!(view.partitions.len(), 3);
        let mut client = cluster.client(0).await;
        for number in 0..60_u64 {
            client.published += 1;
            let message = Message {
                exchange: ExchangeName::new("orders").unwrap(),
                ..message(&format!("key-{}", number % 6), &number.to_string())
            };
            let tag = Tag { channel: 1, sequence: client.published };
            assert!(matches!(client.session.publish(message, None, Some(tag)).await, Ok(Published::Routed)));
        }
        client.all_confirmed().await;
        for partition in 0..3 {
            client.read(&format!("orders-{partition}"), 100, LogPosition::First).await;
        }
        let got = client.receive(60).await;
        let mut queues_of_key = std::collections::BTreeMap::<_, (BTreeSet<_>, Vec<u64>)>::new();
        for delivery in &got {
            let (queues, numbers) = queues_of_key.entry(delivery.message.routing_key.to_string()).or_default();
            queues.insert(delivery.id.queue);
            numbers.push(String::from_utf8_lossy(&delivery.message.body).parse().unwrap());
        }
        assert_eq!(queues_of_key.len(), 6);
        for (key, (queues, numbers)) in queues_of_key {
            assert_eq!((queues.len(), numbers.len()), (1, 10), "{key}");
            assert!(numbers.is_sorted(), "{key}: {numbers:?}");
        }
        let beyond = Message { exchange: ExchangeName::new("orders").unwrap(), ..message("k", "m") };
        let refused = client.session.publish(beyond, Some(3), None).await.unwrap_err();
        assert_eq!(refused.to_string(), "no partition 3 of topic 'orders' in vhost '/': it has 3, counted from 0");
    })
    .await;
}

#[cfg(feature = "simulation")]
impl Cluster {
    /// Starts a node again whose clock is ahead by so many milliseconds.
    pub(crate) async fn start_ahead(&mut self, ordinal: usize, ahead: u64) {
        let process = Process::new(tokio::time::Instant::now());
        process.set_clock((time_of_day() + ahead).cast_signed() - process.time_of_day().cast_signed());
        let listener = loop {
            if let Ok(listener) = TcpListener::bind(("127.0.0.1", self.ports[ordinal])).await {
                break listener;
            }
            tokio::task::yield_now().await;
        };
        let started = process.spawn(Node::start(self.settings(ordinal), listener));
        self.nodes[ordinal] = Some(started.await.unwrap().unwrap());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_is_in_one_partition_though_a_queue_of_its_topic_goes_meanwhile() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let topic = Topic {
            log: Some(TopicLog { partitions: 3.try_into().unwrap(), retention: LogDeclaration::default() }),
            ..crate::topics::topic("orders", &["paid"])
        };
        cluster.node(0).declare_topic(topic, None).await.unwrap();
        let (mut client, other) = (cluster.client(0).await, cluster.client(0).await);
        let paid = QueueName::new("paid").unwrap();
        let deleted = tokio::spawn(async move { other.session.delete_queue(&paid, false, false).await });
        while !deleted.is_finished() {
            client.published += 1;
            // Without a key, they go to the partitions in turns.
            let message = Message { exchange: ExchangeName::new("orders").unwrap(), ..message("", "m") };
            let tag = Tag { channel: 1, sequence: client.published };
            assert!(matches!(client.session.publish(message, None, Some(tag)).await, Ok(Published::Routed)));
        }
        deleted.await.unwrap().unwrap();
        client.all_confirmed().await;
        let mut there = 0;
        for partition in 0..3 {
            let partition = QueueName::new(format!("orders-{partition}")).unwrap();
            there += client.session.check_queue(&partition).await.unwrap().messages;
        }
        assert_eq!(there, client.published);
    })
    .await;
}

/// The feature is for the clock.
#[cfg(feature = "simulation")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_whose_clock_is_ahead_removes_what_is_old_and_nothing_that_is_young() {
    const HOUR: u64 = 3_600_000;
    in_time(async {
        let mut cluster = Cluster::of(3).await;
        let mut client = cluster.client(0).await;
        let logs = |kind: &str| (0..12).map(|number| format!("{kind}{number}")).collect::<Vec<_>>();
        let (young, old) = (logs("young"), logs("old"));
        let kept = |millis| LogDeclaration { age: Some(Duration::from_millis(millis)), ..LogDeclaration::default() };
        for (name, millis) in young.iter().map(|name| (name, HOUR)).chain(old.iter().map(|name| (name, 1))) {
            client.session.declare_queue(log(name, kept(millis))).await.unwrap();
        }
        cluster.stop(1).await;
        cluster.start_ahead(1, 2 * HOUR).await;
        until("it leads its share", || cluster.node(1).statistics().shards.led >= 4).await;
        for name in young.iter().chain(&old) {
            client.publish(name, "m").await;
        }
        client.all_confirmed().await;
        // Whoever has emptied a log looks at all that it leads in the same turn.
        for name in &old {
            client.until_trimmed(name, 0).await;
        }
        for name in &young {
            let state = client.session.check_queue(&QueueName::new(name.clone()).unwrap()).await.unwrap();
            assert_eq!(state.messages, 1, "{name}");
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn readers_that_take_nothing_have_a_budget_and_leave_others_their_turn() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let memory = cluster.node(0).memory().part_of([127, 0, 0, 1].into());
        let mut publisher = cluster.client(0).await;
        publisher.session.declare_queue(log("l", LogDeclaration::default())).await.unwrap();
        let body = "m".repeat(200_000);
        publisher.publish("l", &body).await;
        publisher.all_confirmed().await;
        // Their client is sent what they read, and passes nothing on.
        let stuck = cluster.client(0).await;
        let enough = memory.most() / body.len() as u64 + 2;
        for _ in 0..enough {
            stuck.read("l", 10, LogPosition::First).await;
        }
        until("the budget is taken", || memory.taken() + body.len() as u64 > memory.most()).await;
        // All of them could read on, at once. One a second may do so beyond the budget: none that nobody waits for.
        publisher.publish("l", &body).await;
        publisher.all_confirmed().await;
        let mut reader = cluster.client(0).await;
        reader.read("l", 10, LogPosition::First).await;
        assert_eq!(offsets(&reader.receive(2).await), [0, 1]);
        // Of each reader no more than one answer.
        assert!(memory.taken() <= memory.most() + 10 * body.len() as u64, "{} bytes", memory.taken());
        drop((stuck, reader));
        until("all is given back", || memory.taken() == 0).await;
    })
    .await;
}

/// Thousands of readers may each have the same thousand wait for their client.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deliveries_of_small_messages_take_more_of_the_budget_than_their_bytes() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let memory = cluster.node(0).memory();
        let (mut publisher, stuck) = (cluster.client(0).await, cluster.client(0).await);
        publisher.session.declare_queue(log("l", LogDeclaration::default())).await.unwrap();
        publisher.fill("l", 0..200).await;
        stuck.read("l", 200, LogPosition::First).await;
        until("they are counted", || memory.taken() > 200 * 256).await;
        drop(stuck);
        until("all is given back", || memory.taken() == 0).await;
    })
    .await;
}

/// Else readers would have all the memory in the end, and each of them would wait for more.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reader_gets_what_it_has_waited_for_also_where_its_log_has_grown_meanwhile() {
    in_time(async {
        let cluster = Cluster::of(1).await;
        let (mut publisher, mut reader) = (cluster.client(0).await, cluster.client(0).await);
        publisher.session.declare_queue(log("l", LogDeclaration::default())).await.unwrap();
        publisher.fill("l", 0..1).await;
        let memory = cluster.node(0).memory();
        // While readers have so much, none goes beyond the budget.
        let too_much = 3 * memory.most();
        let (mut earlier, mut later) = (memory.share(Work::Reading), memory.share(Work::Reading));
        assert!(earlier.try_take(too_much));
        reader.read("l", 10, LogPosition::First).await;
        memory.until_short().await;
        publisher.publish("l", &"m".repeat(200_000)).await;
        publisher.all_confirmed().await;
        // Others have their turn behind it, and there is room for the first message alone.
        let first = async {
            earlier.give_back(too_much - memory.most() + 100_000);
            tokio::time::timeout(Duration::from_secs(10), reader.receive(1)).await
        };
        let ((), first) = tokio::join!(later.take(too_much), first);
        assert_eq!(offsets(&first.expect("it waits for more than it has")), [0]);
        drop((earlier, later));
        assert_eq!(offsets(&reader.receive(1).await), [1]);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_that_starts_alone_removes_nothing_by_a_retention_that_was_raised_since() {
    in_time(async {
        let mut cluster = Cluster::with_segments(3, 1 << 20).await;
        // The first shard of one mirror is on the first node.
        let topic = |bytes| Topic {
            virtual_host: "/".into(),
            name: "orders".into(),
            owner_name: "o".into(),
            owner_uid: "o".into(),
            adopt: true,
            kind: ExchangeKind::Fanout,
            mirrors: Some(1),
            bindings: Vec::new(),
            queues: Vec::new(),
            log: Some(TopicLog { partitions: 1.try_into().unwrap(), retention: kept(bytes) }),
        };
        cluster.node(0).declare_topic(topic(1), None).await.unwrap();
        let mut client = cluster.client(0).await;
        client.declare("q").await;
        // What it knows when it starts alone: its snapshot of the catalogue, made once its journal has gone on.
        let snapshot = cluster.directory.path().join("0/snapshots/0.snapshot");
        while !snapshot.exists() {
            client.publish("q", &"x".repeat(200_000)).await;
            client.all_confirmed().await;
        }
        cluster.node(0).declare_topic(topic(1 << 30), None).await.unwrap();
        for number in 0..3 {
            client.fill("orders-0", number..number + 1).await;
        }
        drop(client);
        for ordinal in 0..3 {
            cluster.stop(ordinal).await;
        }
        cluster.start(0).await;
        let messages = || cluster.node(0).statistics().queues.log_messages;
        until("it leads the log", || messages() > 0).await;
        // Logs are looked at every five seconds.
        let trimmed = tokio::time::timeout(Duration::from_secs(6), until("never", || messages() == 1)).await;
        assert!(trimmed.is_err(), "only the last message is left");
    })
    .await;
}

pub(super) const MARK: &str = "~~~~~~~~~~~~~~~~";

/// The system's network, on which a link to this address breaks where it is to carry the mark.
struct Unmarked {
    address: String,
    has_broken: Arc<AtomicBool>,
}

impl Network for Unmarked {
    fn look_up<'a>(&'a self, address: &'a str) -> Lookup<'a> {
        without_lookup(async move {
            let stream = Tcp.connect(address).await?;
            if address != self.address {
                return Ok(stream);
            }
            let Stream { input, mut output } = stream;
            let (near, mut far) = duplex(64 << 10);
            let has_broken = self.has_broken.clone();
            tokio::spawn(async move {
                let mut buffer = vec![0_u8; 64 << 10];
                while let Ok(length @ 1..) = far.read(&mut buffer).await {
                    let bytes = &buffer[..length];
                    let is_marked = bytes.windows(MARK.len()).any(|part| part == MARK.as_bytes());
                    has_broken.fetch_or(is_marked, Ordering::Relaxed);
                    if is_marked || output.write_all(bytes).await.is_err() {
                        break;
                    }
                }
            });
            Ok(Stream { input, output: Box::new(near) })
        })
    }
}

/// Three nodes, of which the last is sent no entry that has the mark.
pub(super) async fn unmarked(has_broken: &Arc<AtomicBool>) -> Cluster {
    let mut cluster = Cluster::unformed(3, SEGMENT_BYTES, Archives::default()).await;
    for ordinal in 0..2 {
        cluster.stop(ordinal).await;
        let address = format!("127.0.0.1:{}", cluster.ports[2]);
        let network = Arc::new(Unmarked { address, has_broken: has_broken.clone() });
        cluster.start_as(Settings { network, ..cluster.settings(ordinal) }).await;
    }
    cluster.node(0).form(cluster.formation()).await.unwrap();
    cluster.all_serve().await;
    cluster.all_healthy().await;
    cluster
}

/// As one that was away for long: it votes and hears its leader, and the entries take their time.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_log_is_read_at_a_broker_whose_mirror_is_far_behind() {
    in_time(async {
        let cluster = unmarked(&Arc::default()).await;
        let mut client = cluster.client(2).await;
        // It may lead one of them.
        let names = ["a", "b"];
        for name in names {
            client.session.declare_queue(log(name, LogDeclaration::default())).await.unwrap();
        }
        for _ in 0..80 {
            for name in names {
                client.publish(name, &MARK.repeat(2)).await;
            }
            client.all_confirmed().await;
        }
        for name in names {
            client.read(name, 100, LogPosition::First).await;
            assert_eq!(offsets(&client.receive(80).await), (0..80).collect::<Vec<_>>());
        }
    })
    .await;
}

/// As one that has lost its volume: the shard is placed on it, and it has no vote yet.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_log_is_read_at_a_broker_whose_mirror_is_still_being_filled() {
    in_time(async {
        let has_broken = Arc::new(AtomicBool::new(false));
        let mut cluster = unmarked(&has_broken).await;
        let mut publisher = cluster.client(0).await;
        // The log is in the last of the twelve shards: the catalogue is filled before that breaks their link.
        for number in 0..11 {
            publisher.declare(&format!("q{number}")).await;
        }
        publisher.session.declare_queue(log("l", LogDeclaration::default())).await.unwrap();
        cluster.lose_data(2).await;
        // A mirror that lacks few entries counts as filled.
        for _ in 0..80 {
            publisher.publish("l", &MARK.repeat(2)).await;
            publisher.all_confirmed().await;
        }
        cluster.start(2).await;
        cluster.all_serve().await;
        until("it has its mirrors", || cluster.node(2).statistics().shards.replicas == 12).await;
        until("that of the log is being filled", || has_broken.load(Ordering::Relaxed)).await;
        let mut reader = cluster.client(2).await;
        reader.read("l", 100, LogPosition::First).await;
        assert_eq!(offsets(&reader.receive(80).await), (0..80).collect::<Vec<_>>());
    })
    .await;
}

/// The shard is placed on the second broker at once, and its turn to be filled there may come hours later.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_log_is_read_while_the_broker_that_leads_it_is_being_emptied() {
    in_time(async {
        let has_broken = Arc::new(AtomicBool::new(false));
        let mut cluster = Cluster::unformed(2, SEGMENT_BYTES, Archives::default()).await;
        cluster.stop(0).await;
        let address = format!("127.0.0.1:{}", cluster.ports[1]);
        let network = Arc::new(Unmarked { address, has_broken: has_broken.clone() });
        cluster.start_as(Settings { network, ..cluster.settings(0) }).await;
        cluster.node(0).form(Formation { default_mirrors: 1, ..cluster.formation() }).await.unwrap();
        cluster.all_serve().await;
        cluster.all_healthy().await;
        // The first shard of one mirror is on the first node.
        let mut publisher = cluster.client(0).await;
        publisher.session.declare_queue(log("l", LogDeclaration::default())).await.unwrap();
        // A mirror that lacks few entries counts as filled.
        for _ in 0..80 {
            publisher.publish("l", &MARK.repeat(2)).await;
            publisher.all_confirmed().await;
        }
        let readers = [cluster.client(0).await, cluster.client(1).await];
        cluster.node(0).drain(0, true).await.unwrap();
        until("the next mirror is being filled", || has_broken.load(Ordering::Relaxed)).await;
        for mut reader in readers {
            reader.read("l", 100, LogPosition::First).await;
            let got = tokio::time::timeout(Duration::from_secs(10), reader.receive(80)).await;
            assert_eq!(offsets(&got.expect("it is read where it is")), (0..80).collect::<Vec<_>>());
        }
    })
    .await;
}
