//! The queues of a Topic get every attribute, and a policy, while a client is connected; each acts, and is changed again.

use std::time::Duration;

use ferrymq_api::{MessageQueue, Topic};
use futures::StreamExt as _;
use lapin::options::{BasicGetOptions, BasicPublishOptions, BasicRejectOptions, ConfirmSelectOptions};
use lapin::types::FieldTable;
use lapin::{BasicProperties, Channel, Consumer};

use crate::traffic::{connect, messages_at};
use crate::world::{READY, THREE_BROKERS, World, until};

/// How long an attribute may take to act, on a busy machine.
const ACTS: Duration = Duration::from_secs(30);

/// Each queue, and the attributes that it gets. Its name is its routing key.
const QUEUES: [(&str, &str); 11] = [
    ("dead", ""),
    ("unused", "expires: 1h"),
    ("stack", "order: lifo"),
    ("urgent", "maxPriority: 5"),
    ("full", "maxLength: 2, overflow: reject-publish"),
    ("small", "maxLengthBytes: '2'"),
    ("capped", "maxLength: 10"),
    ("brief", "messageTtl: 100ms, deadLetter: {exchange: rules, routingKey: dead, strategy: at-least-once}"),
    ("poison", "deliveryLimit: 1, deadLetter: {exchange: rules, routingKey: dead}"),
    ("later", "delay: 2s"),
    ("single", "singleActiveConsumer: true, consumerTimeout: 3s"),
];

#[tokio::test]
#[ignore = "needs a Kubernetes: cargo xtask test kubernetes"]
async fn attributes_and_policies_act_and_are_changed_live() {
    let world = World::with_cluster("attributes").await;
    let pods = world.uids().await;
    world.apply(&topic(QUEUES.map(|(name, _)| (name, ""))));
    world.wait_ready("topic/rules", READY);
    // This one connection lasts through calls of kubectl, which block the thread: it does without short heartbeats.
    let uri = world.brokers().await[0].uri.replace("heartbeat=2", "heartbeat=60");
    let link = until("a broker to answer", READY, async || connect(&uri).await).await;
    let channel = &link.channel;
    channel.confirm_select(ConfirmSelectOptions::default()).await.expect("confirms are turned on");
    delivers(channel, "stack", "abc").await;

    world.apply(&cluster(1));
    world.apply(&topic(QUEUES));
    world.condition::<MessageQueue>("orders", "VirtualHostsInSync", ("True", "Declared"), READY).await;
    let words = "queue capped has maxLength 1 instead of 10: see policy cap";
    world.condition_saying::<Topic>("rules", "AttributesInForce", ("False", "Overridden"), words, READY).await;
    world.wait_ready("topic/rules", READY);
    for (queue, expected) in [("stack", "cba"), ("urgent", "cba"), ("full", "ab"), ("small", "bc"), ("capped", "c")] {
        delivers(channel, queue, expected).await;
    }
    dead_letters_arrive(channel).await;
    messages_are_delayed(channel).await;
    a_silent_consumer_is_replaced(channel).await;

    publish(channel, "unused", "a").await;
    world.apply(&cluster(2));
    world.apply(&topic(QUEUES).replace("lifo", "fifo").replace("expires: 1h", "expires: 3s"));
    delivers(channel, "stack", "abc").await;
    delivers(channel, "capped", "bc").await;
    // To count its messages would be a use of the queue.
    until("the unused queue to expire", ACTS, async || {
        let events = world.kubectl(&["get", "events", "--field-selector=reason=TopicDrifted"]);
        events.contains("unused").then_some(())
    })
    .await;
    let left = until("it to be declared again", ACTS, async || messages_at(&world, 0, "unused").await).await;
    assert_eq!(left, 0);
    assert_eq!(world.uids().await, pods, "no broker was restarted");
    link.close().await;
}

fn cluster(max_length: u32) -> String {
    let policy = format!("{{name: cap, pattern: '^capped$', applyTo: queues, maxLength: {max_length}}}");
    format!("{THREE_BROKERS}  virtualHosts: [{{name: '/', policies: [{policy}]}}]\n")
}

fn topic(queues: [(&str, &str); QUEUES.len()]) -> String {
    let queues = queues.map(|(name, attributes)| format!("{{name: {name}, {attributes}}}")).join(", ");
    format!(
        "
apiVersion: ferrymq.io/v1alpha1
kind: Topic
metadata: {{name: rules}}
spec: {{cluster: orders, type: direct, queues: [{queues}]}}
"
    )
}

/// Waits until a queue delivers this of the messages a, b and c. A shard gets new attributes a moment after the catalogue.
async fn delivers(channel: &Channel, queue: &str, expected: &str) {
    until(&format!("queue {queue} to deliver {expected}"), ACTS, async || {
        publish(channel, queue, "abc").await;
        (drain(channel, queue).await == expected).then_some(())
    })
    .await;
}

async fn dead_letters_arrive(channel: &Channel) {
    until("a message to expire", ACTS, async || {
        // One that came before the time to live would stay at the head.
        drain(channel, "brief").await;
        publish(channel, "brief", "e").await;
        let arrives = until("its dead letter", ACTS, async || drain(channel, "dead").await.contains('e').then_some(()));
        tokio::time::timeout(ACTS / 6, arrives).await.ok()
    })
    .await;
    publish(channel, "poison", "p").await;
    until("a message to pass the delivery limit", ACTS, async || {
        let got = channel.basic_get("poison".into(), BasicGetOptions { no_ack: false }).await;
        if let Some(got) = got.expect("the queue is read") {
            got.delivery.acker.reject(BasicRejectOptions { requeue: true }).await.expect("it is rejected");
        }
        drain(channel, "dead").await.contains('p').then_some(())
    })
    .await;
}

async fn messages_are_delayed(channel: &Channel) {
    until("a message to be held back", ACTS, async || {
        publish(channel, "later", "a").await;
        drain(channel, "later").await.is_empty().then_some(())
    })
    .await;
    until("it to be due", ACTS, async || (drain(channel, "later").await == "a").then_some(())).await;
}

/// The first consumer gets all messages and acknowledges none; after its timeout the second one gets them.
async fn a_silent_consumer_is_replaced(channel: &Channel) {
    let mut consumers: Vec<Consumer> = Vec::new();
    for tag in ["first", "second"] {
        let consumer =
            channel.basic_consume("single".into(), tag.into(), Default::default(), FieldTable::default()).await;
        consumers.push(consumer.expect("the queue is consumed"));
    }
    publish(channel, "single", "ab").await;
    for (consumer, redelivered) in consumers.iter_mut().zip([false, true]) {
        for _ in 0..2 {
            let next = tokio::time::timeout(ACTS, consumer.next()).await.expect("a message comes in time");
            let delivery = next.expect("the consumer is not cancelled yet").expect("the channel is open");
            assert_eq!(delivery.redelivered, redelivered);
            if redelivered {
                delivery.ack(Default::default()).await.expect("it is acknowledged");
            }
        }
    }
}

/// Publishes each letter as a message, with rising priorities, and waits for its ack or nack.
async fn publish(channel: &Channel, queue: &str, letters: &str) {
    for (body, priority) in letters.as_bytes().chunks(1).zip(1_u8..) {
        let (options, properties) =
            (BasicPublishOptions::default(), BasicProperties::default().with_priority(priority));
        let published = channel.basic_publish("rules".into(), queue.into(), options, body, properties).await;
        published.expect("it is published").await.expect("it is answered");
    }
}

/// Takes all messages that are ready, and returns their bodies in order.
async fn drain(channel: &Channel, queue: &str) -> String {
    let mut bodies = String::new();
    loop {
        let got = channel.basic_get(queue.into(), BasicGetOptions { no_ack: true }).await;
        let Some(got) = got.expect("the queue is read") else { return bodies };
        bodies.push_str(&String::from_utf8_lossy(&got.delivery.data));
    }
}
