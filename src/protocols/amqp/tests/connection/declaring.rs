//! Exchanges, queues, bindings, and what is refused about them.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use ferrymq_amqp::{
    Settings,
    codec::{
        BasicConsume, BasicPublish, ChannelClose, ChannelFlow, ChannelOpen, ConnectionClose, ExchangeBind,
        ExchangeDeclare, ExchangeDelete, ExchangeUnbind, Method, QueueBind, QueueDeclare, QueueDeclareOk, QueueDelete,
        QueueDeleteOk, QueuePurge, QueuePurgeOk, QueueUnbind, Table,
    },
};
use ferrymq_testkit::FakeBroker;
use tokio::{io::DuplexStream, time::timeout};

use crate::client::{Client, closed};

fn exchange(name: &str, kind: &str) -> ExchangeDeclare {
    ExchangeDeclare { exchange: name.to_owned().into(), kind: kind.to_owned().into(), ..Default::default() }
}

fn queue(name: &str) -> QueueDeclare {
    QueueDeclare { queue: name.to_owned().into(), ..Default::default() }
}

#[tokio::test]
async fn a_channel_is_opened_closed_and_opened_again() {
    let mut client = Client::with_channel(&FakeBroker::new()).await;
    assert!(matches!(client.ask(1, ChannelClose::default()).await, Method::ChannelCloseOk(_)));
    client.open(1).await;
    assert_eq!(
        client.ask(1, ChannelFlow { active: true }).await,
        Method::ChannelFlowOk(ferrymq_amqp::codec::ChannelFlowOk { active: true })
    );
}

#[tokio::test]
async fn what_is_wrong_on_a_channel_closes_it_and_leaves_the_others() {
    let mut client = Client::with_channel(&FakeBroker::new()).await;
    client.open(2).await;
    client.send(1, QueueDeclare { passive: true, ..queue("nothing") }).await;
    assert_eq!(client.channel_closed(1).await, closed(404, "NOT_FOUND - no queue 'nothing' in vhost '/'"));
    // Nothing is served there until the client agreed.
    client.send(1, queue("unheard")).await;
    client.publish(1, "unheard", b"unheard").await;
    client.sync(2).await;
    client.send(1, ferrymq_amqp::codec::ChannelCloseOk {}).await;
    client.open(1).await;
    client.send(1, QueueDeclare { passive: true, ..queue("unheard") }).await;
    assert_eq!(client.channel_closed(1).await.0, 404);
}

#[tokio::test]
async fn a_queue_is_declared_filled_purged_and_deleted() {
    let mut client = Client::with_channel(&FakeBroker::new()).await;
    client.declare(1, "q").await;
    client.publish(1, "q", b"1").await;
    client.publish(1, "q", b"2").await;
    let declared = QueueDeclareOk { queue: "q".into(), message_count: 2, consumer_count: 0 };
    assert_eq!(client.ask(1, queue("q")).await, declared.clone().into());
    assert_eq!(client.ask(1, QueueDeclare { passive: true, ..queue("q") }).await, declared.into());
    assert_eq!(client.ask(1, QueuePurge::default()).await, QueuePurgeOk { message_count: 2 }.into());
    client.publish(1, "q", b"3").await;
    assert_eq!(client.ask(1, QueueDelete::default()).await, QueueDeleteOk { message_count: 1 }.into());
}

#[tokio::test]
async fn an_empty_name_makes_the_broker_name_the_queue_and_stands_for_it_afterwards() {
    let mut client = Client::with_channel(&FakeBroker::new()).await;
    let Method::QueueDeclareOk(declared) = client.ask(1, queue("")).await else { panic!("not declared") };
    assert!(declared.queue.starts_with("amq.gen-"));
    let bind = QueueBind { exchange: "amq.direct".into(), ..Default::default() };
    assert!(matches!(client.ask(1, bind).await, Method::QueueBindOk(_)));
    let publish = ferrymq_amqp::codec::BasicPublish {
        exchange: "amq.direct".into(),
        routing_key: declared.queue.clone(),
        ..Default::default()
    };
    client.publish_as(1, publish, &[], b"by the queue's name").await;
    assert_eq!(client.ask(1, QueuePurge::default()).await, QueuePurgeOk { message_count: 1 }.into());
}

#[tokio::test]
async fn where_nothing_was_declared_an_empty_name_stands_for_nothing() {
    let mut client = Client::with_channel(&FakeBroker::new()).await;
    client.send(1, QueuePurge::default()).await;
    assert_eq!(client.channel_closed(1).await, closed(404, "NOT_FOUND - no previously declared queue"));
}

#[tokio::test]
async fn a_binding_routes_until_it_is_removed() {
    let mut client = Client::with_channel(&FakeBroker::new()).await;
    client.declare(1, "q").await;
    assert!(matches!(client.ask(1, exchange("logs", "topic")).await, Method::ExchangeDeclareOk(_)));
    let bind = QueueBind { exchange: "logs".into(), routing_key: "*.error".into(), ..Default::default() };
    assert!(matches!(client.ask(1, bind).await, Method::QueueBindOk(_)));
    let publish = |key: &'static str| ferrymq_amqp::codec::BasicPublish {
        exchange: "logs".into(),
        routing_key: key.into(),
        ..Default::default()
    };
    client.publish_as(1, publish("disk.error"), &[], b"!").await;
    client.publish_as(1, publish("disk.info"), &[], b".").await;
    let unbind = QueueUnbind { exchange: "logs".into(), routing_key: "*.error".into(), ..Default::default() };
    assert!(matches!(client.ask(1, unbind).await, Method::QueueUnbindOk(_)));
    client.publish_as(1, publish("net.error"), &[], b"!").await;
    assert_eq!(client.ask(1, QueuePurge::default()).await, QueuePurgeOk { message_count: 1 }.into());
    assert!(matches!(
        client.ask(1, ExchangeDelete { exchange: "logs".into(), ..Default::default() }).await,
        Method::ExchangeDeleteOk(_)
    ));
}

#[tokio::test]
async fn a_binding_between_exchanges_routes_until_it_is_removed() {
    let broker = FakeBroker::new();
    let mut client = Client::with_channel(&broker).await;
    client.declare(1, "q").await;
    client.ask(1, QueueBind { exchange: "amq.fanout".into(), ..Default::default() }).await;
    let bind = ExchangeBind { source: "amq.direct".into(), destination: "amq.fanout".into(), ..Default::default() };
    assert!(matches!(client.ask(1, bind.clone()).await, Method::ExchangeBindOk(_)));
    let publish = BasicPublish { exchange: "amq.direct".into(), ..Default::default() };
    client.publish_as(1, publish.clone(), &[], b"routed").await;
    let unbind = ExchangeUnbind { source: bind.source, destination: bind.destination, ..Default::default() };
    assert!(matches!(client.ask(1, unbind).await, Method::ExchangeUnbindOk(_)));
    client.publish_as(1, publish, &[], b"dropped").await;
    client.send(1, ExchangeBind { source: "amq.direct".into(), ..Default::default() }).await;
    assert_eq!(client.channel_closed(1).await.0, 403);
    assert_eq!(broker.depth("q"), Some((1, 0)));
}

#[tokio::test]
async fn only_open_channels_count_against_the_limit_of_a_user() {
    let broker = FakeBroker::new();
    broker.limit_channels(1);
    let mut client = Client::with_channel(&broker).await;
    client.ask(1, ChannelClose::default()).await;
    client.open(2).await;
    client.send(2, QueuePurge::default()).await;
    client.channel_closed(2).await;
    client.open(3).await;
    client.send(4, ChannelOpen::default()).await;
    assert_eq!(client.connection_closed().await, closed(530, "NOT_ALLOWED - channel limit (1) is reached"));
}

#[tokio::test]
async fn nowait_is_not_answered() {
    let mut client = Client::with_channel(&FakeBroker::new()).await;
    client.send(1, QueueDeclare { nowait: true, ..queue("q") }).await;
    client.send(1, ExchangeDeclare { nowait: true, ..exchange("x", "fanout") }).await;
    client.send(1, QueueBind { exchange: "x".into(), nowait: true, ..Default::default() }).await;
    client.send(1, QueuePurge { nowait: true, ..Default::default() }).await;
    client.send(1, QueueDelete { nowait: true, ..Default::default() }).await;
    client.send(1, ExchangeDelete { exchange: "x".into(), nowait: true, ..Default::default() }).await;
    client.sync(1).await;
}

#[tokio::test]
async fn refusals_are_said_as_rabbitmq_says_them() {
    let broker = FakeBroker::new();
    let mut owner = Client::with_channel(&broker).await;
    assert!(matches!(owner.ask(1, QueueDeclare { exclusive: true, ..queue("mine") }).await, Method::QueueDeclareOk(_)));
    owner.declare(1, "q").await;
    owner.publish(1, "q", b"there").await;
    owner.sync(1).await;
    let refused: Vec<(Method, u16, &str)> = vec![
        (
            QueueDeclare { durable: true, ..queue("q") }.into(),
            406,
            "PRECONDITION_FAILED - inequivalent arg 'durable' for queue 'q' in vhost '/': received 'true' but \
             current is 'false'",
        ),
        (
            queue("mine").into(),
            405,
            "RESOURCE_LOCKED - cannot obtain exclusive access to locked queue 'mine' in vhost '/'. It could be \
             originally declared on another connection or the exclusive property value does not match that of the \
             original declaration.",
        ),
        (queue("amq.own").into(), 403, "ACCESS_REFUSED - queue name 'amq.own' contains reserved prefix 'amq.*'"),
        (
            QueueDelete { queue: "q".into(), if_empty: true, ..Default::default() }.into(),
            406,
            "PRECONDITION_FAILED - queue 'q' in vhost '/' not empty",
        ),
        (
            QueueBind { queue: "q".into(), ..Default::default() }.into(),
            403,
            "ACCESS_REFUSED - operation not permitted on the default exchange",
        ),
        (
            QueueBind { queue: "q".into(), exchange: "none".into(), ..Default::default() }.into(),
            404,
            "NOT_FOUND - no exchange 'none' in vhost '/'",
        ),
        (
            ExchangeDeclare { passive: true, ..exchange("none", "") }.into(),
            404,
            "NOT_FOUND - no exchange 'none' in vhost '/'",
        ),
        (
            exchange("amq.topic", "direct").into(),
            406,
            "PRECONDITION_FAILED - inequivalent arg 'type' for exchange 'amq.topic' in vhost '/': received 'direct' \
             but current is 'topic'",
        ),
        (
            QueueDeclare { arguments: Table::default().with("x-queue-type", "lifo"), ..queue("typed") }.into(),
            406,
            "PRECONDITION_FAILED - invalid arg 'x-queue-type' for queue 'typed' in vhost '/': \"unsupported queue \
             type 'lifo'\"",
        ),
        (
            BasicConsume { queue: "none".into(), ..Default::default() }.into(),
            404,
            "NOT_FOUND - no queue 'none' in vhost '/'",
        ),
    ];
    let mut client = Client::with_channel(&broker).await;
    for (channel, (method, code, text)) in (2..).zip(refused) {
        client.open(channel).await;
        client.send(channel, method).await;
        assert_eq!(client.channel_closed(channel).await, closed(code, text));
    }
}

#[tokio::test]
async fn what_is_not_there_is_refused_with_a_sentence() {
    let refused: Vec<(Method, &str)> = vec![
        (ChannelFlow { active: false }.into(), "NOT_IMPLEMENTED - active=false"),
        (
            exchange("x", "x-random").into(),
            "NOT_IMPLEMENTED - exchanges of the type 'x-random' are not supported; use direct, fanout, topic, headers \
             or x-delayed-message",
        ),
        (
            QueueDeclare { arguments: Table::default().with("x-message-deduplication", true), ..queue("q") }.into(),
            "NOT_IMPLEMENTED - the argument 'x-message-deduplication' is not supported; declare the queue without",
        ),
    ];
    for (method, text) in refused {
        let mut client = Client::with_channel(&FakeBroker::new()).await;
        client.send(1, method).await;
        assert_eq!(client.connection_closed().await, closed(540, text));
    }
}

#[tokio::test]
async fn a_misspelt_type_of_exchange_closes_the_channel() {
    let mut client = Client::with_channel(&FakeBroker::new()).await;
    client.send(1, exchange("x", "diretc")).await;
    let sentence = "PRECONDITION_FAILED - unknown exchange type 'diretc'";
    assert_eq!(client.channel_closed(1).await, closed(406, sentence));
}

#[tokio::test]
async fn a_channel_must_be_open_once_and_within_the_limit() {
    let mut client = Client::connected(&FakeBroker::new()).await;
    client.send(1, queue("q")).await;
    assert_eq!(client.connection_closed().await, closed(504, "CHANNEL_ERROR - expected 'channel.open'"));

    let mut client = Client::with_channel(&FakeBroker::new()).await;
    client.send(1, ChannelOpen::default()).await;
    assert_eq!(client.connection_closed().await, closed(504, "CHANNEL_ERROR - second 'channel.open' seen"));

    let mut client = Client::connected(&FakeBroker::new()).await;
    client.send(2048, ChannelOpen::default()).await;
    assert_eq!(client.connection_closed().await.0, 530);
}

#[tokio::test(start_paused = true)]
async fn who_opens_a_channel_again_without_answering_its_close_is_not_left_waiting() {
    let mut client = Client::with_channel(&FakeBroker::new()).await;
    client.send(1, QueueDeclare { passive: true, ..queue("nothing") }).await;
    assert_eq!(client.channel_closed(1).await.0, 404);
    client.send(1, ChannelOpen::default()).await;
    let answer = timeout(Duration::from_secs(10), client.connection_closed()).await.unwrap();
    assert_eq!(answer, closed(504, "CHANNEL_ERROR - second 'channel.open' seen"));
}

/// A client with a channel and the queue `q`, with what says whether it has gone.
async fn watched(broker: &FakeBroker, has_gone: fn(&DuplexStream) -> bool) -> Client {
    let mut client = Client::watched(broker, Settings::default(), 1 << 20, has_gone);
    client.log_in("guest", "guest").await;
    client.tune(0, 0, 0).await;
    client.method(0).await;
    client.open(1).await;
    client.declare(1, "q").await;
    client
}

#[tokio::test]
async fn no_binding_and_no_exchange_goes_for_a_client_that_wanted_an_answer_and_has_gone() {
    let broker = FakeBroker::new();
    let mut client = watched(&broker, |_| true).await;
    client.ask(1, exchange("e", "fanout")).await;
    client.ask(1, QueueBind { queue: "q".into(), exchange: "e".into(), ..Default::default() }).await;
    client.send(1, QueueUnbind { queue: "q".into(), exchange: "e".into(), ..Default::default() }).await;
    client.send(1, ExchangeDelete { exchange: "e".into(), ..Default::default() }).await;
    client.publish_as(1, BasicPublish { exchange: "e".into(), ..Default::default() }, &[], b"m").await;
    client.sync(1).await;
    assert_eq!(broker.depth("q"), Some((1, 0)));
}

#[tokio::test]
async fn nothing_is_purged_or_deleted_for_a_client_that_wanted_an_answer_and_has_gone() {
    let broker = FakeBroker::new();
    let mut client = watched(&broker, |_| true).await;
    client.publish(1, "q", b"m").await;
    for (nowait, left) in [(false, [Some((1, 0)); 2]), (true, [Some((0, 0)), None])] {
        client.send(1, QueuePurge { queue: "q".into(), nowait, ..Default::default() }).await;
        client.sync(1).await;
        let purged = broker.depth("q");
        client.send(1, QueueDelete { queue: "q".into(), nowait, ..Default::default() }).await;
        client.sync(1).await;
        assert_eq!([purged, broker.depth("q")], left);
    }
}

/// A client whose requests wait: all that take something from `q`, which has a message and is bound to `e`, and a deletion of
/// `unanswered` with `nowait`.
async fn removing(broker: &FakeBroker, has_gone: fn(&DuplexStream) -> bool) -> Client {
    let mut client = watched(broker, has_gone).await;
    client.declare(1, "unanswered").await;
    client.ask(1, exchange("e", "fanout")).await;
    client.ask(1, QueueBind { queue: "q".into(), exchange: "e".into(), ..Default::default() }).await;
    client.publish(1, "q", b"m").await;
    for channel in 2..=6 {
        client.open(channel).await;
    }
    broker.hold_removals();
    client.send(2, QueuePurge { queue: "q".into(), ..Default::default() }).await;
    client.send(3, QueueUnbind { queue: "q".into(), exchange: "e".into(), ..Default::default() }).await;
    client.send(4, ExchangeDelete { exchange: "e".into(), ..Default::default() }).await;
    client.send(5, QueueDelete { queue: "q".into(), ..Default::default() }).await;
    client.send(6, QueueDelete { queue: "unanswered".into(), nowait: true, ..Default::default() }).await;
    client.sync(1).await;
    client
}

/// Sees that of those requests only the one with `nowait` was carried out.
async fn only_the_unanswered_is_removed(broker: &FakeBroker, other: &mut Client) {
    assert_eq!([broker.depth("q"), broker.depth("unanswered")], [Some((1, 0)), None]);
    other.publish_as(1, BasicPublish { exchange: "e".into(), ..Default::default() }, &[], b"m").await;
    other.sync(1).await;
    assert_eq!(broker.depth("q"), Some((2, 0)));
}

#[tokio::test(start_paused = true)]
async fn what_waits_to_take_something_away_is_given_up_when_its_client_goes() {
    let broker = FakeBroker::new();
    let client = removing(&broker, |_| false).await;
    drop(client.socket);
    // The end of the socket is read meanwhile.
    let mut other = Client::with_channel(&broker).await;
    broker.release_removals();
    timeout(Duration::from_secs(10), client.server).await.unwrap().unwrap();
    only_the_unanswered_is_removed(&broker, &mut other).await;
}

#[tokio::test(start_paused = true)]
async fn what_waits_to_take_something_away_before_a_close_is_done_only_for_a_client_that_stays() {
    static HAS_GONE: AtomicBool = AtomicBool::new(false);
    for goes in [false, true] {
        let broker = FakeBroker::new();
        let mut client = removing(&broker, |_| HAS_GONE.load(Ordering::Relaxed)).await;
        client.send(0, ConnectionClose::default()).await;
        // The close is read meanwhile, and nothing after it.
        let mut other = Client::with_channel(&broker).await;
        HAS_GONE.store(goes, Ordering::Relaxed);
        broker.release_removals();
        timeout(Duration::from_secs(10), &mut client.server).await.unwrap().unwrap();
        if goes {
            only_the_unanswered_is_removed(&broker, &mut other).await;
        } else {
            assert_eq!(broker.depth("q"), None);
        }
    }
}
