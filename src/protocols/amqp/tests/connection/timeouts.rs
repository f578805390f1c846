//! Consumer timeouts.

use std::time::Duration;

use ferrymq_amqp::codec::{BasicAck, BasicCancel, BasicConsume, BasicGet, QueueDeclare, Table, TxSelect, Value};
use ferrymq_testkit::FakeBroker;
use tokio::time::{Instant, timeout};

use crate::client::Client;

const TIMED_OUT: &str = "delivery acknowledgement on channel 1 timed out. Timeout value used: 10000 ms";

fn seconds(seconds: i32) -> Table {
    Table::default().with("x-consumer-timeout", Value::I32(seconds * 1000))
}

/// Returns a client that has declared `q` with a timeout of ten seconds, and published a message.
async fn with_queue(broker: &FakeBroker) -> Client {
    let mut client = Client::with_channel(broker).await;
    client.ask(1, QueueDeclare { queue: "q".into(), arguments: seconds(10), ..Default::default() }).await;
    client.publish(1, "q", b"m").await;
    client
}

#[tokio::test(start_paused = true)]
async fn a_late_consumer_is_cancelled_and_its_late_acknowledgement_is_ignored() {
    for (arguments, after) in [(Table::default(), 10), (seconds(3), 3), (seconds(30), 30)] {
        let broker = FakeBroker::new();
        let mut client = with_queue(&broker).await;
        client.ask(1, BasicConsume { consumer_tag: "c".into(), arguments, ..Default::default() }).await;
        client.delivered(1).await;
        let start = Instant::now();
        assert_eq!(client.method(1).await, BasicCancel { consumer_tag: "c".into(), nowait: true }.into());
        assert!((after..=after + 2).contains(&start.elapsed().as_secs()), "{:?}", start.elapsed());
        client.send(1, BasicAck { delivery_tag: 1, multiple: true }).await;
        client.sync(1).await;
        assert_eq!((broker.depth("q"), broker.failures()), (Some((1, 0)), vec![]));
    }
}

#[tokio::test(start_paused = true)]
async fn a_get_that_times_out_closes_the_channel() {
    let broker = FakeBroker::new();
    let mut client = with_queue(&broker).await;
    client.ask(1, BasicGet::default()).await;
    client.content(1).await;
    assert_eq!(client.precondition_failed(1).await, TIMED_OUT);
    assert_eq!((broker.depth("q"), broker.failures()), (Some((1, 0)), vec![]));
}

#[tokio::test(start_paused = true)]
async fn an_acknowledgement_that_is_not_committed_in_time_closes_the_channel() {
    let broker = FakeBroker::new();
    let mut client = with_queue(&broker).await;
    client.ask(1, TxSelect {}).await;
    client.consume(1, "q", "c").await;
    client.delivered(1).await;
    client.send(1, BasicAck { delivery_tag: 1, multiple: false }).await;
    assert_eq!(client.precondition_failed(1).await, TIMED_OUT);
    assert_eq!((broker.depth("q"), broker.failures()), (Some((1, 0)), vec![]));
}

#[tokio::test(start_paused = true)]
async fn an_acknowledgement_that_waits_for_the_broker_is_not_late() {
    let broker = FakeBroker::new();
    let mut client = with_queue(&broker).await;
    client.consume(1, "q", "c").await;
    client.delivered(1).await;
    broker.hold_publishes();
    client.publish(1, "nowhere", b"m").await;
    client.send(1, BasicAck { delivery_tag: 1, multiple: false }).await;
    assert!(timeout(Duration::from_secs(60), client.any_frame()).await.is_err());
    broker.release_publishes();
    client.sync(1).await;
    assert_eq!(broker.depth("q"), Some((0, 0)));
}
