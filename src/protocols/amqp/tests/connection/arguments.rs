//! Arguments of queues, exchanges and bindings.

use ferrymq_amqp::{
    codec::{ExchangeDeclare, QueueBind, QueueDeclare, Table, Value},
    read_headers,
};
use ferrymq_core::{
    DeadLetterStrategy, ExchangeKind, HeaderValue, Order, Overflow, Properties, PropertyFormat, QueueAttributes,
    QueueType,
};
use ferrymq_testkit::FakeBroker;

use crate::client::{Client, with_headers};

async fn attributes(arguments: Table) -> QueueAttributes {
    let broker = FakeBroker::new();
    let mut client = Client::with_channel(&broker).await;
    client.ask(1, QueueDeclare { queue: "q".into(), arguments, ..Default::default() }).await;
    broker.queue("q").unwrap().attributes
}

async fn refusal(arguments: Table) -> String {
    let broker = FakeBroker::new();
    let mut client = Client::with_channel(&broker).await;
    client.send(1, QueueDeclare { queue: "q".into(), arguments, ..Default::default() }).await;
    let sentence = client.precondition_failed(1).await;
    assert_eq!(broker.queue("q"), None);
    sentence
}

#[tokio::test(start_paused = true)]
async fn every_argument_of_a_queue_reaches_the_broker() {
    let arguments = Table::default()
        .with("x-message-ttl", Value::U8(0))
        .with("x-expires", Value::U64(315_360_000_000))
        .with("x-max-length", Value::I16(2))
        .with("x-max-length-bytes", Value::U32(3))
        .with("x-overflow", "reject-publish-dlx")
        .with("x-max-priority", Value::I32(255))
        .with("x-dead-letter-exchange", "")
        .with("x-dead-letter-routing-key", "q.XQ")
        .with("x-dead-letter-strategy", "at-least-once")
        .with("x-delivery-limit", Value::I8(-1))
        .with("x-single-active-consumer", true)
        .with("x-consumer-timeout", Value::I64(4))
        .with("x-order", "lifo")
        .with("x-delivery-delay", Value::U16(5));
    let expected = QueueAttributes {
        queue_type: None,
        message_ttl: Some(0),
        expires: Some(315_360_000_000),
        max_length: Some(2),
        max_length_bytes: Some(3),
        overflow: Some(Overflow::RejectPublishDlx),
        max_priority: Some(255),
        dead_letter_exchange: Some(String::new()),
        dead_letter_routing_key: Some("q.XQ".into()),
        dead_letter_strategy: Some(DeadLetterStrategy::AtLeastOnce),
        delivery_limit: Some(-1),
        single_active_consumer: Some(true),
        consumer_timeout: Some(4),
        order: Some(Order::Lifo),
        delay: Some(5),
    };
    assert_eq!(attributes(arguments).await, expected);
}

#[tokio::test(start_paused = true)]
async fn arguments_that_only_tune_and_unknown_ones_are_ignored() {
    for kind in [QueueType::Classic, QueueType::Quorum] {
        let arguments =
            Table::default().with("x-queue-type", kind.as_str()).with("x-queue-mode", "lazy").with("own", true);
        assert_eq!(attributes(arguments).await, QueueAttributes { queue_type: Some(kind), ..Default::default() });
    }
}

#[tokio::test(start_paused = true)]
async fn invalid_arguments_get_the_sentences_of_rabbitmq() {
    let long = Value::from("x".repeat(256).as_str());
    for (key, value, reason) in [
        ("x-message-ttl", "1".into(), "\"expected integer, got longstr\""),
        ("x-message-ttl", Value::I8(-1), "{value_negative,-1}"),
        ("x-message-ttl", Value::I64(315_360_000_001), "{value_too_large,315360000001}"),
        ("x-expires", Value::I8(0), "{value_zero,0}"),
        ("x-max-length", Value::I8(-1), "{value_negative,-1}"),
        ("x-max-length-bytes", Value::U64(u64::MAX), "{value_negative,-1}"),
        ("x-overflow", "x".into(), "invalid_overflow"),
        ("x-max-priority", Value::I32(256), "{max_value_exceeded,256}"),
        ("x-dead-letter-exchange", long, "a name of 256 bytes is too long; at most 255 bytes are allowed"),
        ("x-dead-letter-routing-key", "k".into(), "routing_key_but_no_dlx_defined"),
        ("x-dead-letter-strategy", "x".into(), "invalid_dlx_strategy"),
        ("x-single-active-consumer", "true".into(), "{unacceptable_type,longstr}"),
        ("x-order", "x".into(), "'fifo' or 'lifo' is needed"),
        ("x-delivery-delay", Value::I64(40_000_000_000), "{value_too_large,40000000000}"),
    ] {
        let expected = format!("invalid arg '{key}' for queue 'q' in vhost '/': {reason}");
        assert_eq!(refusal(Table::default().with(key, value)).await, expected);
    }
    assert_eq!(
        refusal(Table::default().with("x-dead-letter-exchange", Value::I32(1))).await,
        "invalid type 'signedint' for arg 'x-dead-letter-exchange' in queue 'q' in vhost '/'"
    );
}

#[tokio::test(start_paused = true)]
async fn arguments_of_another_queue_type_are_refused() {
    for (kind, key) in [("classic", "x-delivery-limit"), ("quorum", "x-max-priority"), ("stream", "x-message-ttl")] {
        assert_eq!(
            refusal(Table::default().with("x-queue-type", kind).with(key, Value::I32(1))).await,
            format!("invalid arg '{key}' for queue 'q' in vhost '/' of queue type rabbit_{kind}_queue")
        );
    }
}

#[tokio::test(start_paused = true)]
async fn an_exchange_may_be_delayed_and_have_an_alternate() {
    let broker = FakeBroker::new();
    let mut client = Client::with_channel(&broker).await;
    let declare = ExchangeDeclare { exchange: "e".into(), kind: "x-delayed-message".into(), ..Default::default() };
    let arguments = Table::default().with("x-delayed-type", "headers").with("alternate-exchange", "other");
    client.ask(1, ExchangeDeclare { arguments, ..declare.clone() }).await;
    let made = broker.exchange("e").unwrap();
    assert_eq!((made.kind, made.delayed, made.alternate.unwrap().as_str()), (ExchangeKind::Headers, true, "other"));
    client.send(1, declare).await;
    assert_eq!(
        client.precondition_failed(1).await,
        "Invalid argument, 'x-delayed-type' must be an existing exchange type"
    );
}

#[tokio::test(start_paused = true)]
async fn binding_arguments_equal_headers_of_any_width() {
    let broker = FakeBroker::new();
    let mut client = Client::with_channel(&broker).await;
    client.declare(1, "q").await;
    client.ask(1, ExchangeDeclare { exchange: "e".into(), kind: "headers".into(), ..Default::default() }).await;
    let arguments = Table::default().with("n", Value::U8(7)).with("f", Value::F32(0.5)).with("t", "a");
    client.ask(1, QueueBind { exchange: "e".into(), arguments, ..Default::default() }).await;
    let read = |bytes| read_headers(&Properties { format: PropertyFormat::Amqp091, bytes });
    let headers = read(with_headers(&[("t", "a".into()), ("f", Value::F64(0.5)), ("n", Value::I64(7))]));
    assert_eq!((headers.len(), &headers), (3, &broker.bindings()[0].arguments));
    let beside_no_text = read(b"\x20\x00\x00\x00\x00\x07\x01\xffV\x01kB\x07"[..].into());
    assert_eq!(beside_no_text, [("k".to_owned(), HeaderValue::Integer(7))].into());
}

#[tokio::test(start_paused = true)]
async fn the_queue_type_undefined_is_the_default_type() {
    assert_eq!(attributes(Table::default().with("x-queue-type", "undefined")).await, QueueAttributes::default());
}
