//! What the register shows of a connection.

use ferrymq_amqp::{
    Settings,
    codec::{BasicAck, BasicCancel, BasicQos, ChannelClose},
};
use ferrymq_overseer::{Channel, ClientFilter, ClientTotals, Query, Scope};
use ferrymq_testkit::FakeBroker;

use crate::client::{Client, closed};

async fn channel(settings: &Settings) -> Channel {
    settings.register.channels(&Query::default(), &ClientFilter::default()).await.unwrap().rows.remove(0)
}

#[tokio::test(start_paused = true)]
async fn the_register_knows_all_that_the_client_was_told() {
    let (broker, settings) = (FakeBroker::new(), Settings::default());
    let (register, query, filter) = (&settings.register, Query::default(), ClientFilter::default());
    let mut client = Client::with_small_socket(&broker, settings.clone()).await;
    let connection = register.connections(&query, &filter).await.unwrap().rows.remove(0);
    assert_eq!((connection.origin.user.as_str(), connection.channels), ("guest", 1));
    assert_eq!(connection.client_properties["capabilities"]["connection.blocked"].as_bool(), Some(true));
    assert!(connection.received_bytes > 0 && connection.sent_bytes > 0);

    client.declare(1, "q").await;
    client.ask(1, BasicQos { prefetch_count: 5, ..Default::default() }).await;
    client.consume(1, "q", "c").await;
    let consumer = register.consumers(&query, &filter).await.unwrap().rows.remove(0);
    assert_eq!((consumer.tag.as_str(), consumer.queue.as_str(), consumer.prefetch), ("c", "q", 5));

    client.publish(1, "q", b"m").await;
    client.delivered(1).await;
    let busy = channel(&settings).await;
    assert_eq!((busy.published, busy.delivered, busy.unacknowledged, busy.consumers), (1, 1, 1, 1));
    assert!(busy.oldest_delivery_at.unwrap().abs_diff(ferrymq_overseer::now()) < 60_000);

    client.send(1, BasicAck { delivery_tag: 1, multiple: false }).await;
    client.ask(1, BasicCancel { consumer_tag: "c".into(), nowait: false }).await;
    let idle = channel(&settings).await;
    assert_eq!((idle.unacknowledged, idle.oldest_delivery_at, idle.consumers), (0, None, 0));

    client.ask(1, ChannelClose::default()).await;
    assert_eq!(register.totals(&Scope::All), ClientTotals { connections: 1, channels: 0, consumers: 0 });
    drop(client.socket);
    client.server.await.unwrap();
    assert_eq!(register.totals(&Scope::All), ClientTotals::default());
}

#[tokio::test(start_paused = true)]
async fn a_client_that_does_not_read_is_shown_and_can_be_closed() {
    let (broker, settings) = (FakeBroker::new(), Settings::default());
    let mut client = Client::with_small_socket(&broker, settings.clone()).await;
    client.declare(1, "q").await;
    client.publish(1, "q", &vec![0; 100_000]).await;
    client.consume(1, "q", "c").await;
    // It reads `basic.deliver`, and leaves the body.
    client.method(1).await;
    assert_eq!(channel(&settings).await.unacknowledged, 1);
    assert_eq!(settings.register.close(&ClientFilter::default(), "stuck"), 1);
    client.server.await.unwrap();
    assert_eq!((broker.depth("q"), broker.failures()), (Some((1, 0)), vec![]));
}

#[tokio::test(start_paused = true)]
async fn a_closed_client_is_told_the_reason_and_is_counted() {
    let (broker, settings) = (FakeBroker::new(), Settings::default());
    let client = Client::with_small_socket(&broker, settings.clone()).await;
    let counts = &settings.counts;
    let totals = || {
        [counts.connections_opened(), counts.connections_closed(), counts.channels_opened(), counts.channels_closed()]
    };
    assert_eq!(totals(), [1, 0, 1, 0]);
    settings.register.close(&ClientFilter::default(), "moving");
    let text = "CONNECTION_FORCED - broker forced connection closure with reason 'moving'";
    assert_eq!(client.connection_closed().await, closed(320, text));
    assert_eq!(totals(), [1, 1, 1, 1]);
}
