//! Direct reply-to.

use std::time::Duration;

use ferrymq_amqp::{
    Settings,
    codec::{BasicCancel, BasicConsume, BasicGet, ChannelClose, Method, QueueDeclare, QueueDeclareOk},
};
use ferrymq_core::Memory;
use ferrymq_testkit::FakeBroker;
use tokio::time::timeout;

use crate::client::{Client, to_queue};

const PSEUDO_QUEUE: &str = "amq.rabbitmq.reply-to";
const REQUEST: &[u8] = b"\x02\x00\x15amq.rabbitmq.reply-to";

fn consume(tag: &str, no_ack: bool) -> BasicConsume {
    BasicConsume { queue: PSEUDO_QUEUE.into(), consumer_tag: tag.into(), no_ack, ..Default::default() }
}

/// Sends a request, and returns the address that it arrives with.
async fn request(client: &mut Client) -> String {
    client.declare(1, "q").await;
    assert!(matches!(client.ask(1, consume("r", true)).await, Method::BasicConsumeOk(_)));
    client.publish_as(1, to_queue("q"), REQUEST, b"?").await;
    client.ask(1, BasicGet { no_ack: true, ..Default::default() }).await;
    String::from_utf8(client.content(1).await.properties[3..].to_vec()).unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_reply_reaches_the_channel_that_asked_until_its_consumer_goes() {
    for end in [Method::from(BasicCancel { consumer_tag: "r".into(), nowait: false }), ChannelClose::default().into()] {
        let broker = FakeBroker::new();
        let mut client = Client::with_channel(&broker).await;
        let mut server = Client::with_channel(&broker).await;
        let address = request(&mut client).await;
        for name in [PSEUDO_QUEUE, &address] {
            let declared = server.ask(1, QueueDeclare { queue: name.into(), ..Default::default() }).await;
            assert_eq!(declared, QueueDeclareOk { queue: name.into(), message_count: 0, consumer_count: 1 }.into());
        }
        server.publish(1, &address, b"!").await;
        let (deliver, body) = client.delivery(1).await;
        assert_eq!((&*deliver.consumer_tag, deliver.delivery_tag, &body[..]), ("r", 2, &b"!"[..]));
        client.ask(1, end).await;
        server.send(1, QueueDeclare { queue: address.into(), ..Default::default() }).await;
        assert_eq!(server.channel_closed(1).await.0, 404);
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_needs_one_consumer_that_does_not_acknowledge() {
    let broker = FakeBroker::new();
    let mut client = Client::with_channel(&broker).await;
    client.publish_as(1, to_queue("q"), REQUEST, b"?").await;
    assert_eq!(client.precondition_failed(1).await, "fast reply consumer does not exist");
    client.open(2).await;
    client.send(2, consume("r", false)).await;
    assert_eq!(client.precondition_failed(2).await, "reply consumer cannot acknowledge");
    client.open(3).await;
    client.ask(3, consume("r", true)).await;
    client.send(3, consume("s", true)).await;
    assert_eq!(client.precondition_failed(3).await, "reply consumer already set");
}

#[tokio::test(start_paused = true)]
async fn replies_to_a_client_that_does_not_read_are_dropped_beyond_its_memory() {
    let (broker, memory) = (FakeBroker::new(), Memory::new(1 << 20));
    let mut client =
        Client::with_small_socket(&broker, Settings { memory: memory.clone(), ..Default::default() }).await;
    let address = request(&mut client).await;
    let mut server = Client::with_channel(&broker).await;
    for _ in 0..50 {
        server.publish(1, &address, &[0; 100_000]).await;
    }
    server.sync(1).await;
    let mut arrived = 0;
    while timeout(Duration::from_secs(1), client.delivery(1)).await.is_ok() {
        arrived += 1;
    }
    assert_eq!((arrived, memory.taken()), (6, 0));
    server.publish(1, &address, b"later").await;
    assert_eq!(client.delivered(1).await.1, "later");
}
