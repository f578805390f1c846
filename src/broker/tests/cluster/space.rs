//! The disk that a node takes, and one that is full.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    sync::Arc,
};

use ferrymq_broker::{ClusterView, Node, Settings, ShardView, Topic, TopicLog};
use ferrymq_core::{
    BindingDeclaration, Confirmation, Event, ExchangeName, LogDeclaration, Message, QueueName, RoutingKey,
    Session as _, Tag,
};
use ferrymq_testkit::SimulatedDisk;
use futures::FutureExt as _;
use tokio::{net::TcpListener, task::coop::unconstrained};

use crate::{Archives, Client, Cluster, in_time, message, until};

const MIB: u64 = 1 << 20;

fn journal_bytes(cluster: &Cluster) -> u64 {
    cluster.node(0).statistics().journal.capacity_bytes
}

/// An entry of the log has all that came together for the queues of a shard: a little of it may wait for long.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_was_consumed_takes_no_disk_though_a_little_beside_it_waits() {
    in_time(async {
        let cluster = Cluster::with_segments(1, MIB).await;
        let mut client = cluster.client(0).await;
        // There are twelve shards, and a new queue goes to the one with the fewest: the last is beside the first.
        for number in 0..13 {
            client.declare(&format!("q{number}")).await;
        }
        let busy = QueueName::new("q0").unwrap();
        let body = "x".repeat(20_000);
        for _ in 0..120 {
            for _ in 0..15 {
                client.publish("q0", &body).await;
                client.publish("q12", "waits").await;
            }
            client.all_confirmed().await;
            client.session.purge_queue(&busy).await.unwrap();
        }
        let queues = cluster.node(0).statistics().queues;
        assert_eq!(queues.ready, 120 * 15);
        assert!(queues.bytes < MIB, "{} bytes wait", queues.bytes);
        until("36 MB that nobody needs have left the disk, but for some segments", || {
            journal_bytes(&cluster) < 12 * MIB
        })
        .await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_disk_is_cleaned_as_fast_as_it_is_filled() {
    in_time(async {
        let cluster = Cluster::with_segments(1, MIB).await;
        let mut client = cluster.client(0).await;
        client.declare("busy").await;
        client.declare("slow").await;
        let busy = QueueName::new("busy").unwrap();
        let body = "x".repeat(50_000);
        // In each segment lies a message or two that wait, in entries of their own.
        for _ in 0..160 {
            client.publish("slow", "waits").await;
            for _ in 0..10 {
                client.publish("busy", &body).await;
            }
            client.all_confirmed().await;
            client.session.purge_queue(&busy).await.unwrap();
        }
        assert_eq!(cluster.node(0).statistics().queues.ready, 160);
        until("80 MB that nobody needs have left the disk, but for some segments", || {
            journal_bytes(&cluster) < 12 * MIB
        })
        .await;
    })
    .await;
}

/// A cluster of one node.
pub(crate) async fn alone_on(disk: &SimulatedDisk, segment_bytes: u64) -> Cluster {
    let mut cluster = Cluster::unformed(1, segment_bytes, Archives::default()).await;
    cluster.stop(0).await;
    let settings = Settings { disk: Arc::new(disk.clone()), directory: "/data".into(), ..cluster.settings(0) };
    // Nobody else looks for it.
    let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
    cluster.nodes[0] = Some(Node::start(settings, listener).await.unwrap());
    cluster.node(0).form(cluster.formation()).await.unwrap();
    cluster.all_serve().await;
    cluster
}

async fn settle_the_only_message(cluster: &Cluster, queue: &str) {
    let mut consumer = cluster.client(0).await;
    consumer.consume(queue, 1).await;
    let got = consumer.receive(1).await;
    consumer.accept(&got);
    // Asked behind that, and answered when it has taken effect.
    let state = consumer.session.check_queue(&QueueName::new(queue).unwrap()).await;
    assert_eq!(state.expect("consumers go on").messages, 0);
}

/// Publishes for ever.
async fn flood(publisher: &mut Client, queue: &str) {
    let body = "x".repeat(50_000);
    loop {
        publisher.publish(queue, &body).await;
    }
}

/// Publishers that are faster than the disk have much under way when they are told to wait.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_consumed_is_settled_on_a_disk_that_publishers_have_filled() {
    in_time(async {
        let disk = SimulatedDisk::new(1);
        let cluster = alone_on(&disk, 32 * MIB).await;
        let (mut one, mut two) = (cluster.client(0).await, cluster.client(0).await);
        for queue in ["other", "a", "b"] {
            one.declare(queue).await;
        }
        one.publish("other", "m").await;
        one.all_confirmed().await;

        disk.set_capacity(Some(disk.used() + 160 * MIB));
        tokio::select! {
            () = until("publishers are held back", || cluster.node(0).statistics().publishers_blocked) => {}
            () = flood(&mut one, "a") => {}
            () = flood(&mut two, "b") => {}
        }

        settle_the_only_message(&cluster, "other").await;
    })
    .await;
}

/// Segments are small here: two publishers could have more under way than two of them hold. With larger ones it takes more.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_is_consumed_is_settled_though_the_space_vanishes_while_much_is_under_way() {
    in_time(async {
        let disk = SimulatedDisk::new(1);
        let cluster = alone_on(&disk, 4 * MIB).await;
        let mut publishers = [cluster.client(0).await, cluster.client(0).await];
        publishers[0].declare("other").await;
        publishers[0].publish("other", "m").await;
        // Each in a shard of its own.
        let queues = ["a", "b", "c", "d", "e", "f"];
        for queue in queues {
            publishers[0].declare(queue).await;
        }
        publishers[0].all_confirmed().await;

        disk.hold_syncs();
        let body = "x".repeat(50_000);
        for publisher in &mut publishers {
            for queue in queues.iter().cycle() {
                // Until it has as much under way as it may.
                if unconstrained(publisher.publish(queue, &body)).now_or_never().is_none() {
                    break;
                }
            }
        }
        // No room for one more segment.
        disk.set_capacity(Some(disk.used() + 2 * MIB));
        disk.release_syncs();
        until("publishers are held back", || cluster.node(0).statistics().publishers_blocked).await;
        for queue in queues {
            let state = publishers[0].session.check_queue(&QueueName::new(queue).unwrap()).await;
            assert!(state.expect("what was under way is written").messages > 0);
        }
        settle_the_only_message(&cluster, "other").await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_that_is_routed_anew_comes_to_more_queues_than_there_is_room_for_at_once() {
    in_time(async {
        let disk = SimulatedDisk::new(1);
        let cluster = alone_on(&disk, 4 * MIB).await;
        let (mut first, second) = (cluster.client(0).await, cluster.client(0).await);
        let fanout = || ExchangeName::new("amq.fanout").unwrap();
        let binding = |name: &str| {
            let (queue, routing_key) = (QueueName::new(name).unwrap(), RoutingKey::new("").unwrap());
            BindingDeclaration { source: fanout(), queue, routing_key, arguments: <_>::default() }
        };
        first.declare("q").await;
        first.session.bind(binding("q")).await.unwrap();
        disk.hold_syncs();
        first.publish("q", &"x".repeat(3 << 20)).await;
        let large = Message { exchange: fanout(), ..message("", &"x".repeat(200_000)) };
        let mut waits = Box::pin(unconstrained(second.session.publish(large, None, None)));
        let has_waited = waits.as_mut().now_or_never().is_none();
        disk.release_syncs();
        assert!(has_waited);
        first.all_confirmed().await;
        first.session.delete_queue(&QueueName::new("q").unwrap(), false, false).await.unwrap();
        let names: Vec<String> = (0..25).map(|number| format!("q{number}")).collect();
        for name in &names {
            first.declare(name).await;
            first.session.bind(binding(name)).await.unwrap();
            first.consume(name, 1).await;
        }
        assert!(waits.await.is_ok());
        assert_eq!(first.receive(25).await.len(), 25);
    })
    .await;
}

/// What the publisher is told of a message without a key that names the second of two partitions, which is deleted while the
/// message waits for room; and how many messages the first one has then.
async fn named_partition_goes(queues: &[&str], is_made_again: bool) -> (Confirmation, u64) {
    let disk = SimulatedDisk::new(1);
    let cluster = alone_on(&disk, 4 * MIB).await;
    let topic = || Topic {
        log: Some(TopicLog { partitions: 2.try_into().unwrap(), retention: LogDeclaration::default() }),
        ..crate::topics::topic("orders", queues)
    };
    cluster.node(0).declare_topic(topic(), None).await.unwrap();
    let (mut first, mut second) = (cluster.client(0).await, cluster.client(0).await);
    disk.hold_syncs();
    first.publish("orders-1", &"x".repeat(3 << 20)).await;
    let named = Message { exchange: ExchangeName::new("orders").unwrap(), ..message("", "m") };
    let tag = Tag { channel: 1, sequence: 1 };
    let mut waits = Box::pin(unconstrained(second.session.publish(named, Some(1), Some(tag))));
    let has_waited = waits.as_mut().now_or_never().is_none();
    disk.release_syncs();
    assert!(has_waited);
    first.all_confirmed().await;
    first.session.delete_queue(&QueueName::new("orders-1").unwrap(), false, false).await.unwrap();
    if is_made_again {
        cluster.node(0).declare_topic(topic(), None).await.unwrap();
    }
    assert!(waits.await.is_ok());
    let told = loop {
        if let Event::Confirms { confirms, .. } = second.events.recv().await.unwrap() {
            break confirms[0].1;
        }
    };
    if is_made_again {
        assert_eq!(first.messages("orders-1").await, Ok(1));
    }
    (told, first.messages("orders-0").await.unwrap())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_that_is_routed_anew_comes_to_no_other_partition_than_it_names() {
    in_time(async {
        assert_eq!(named_partition_goes(&[], false).await, (Confirmation::Rejected, 0));
        assert_eq!(named_partition_goes(&["paid"], true).await, (Confirmation::Stored, 0));
    })
    .await;
}

/// Thousands may wait so, or the copies of one message for thousands of queues.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_waited_for_its_turn_while_the_disk_filled_is_held_back() {
    in_time(async {
        let disk = SimulatedDisk::new(1);
        let cluster = alone_on(&disk, 4 * MIB).await;
        let (mut first, mut second) = (cluster.client(0).await, cluster.client(0).await);
        first.declare("q").await;
        disk.hold_syncs();
        first.publish("q", &"x".repeat(3 << 20)).await;
        let mut waits = Box::pin(unconstrained(second.publish("q", "m")));
        let has_waited = waits.as_mut().now_or_never().is_none();
        disk.release_syncs();
        assert!(has_waited);
        first.all_confirmed().await;
        disk.set_capacity(Some(disk.used() + 2 * MIB));
        until("publishers are held back", || cluster.node(0).statistics().publishers_blocked).await;
        assert!(waits.as_mut().now_or_never().is_none(), "it takes the room that is left for consumers");
        disk.set_capacity(None);
        waits.await;
        second.all_confirmed().await;
    })
    .await;
}

/// Each of its channels may have a large message that waits so.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_waited_behind_its_own_messages_while_the_disk_filled_is_held_back() {
    in_time(async {
        let disk = SimulatedDisk::new(1);
        let cluster = alone_on(&disk, 16 * MIB).await;
        let mut client = cluster.client(0).await;
        client.declare("q").await;
        // Two are more than a session may have under way.
        let body = "x".repeat(5 << 20);
        disk.hold_syncs();
        client.publish("q", &body).await;
        let mut waits = Box::pin(unconstrained(client.session.publish(message("q", &body), None, None)));
        let has_waited = waits.as_mut().now_or_never().is_none();
        disk.release_syncs();
        assert!(has_waited);
        assert_eq!(client.messages("q").await, Ok(1));
        disk.set_capacity(Some(disk.used() + 2 * MIB));
        until("publishers are held back", || cluster.node(0).statistics().publishers_blocked).await;
        assert!(waits.as_mut().now_or_never().is_none(), "it takes the room that is left for consumers");
        disk.set_capacity(None);
        assert!(waits.await.is_ok());
        assert_eq!(client.messages("q").await, Ok(2));
    })
    .await;
}

/// Starts a node that has its data on this disk.
async fn start_on(cluster: &mut Cluster, ordinal: usize, disk: &SimulatedDisk) {
    let (disk, settings) = (Arc::new(disk.clone()), cluster.settings(ordinal));
    cluster.start_as(Settings { disk, directory: "/data".into(), ..settings }).await;
}

/// A cluster of three nodes, and their disks.
async fn three_on_disks() -> (Cluster, [SimulatedDisk; 3]) {
    let mut cluster = Cluster::unformed(3, MIB, Archives::default()).await;
    let disks = [1, 2, 3].map(SimulatedDisk::new);
    for (ordinal, disk) in disks.iter().enumerate() {
        cluster.stop(ordinal).await;
        start_on(&mut cluster, ordinal, disk).await;
    }
    cluster.node(0).form(cluster.formation()).await.unwrap();
    cluster.all_serve().await;
    (cluster, disks)
}

/// The queues of a backlog that does not fit on a disk twice.
const BACKLOG: [&str; 2] = ["a", "b"];
/// Its messages, each in an entry of its own: a mirror that lacks only some dozens of entries counts as in sync.
const MESSAGES: usize = 400;

fn body(number: usize) -> String {
    format!("{number} {}", "x".repeat(40_000))
}

/// A cluster whose second broker has set its data aside, and has no room to be filled anew; and the disk of that one.
async fn without_room_to_be_filled() -> (Cluster, SimulatedDisk) {
    let (mut cluster, disks) = three_on_disks().await;
    let mut publisher = cluster.client(0).await;
    for queue in ["a", "b", "other"] {
        publisher.declare(queue).await;
    }
    publisher.publish("other", "m").await;
    for number in 0..MESSAGES {
        publisher.publish(BACKLOG[number % BACKLOG.len()], &body(number)).await;
        // The queues are in different shards.
        if number % BACKLOG.len() == BACKLOG.len() - 1 {
            publisher.all_confirmed().await;
        }
    }
    cluster.all_healthy().await;
    cluster.stop(1).await;
    let disk = disks[1].kill();
    assert!(disk.flip_bit(Path::new("/data/node.json"), 60, 2));
    // Some segments, and a rest for small files.
    let capacity = disk.used() + 4 * MIB + MIB / 2;
    disk.set_capacity(Some(capacity));
    start_on(&mut cluster, 1, &disk).await;

    until("no other segment fits", || disk.used() + MIB > capacity).await;
    let waits = |ordinal: usize| cluster.node(ordinal).statistics().publishers_blocked;
    until("publishers wait at every broker", || (0..3).all(waits)).await;
    settle_the_only_message(&cluster, "other").await;
    assert!(cluster.node(1).statistics().damaged);
    assert!(!cluster.node(0).cluster().await.unwrap().shards.iter().all(ShardView::is_healthy));
    (cluster, disk)
}

/// The second broker is filled, publishers go on, and the backlog is whole without the first one.
async fn goes_on(cluster: &mut Cluster) {
    cluster.all_serve().await;
    cluster.all_healthy().await;
    let is_well = |ordinal: usize| {
        let figures = cluster.node(ordinal).statistics();
        !figures.damaged && !figures.publishers_blocked
    };
    until("nothing is damaged, and no publisher waits", || (0..3).all(is_well)).await;
    cluster.stop(0).await;
    let mut client = cluster.client(1).await;
    client.publish("other", "m").await;
    client.all_confirmed().await;
    let expected: BTreeSet<String> = (0..MESSAGES).map(body).collect();
    assert!(client.take_all(&BACKLOG, MESSAGES).await == expected, "the backlog is not as it was published");
}

/// The files that were set aside, with their lengths.
fn set_aside(disk: &SimulatedDisk) -> BTreeSet<(PathBuf, u64)> {
    disk.files().into_iter().filter(|(path, _)| path.to_string_lossy().contains("damaged-")).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_without_room_to_be_filled_anew_goes_on_once_its_volume_grows_and_keeps_what_it_set_aside() {
    in_time(async {
        let (mut cluster, disk) = without_room_to_be_filled().await;
        let before = set_aside(&disk);
        assert!(before.iter().map(|(_, bytes)| bytes).sum::<u64>() > 15 * MIB);
        disk.set_capacity(Some(2 * disk.used() + 4 * MIB));
        goes_on(&mut cluster).await;
        assert_eq!(set_aside(&disk), before);
    })
    .await;
}

/// What a person is to see in `ctl cluster` before the second broker gets a new volume: step 1 of "No room to be filled anew" in
/// docs/troubleshooting.md.
fn others_have_all(view: &ClusterView) -> bool {
    let others: BTreeSet<u64> = view.nodes.iter().filter(|node| node.ordinal != 1).map(|node| node.id).collect();
    let is_with_others = |shard: &ShardView| {
        let voters = &shard.voters & &others;
        let are_enough = voters.len() >= 2 || (shard.is_healthy() && voters == shard.voters);
        shard.leader.is_some() && voters.is_subset(&shard.in_sync) && are_enough
    };
    view.nodes.iter().all(|node| node.reachable) && view.shards.iter().all(is_with_others)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_without_room_to_be_filled_anew_is_filled_on_a_new_volume() {
    in_time(async {
        let (mut cluster, old) = without_room_to_be_filled().await;
        let before = set_aside(&old);
        cluster.until_view(0, others_have_all).await;

        // Killed first: a stop in order waits for the full disk, for up to half a minute.
        let retained = old.kill();
        cluster.stop(1).await;
        assert_eq!(set_aside(&retained), before, "it is on the volume that is retained");
        // The data does not fit on it twice either.
        let new = SimulatedDisk::new(4);
        new.set_capacity(Some(retained.used() + 4 * MIB));
        start_on(&mut cluster, 1, &new).await;
        goes_on(&mut cluster).await;
    })
    .await;
}
