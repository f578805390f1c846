//! Transactions.

use ferrymq_amqp::{
    Settings,
    codec::{
        BasicAck, BasicPublish, BasicReject, ChannelClose, ConfirmSelect, FrameKind, Method, TxCommit, TxCommitOk,
        TxRollback, TxRollbackOk, TxSelect, TxSelectOk, Value,
    },
};
use ferrymq_core::{Memory, Refusal};
use ferrymq_testkit::FakeBroker;

use crate::{
    client::{Client, to_queue, with_headers},
    failures::with_delivery,
};

const ACK: BasicAck = BasicAck { delivery_tag: 1, multiple: false };

/// Returns a client that has acknowledged a message of `q` and published one to `out`, and has not committed.
async fn uncommitted(broker: &FakeBroker) -> Client {
    let mut client = with_delivery(broker).await;
    client.declare(1, "out").await;
    assert_eq!(client.ask(1, TxSelect {}).await, TxSelectOk {}.into());
    client.send(1, ACK).await;
    client.publish(1, "out", b"m").await;
    client.sync(1).await;
    client
}

fn depths(broker: &FakeBroker) -> [(usize, usize); 2] {
    ["q", "out"].map(|queue| broker.depth(queue).unwrap())
}

#[tokio::test(start_paused = true)]
async fn nothing_takes_effect_or_frees_prefetch_before_the_commit() {
    let broker = FakeBroker::new();
    let mut client = uncommitted(&broker).await;
    client.consume(1, "q", "other").await;
    client.sync(1).await;
    assert_eq!(depths(&broker), [(0, 2), (0, 0)]);
    assert_eq!(client.ask(1, TxCommit {}).await, TxCommitOk {}.into());
    assert_eq!(client.delivered(1).await, (2, "2".into()));
    assert_eq!(depths(&broker), [(0, 1), (1, 0)]);
}

#[tokio::test(start_paused = true)]
async fn a_rollback_drops_publishes_and_makes_deliveries_unsettled_again() {
    let broker = FakeBroker::new();
    let mut client = uncommitted(&broker).await;
    assert_eq!(client.ask(1, TxRollback {}).await, TxRollbackOk {}.into());
    assert_eq!(client.ask(1, TxCommit {}).await, TxCommitOk {}.into());
    assert_eq!(depths(&broker), [(1, 1), (0, 0)]);
    client.send(1, BasicReject { delivery_tag: 1, requeue: true }).await;
    assert_eq!(client.ask(1, TxCommit {}).await, TxCommitOk {}.into());
    assert_eq!(client.delivered(1).await, (2, "1".into()));
}

#[tokio::test(start_paused = true)]
async fn a_channel_that_is_closed_rolls_back() {
    // A second acknowledgement closes it too.
    for method in [Method::from(ChannelClose::default()), ACK.into()] {
        let broker = FakeBroker::new();
        uncommitted(&broker).await.ask(1, method).await;
        assert_eq!(depths(&broker), [(2, 0), (0, 0)]);
    }
}

#[tokio::test(start_paused = true)]
async fn returns_come_before_commit_ok() {
    let broker = FakeBroker::new();
    let mut client = uncommitted(&broker).await;
    for (queue, mandatory) in [("dropped", false), ("out", true), ("returned", true)] {
        client.publish_as(1, BasicPublish { mandatory, ..to_queue(queue) }, &[], queue.as_bytes()).await;
    }
    assert!(matches!(client.ask(1, TxCommit {}).await, Method::BasicReturn(_)));
    assert_eq!(client.content(1).await.body, b"returned");
    assert_eq!(client.method(1).await, TxCommitOk {}.into());
}

#[tokio::test(start_paused = true)]
async fn a_missing_exchange_or_right_closes_the_channel_and_nothing_takes_effect() {
    for code in [404, 403] {
        let broker = FakeBroker::new();
        let mut client = uncommitted(&broker).await;
        if code == 403 {
            broker.forbid_publishes();
        }
        client.publish_as(1, BasicPublish { exchange: "none".into(), ..Default::default() }, &[], b"m").await;
        client.send(1, TxCommit {}).await;
        assert_eq!(client.channel_closed(1).await.0, code);
        assert_eq!(depths(&broker), [(2, 0), (0, 0)]);
    }
}

#[tokio::test(start_paused = true)]
async fn an_unknown_outcome_closes_the_connection() {
    let broker = FakeBroker::new();
    let mut client = uncommitted(&broker).await;
    broker.refuse_commits(Refusal::Unavailable { reason: "no leader".into() });
    client.send(1, TxCommit {}).await;
    assert_eq!(client.connection_closed().await.0, 541);
}

#[tokio::test(start_paused = true)]
async fn a_channel_has_transactions_or_confirms() {
    let (tx, confirm) = (Method::from(TxSelect {}), Method::from(ConfirmSelect::default()));
    for (first, second, sentence) in [
        (&tx, confirm.clone(), "cannot switch from tx to confirm mode"),
        (&confirm, tx.clone(), "cannot switch from confirm to tx mode"),
        (&confirm, TxCommit {}.into(), "channel is not transactional"),
        (&confirm, TxRollback {}.into(), "channel is not transactional"),
    ] {
        let broker = FakeBroker::new();
        let mut client = Client::with_channel(&broker).await;
        client.ask(1, first.clone()).await;
        client.send(1, second).await;
        assert_eq!(client.precondition_failed(1).await, sentence);
    }
}

#[tokio::test(start_paused = true)]
async fn heartbeats_and_other_channels_go_on_while_a_commit_waits() {
    let broker = FakeBroker::new();
    let mut client = Client::unspoken(&broker, Settings::default(), 4096);
    client.log_in("guest", "guest").await;
    client.tune(0, 0, 2).await;
    client.method(0).await;
    client.open(1).await;
    client.ask(1, TxSelect {}).await;
    broker.block("low on disk");
    client.publish(1, "q", b"m").await;
    client.send(1, TxCommit {}).await;
    assert!(matches!(client.method(0).await, Method::ConnectionBlocked(_)));
    for _ in 0..10 {
        assert_eq!(client.any_frame().await.unwrap().kind, FrameKind::Heartbeat);
    }
    client.open(2).await;
    broker.release_publishes();
    assert_eq!(client.method(1).await, TxCommitOk {}.into());
}

#[tokio::test(start_paused = true)]
async fn a_transaction_is_bounded_in_messages_and_in_bytes() {
    for (messages, body) in [(65_536, Vec::new()), (16, vec![0; 1 << 20])] {
        let broker = FakeBroker::new();
        let mut client = Client::with_channel(&broker).await;
        client.ask(1, TxSelect {}).await;
        for _ in 0..messages {
            client.publish(1, "", &body).await;
        }
        client.sync(1).await;
        client.publish(1, "", b"m").await;
        assert_eq!(
            client.precondition_failed(1).await,
            "a transaction takes at most 65536 messages and 16777216 bytes; commit more often"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn transactions_never_wait_for_memory_and_keep_none_from_publishers() {
    let (memory, apart) = (Memory::new(1 << 20), Memory::new(1 << 20));
    let settings = Settings { memory: memory.clone(), memory_of_transactions: apart.clone(), ..Default::default() };
    let mut client = Client::connected_with(&FakeBroker::new(), settings, 1 << 20).await;
    for channel in [1, 2] {
        client.open(channel).await;
        client.ask(channel, TxSelect {}).await;
        client.publish(channel, "q", &vec![0; 2 << 20]).await;
    }
    assert_eq!(client.channel_closed(2).await.0, 506);
    assert_eq!((memory.taken(), apart.taken() >> 20), (0, 2));
    assert_eq!(client.ask(1, TxCommit {}).await, TxCommitOk {}.into());
    assert_eq!(apart.taken(), 0);
}

#[tokio::test(start_paused = true)]
async fn small_transactions_go_on_beside_one_that_has_all_memory_and_no_delivery_fails_for_lack_of_it() {
    let broker = FakeBroker::new();
    let settings = Settings { memory_of_transactions: Memory::new(1 << 20), ..Default::default() };
    let mut client = Client::connected_with(&broker, settings, 1 << 20).await;
    for channel in [1, 2] {
        client.open(channel).await;
        client.ask(channel, TxSelect {}).await;
    }
    client.declare(1, "q").await;
    client.publish(1, "q", &vec![0; 2 << 20]).await;
    for _ in 0..2 {
        client.publish(2, "q", &[0; 20_000]).await;
        assert_eq!(client.ask(2, TxCommit {}).await, TxCommitOk {}.into());
    }
    client.consume(2, "q", "c").await;
    for (_, body) in [client.delivery(2).await, client.delivery(2).await] {
        client.publish(2, "q", &body).await;
    }
    assert_eq!(client.channel_closed(2).await.0, 506);
    assert_eq!((broker.failures(), broker.depth("q")), (vec![], Some((2, 0))));
}

#[tokio::test(start_paused = true)]
async fn the_memory_of_routing_keys_counts_towards_the_bound_of_a_transaction() {
    let mut client = Client::with_channel(&FakeBroker::new()).await;
    client.ask(1, TxSelect {}).await;
    let properties = with_headers(&[("BCC", Value::Array(vec!["".into(); 4096]))]);
    for _ in 0..64 {
        client.publish_as(1, to_queue("q"), &properties, b"").await;
    }
    client.send(1, TxRollback {}).await;
    assert!(client.precondition_failed(1).await.starts_with("a transaction takes at most"));
}
