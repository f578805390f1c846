//! Which deliveries count against the delivery limit.

use ferrymq_amqp::{
    Settings,
    codec::{
        BasicAck, BasicCancel, BasicNack, BasicQos, BasicRecover, BasicReject, ChannelClose, ChannelOpen,
        ConnectionClose, Method, QueueDeclare, TxCommit, TxSelect,
    },
};
use ferrymq_core::{Memory, Refusal};
use ferrymq_testkit::FakeBroker;

use crate::client::Client;

/// Returns a client that has got the first of two messages of `q`, with a shared prefetch of one.
pub(crate) async fn with_delivery(broker: &FakeBroker) -> Client {
    let mut client = Client::with_channel(broker).await;
    client.declare(1, "q").await;
    client.publish(1, "q", b"1").await;
    client.publish(1, "q", b"2").await;
    client.ask(1, BasicQos { prefetch_count: 1, global: true, ..Default::default() }).await;
    client.consume(1, "q", "c").await;
    client.delivered(1).await;
    client
}

#[tokio::test(start_paused = true)]
async fn a_reject_and_a_close_count_and_a_nack_and_a_recover_do_not() {
    let cases: [(u16, Method, &[u64]); 5] = [
        (1, BasicReject { delivery_tag: 1, requeue: true }.into(), &[0]),
        (1, ChannelClose::default().into(), &[0]),
        (0, ConnectionClose::default().into(), &[0]),
        (1, BasicNack { delivery_tag: 1, multiple: false, requeue: true }.into(), &[]),
        (1, BasicRecover { requeue: true }.into(), &[]),
    ];
    for (channel, method, failures) in cases {
        let broker = FakeBroker::new();
        let mut client = with_delivery(&broker).await;
        // The message for this consumer waits for room, and is not sent.
        client.consume(1, "q", "other").await;
        client.ask(channel, method.clone()).await;
        assert_eq!(broker.failures(), failures, "{method:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn only_what_was_written_fails_with_a_lost_connection() {
    let broker = FakeBroker::new();
    let mut client = Client::with_small_socket(&broker, Settings::default()).await;
    client.declare(1, "q").await;
    for _ in 0..3 {
        client.publish(1, "q", &[0; 50_000]).await;
    }
    client.consume(1, "q", "c").await;
    client.method(1).await;
    drop(client.socket);
    client.server.await.unwrap();
    assert_eq!((broker.failures(), broker.depth("q")), (vec![0], Some((3, 0))));
}

#[tokio::test(start_paused = true)]
async fn nothing_fails_because_the_broker_stops() {
    let broker = FakeBroker::new();
    let client = with_delivery(&broker).await;
    client.shutdown.send_replace(true);
    assert_eq!(client.connection_closed().await.0, 320);
    assert_eq!((broker.failures(), broker.depth("q")), (vec![], Some((2, 0))));
}

#[tokio::test(start_paused = true)]
async fn nothing_fails_because_another_shard_has_no_leader() {
    let broker = FakeBroker::new();
    let mut client = with_delivery(&broker).await;
    broker.refuse_commits(Refusal::Unavailable { reason: "no leader".into() });
    client.ask(1, TxSelect {}).await;
    client.publish(1, "out", b"m").await;
    client.send(1, TxCommit {}).await;
    assert_eq!(client.connection_closed().await.0, 541);
    assert_eq!((broker.failures(), broker.depth("q")), (vec![], Some((2, 0))));
}

#[tokio::test(start_paused = true)]
async fn nothing_fails_because_a_queue_refuses_a_commit() {
    let broker = FakeBroker::new();
    let mut client = with_delivery(&broker).await;
    broker.refuse_commits(Refusal::Precondition { reason: "a queue is full".into() });
    client.ask(1, TxSelect {}).await;
    client.publish(1, "out", b"m").await;
    client.send(1, TxCommit {}).await;
    assert_eq!(client.channel_closed(1).await.0, 406);
    assert_eq!((broker.failures(), broker.depth("q")), (vec![], Some((2, 0))));
}

#[tokio::test(start_paused = true)]
async fn a_rejection_counts_before_its_queue_goes_with_the_consumer() {
    let cancel = BasicCancel { consumer_tag: "c".into(), nowait: false };
    for end in [Method::from(cancel), ChannelClose::default().into()] {
        let broker = FakeBroker::new();
        let mut client = Client::with_channel(&broker).await;
        client.ask(1, QueueDeclare { queue: "q".into(), auto_delete: true, ..Default::default() }).await;
        client.publish(1, "q", b"m").await;
        client.consume(1, "q", "c").await;
        client.delivered(1).await;
        client.send(1, BasicReject { delivery_tag: 1, requeue: true }).await;
        client.ask(1, end).await;
        assert_eq!(broker.failures(), [0]);
    }
}

/// Returns a client that holds both messages of `q`, and has a publish in its open transaction.
async fn with_prefetched(broker: &FakeBroker) -> Client {
    let mut client = Client::with_channel(broker).await;
    client.declare(1, "q").await;
    client.publish(1, "q", b"1").await;
    client.publish(1, "q", b"2").await;
    client.consume(1, "q", "c").await;
    client.delivered(1).await;
    client.delivered(1).await;
    client.ask(1, TxSelect {}).await;
    client.publish(1, "out", b"m").await;
    client
}

#[tokio::test(start_paused = true)]
async fn a_prefetched_message_does_not_fail_for_a_forbidden_commit_that_settles_another() {
    for settles in [true, false] {
        let broker = FakeBroker::new();
        let mut client = with_prefetched(&broker).await;
        broker.refuse_commits(Refusal::Forbidden { reason: "an internal exchange".into() });
        if settles {
            client.send(1, BasicAck { delivery_tag: 1, multiple: false }).await;
        }
        client.send(1, TxCommit {}).await;
        assert_eq!(client.channel_closed(1).await.0, 403);
        assert_eq!((broker.failures().contains(&1), broker.depth("q")), (!settles, Some((2, 0))));
    }
}

#[tokio::test(start_paused = true)]
async fn nothing_fails_because_a_client_gives_up_a_commit_that_waits() {
    let broker = FakeBroker::new();
    let mut client = with_prefetched(&broker).await;
    broker.block("low on disk");
    client.send(1, BasicAck { delivery_tag: 1, multiple: false }).await;
    client.send(1, TxCommit {}).await;
    assert!(matches!(client.method(0).await, Method::ConnectionBlocked(_)));
    drop(client.socket);
    client.server.await.unwrap();
    assert_eq!((broker.failures(), broker.depth("q")), (vec![], Some((2, 0))));
}

#[tokio::test(start_paused = true)]
async fn nothing_fails_because_a_client_gives_up_a_publish_that_waits() {
    for has_alarm in [true, false] {
        let broker = FakeBroker::new();
        let mut client = with_delivery(&broker).await;
        if has_alarm {
            broker.block("low on disk");
        } else {
            broker.hold_publishes();
        }
        client.publish(1, "out", b"m").await;
        client.send(1, BasicAck { delivery_tag: 1, multiple: false }).await;
        drop(client.socket);
        client.server.await.unwrap();
        assert_eq!((broker.failures(), broker.depth("q")), (vec![], Some((2, 0))));
    }
}

#[tokio::test(start_paused = true)]
async fn nothing_fails_because_a_blocked_client_closes_its_other_channel() {
    let broker = FakeBroker::new();
    let mut client = with_delivery(&broker).await;
    client.open(2).await;
    broker.block("low on disk");
    client.publish(2, "out", b"m").await;
    assert!(matches!(client.method(0).await, Method::ConnectionBlocked(_)));
    client.ask(1, ChannelClose::default()).await;
    assert_eq!((broker.failures(), broker.depth("q")), (vec![], Some((2, 0))));
}

#[tokio::test(start_paused = true)]
async fn nothing_fails_because_the_broker_has_no_memory_for_another_channel() {
    let broker = FakeBroker::new();
    let settings = Settings { memory_of_channels: Memory::new(2 * 10 * 2048), ..Settings::default() };
    let mut client = Client::connected_with(&broker, settings, 1 << 20).await;
    for channel in 1..=16 + 10 {
        client.open(channel).await;
    }
    client.declare(1, "q").await;
    client.publish(1, "q", b"m").await;
    client.consume(1, "q", "c").await;
    client.delivered(1).await;
    client.send(27, ChannelOpen::default()).await;
    assert_eq!(client.connection_closed().await.0, 530);
    assert_eq!((broker.failures(), broker.depth("q")), (vec![], Some((1, 0))));
}

#[tokio::test(start_paused = true)]
async fn nothing_fails_because_the_broker_has_no_room_for_another_queue() {
    for (reason, failures) in [
        ("no memory for more exchanges and queues; delete some, or give the brokers more memory", vec![]),
        ("cannot declare queue 'retry': queue limit in vhost '/' (1) is reached", vec![]),
        ("an argument is invalid", vec![0]),
    ] {
        let broker = FakeBroker::new();
        let mut client = with_delivery(&broker).await;
        broker.refuse_queues(Refusal::Precondition { reason: reason.into() });
        client.send(1, QueueDeclare { queue: "retry".into(), ..Default::default() }).await;
        assert_eq!(client.precondition_failed(1).await, reason);
        assert_eq!((broker.failures(), broker.depth("q")), (failures, Some((2, 0))), "{reason}");
    }
}
