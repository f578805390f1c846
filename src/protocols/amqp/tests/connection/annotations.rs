//! What is read from the properties of a publish, and what is written into those of a delivery.

use bytes::Bytes;
use ferrymq_amqp::codec::{self, Table, Value};
use ferrymq_core::{Annotations, Death, DeathReason, ExchangeName, QueueName, RoutingKey};
use ferrymq_testkit::FakeBroker;

use crate::client::{Client, FRAME_MAX, to_queue, with_headers};

/// Delivery mode 2, priority 9, correlation id, reply-to, expiration 60, message id.
const EXPIRING: Bytes = Bytes::from_static(b"\x1f\x80\x02\x09\x01c\x01r\x0260\x01m");

/// Publishes a message and delivers it with `annotations`. Returns those that it had, and the properties that arrive.
async fn pass(properties: &[u8], annotations: Annotations) -> (Option<Box<Annotations>>, Bytes) {
    let broker = FakeBroker::new();
    let mut client = Client::with_channel(&broker).await;
    client.declare(1, "q").await;
    client.consume(1, "q", "c").await;
    broker.hold_deliveries();
    client.publish_as(1, to_queue("q"), properties, b"m").await;
    client.sync(1).await;
    let mut annotations = annotations.boxed();
    broker.change_deliveries(|delivery| std::mem::swap(&mut delivery.message.annotations, &mut annotations));
    broker.release_deliveries();
    client.method(1).await;
    (annotations, client.content(1).await.properties)
}

fn keys(key: &str) -> Vec<RoutingKey> {
    vec![RoutingKey::new(key).unwrap()]
}

fn list(key: &str) -> Value {
    Value::Array(vec![key.into()])
}

fn death(queue: &str, reason: DeathReason, is_first: bool) -> Death {
    Death {
        queue: QueueName::new(queue).unwrap(),
        reason,
        count: 2,
        time: 7999,
        exchange: ExchangeName::new("e").unwrap(),
        routing_keys: keys("k"),
        original_ttl: is_first.then_some(60),
        is_first,
    }
}

#[tokio::test(start_paused = true)]
async fn expiration_priority_and_copies_become_annotations_and_bcc_is_stripped() {
    let visible = codec::with_headers(&EXPIRING, &[], &[("CC", list("a"))]).unwrap().freeze();
    let sent = codec::with_headers(&visible, &[], &[("BCC", list("b"))]).unwrap();
    let expected =
        Annotations { cc: keys("a"), bcc: keys("b"), priority: Some(9), ttl: Some(60), ..Default::default() };
    assert_eq!(pass(&sent, Annotations::default()).await, (expected.boxed(), visible));
    let plain = with_headers(&[("x-death", list("own"))]);
    assert_eq!(pass(&plain, Annotations::default()).await, (None, plain));
}

#[tokio::test(start_paused = true)]
async fn a_delay_is_a_number_or_a_text_and_is_negated_when_it_is_over() {
    for value in [Value::U8(50), Value::F64(50.5), "50".into()] {
        let delayed = Annotations { was_delayed: true, ..Default::default() };
        let (read, properties) = pass(&with_headers(&[("x-delay", value)]), delayed).await;
        assert_eq!((read.unwrap().delay, properties), (Some(50), with_headers(&[("x-delay", Value::I32(-50))])));
    }
    for value in [Value::I8(-50), Value::I8(0), Value::I64(i64::MAX), Value::F32(f32::NAN), "soon".into()] {
        assert_eq!(pass(&with_headers(&[("x-delay", value)]), Annotations::default()).await.0, None);
    }
}

#[tokio::test(start_paused = true)]
async fn invalid_expirations_and_copies_close_the_channel() {
    let expiring = |text: &str| Bytes::from([&[1, 0, text.len() as u8], text.as_bytes()].concat());
    for (properties, sentence) in [
        (expiring("x"), "invalid expiration 'x': no_integer"),
        (expiring(""), "invalid expiration '': no_integer"),
        (expiring("-1"), "invalid expiration '-1': {value_negative,-1}"),
        (expiring("1.5"), "invalid expiration '1.5': {leftover_string,\".5\"}"),
        (expiring("315360000001"), "invalid expiration '315360000001': {value_too_large,315360000001}"),
        (with_headers(&[("CC", "k".into())]), "invalid message: {unacceptable_type_in_header,\"CC\",longstr}"),
    ] {
        let broker = FakeBroker::new();
        let mut client = Client::with_channel(&broker).await;
        client.publish_as(1, to_queue("q"), &properties, b"").await;
        assert_eq!(client.precondition_failed(1).await, sentence);
    }
}

#[tokio::test(start_paused = true)]
async fn a_dead_letter_has_its_deaths_and_no_expiration() {
    let sent = codec::with_headers(&EXPIRING, &[], &[("CC", list("a")), ("x-death", list("own"))]).unwrap();
    let deaths = vec![death("b", DeathReason::Rejected, false), death("a", DeathReason::Expired, true)];
    let table = |reason: &str, queue: &str| {
        Table::default()
            .with("count", Value::I64(2))
            .with("reason", reason)
            .with("queue", queue)
            .with("time", Value::Timestamp(7))
            .with("exchange", "e")
            .with("routing-keys", list("k"))
    };
    let tables = vec![table("rejected", "b").into(), table("expired", "a").with("original-expiration", "60").into()];
    let headers = [
        ("CC", list("a")),
        ("x-death", Value::Array(tables)),
        ("x-first-death-reason", "expired".into()),
        ("x-first-death-queue", "a".into()),
        ("x-first-death-exchange", "e".into()),
        ("x-last-death-reason", "rejected".into()),
        ("x-last-death-queue", "b".into()),
        ("x-last-death-exchange", "e".into()),
    ];
    let others = Bytes::from_static(b"\x1e\x80\x02\x09\x01c\x01r\x01m");
    for (cc, headers) in [(keys("a"), &headers[..]), (Vec::new(), &headers[1..])] {
        let (_, properties) = pass(&sent, Annotations { cc, deaths: deaths.clone(), ..Default::default() }).await;
        assert_eq!(properties, codec::with_headers(&others, &[], headers).unwrap());
    }
}

#[tokio::test(start_paused = true)]
async fn a_message_without_properties_gets_its_delivery_count() {
    let (_, properties) = pass(&[], Annotations { delivery_count: 3, ..Default::default() }).await;
    assert_eq!(properties, with_headers(&[("x-delivery-count", Value::I64(3))]));
}

#[tokio::test(start_paused = true)]
async fn added_headers_give_way_where_the_frame_is_full() {
    for (room, deaths_kept) in [(0, 0), (150, 1), (700, 4)] {
        let sent = with_headers(&[("f", "x".repeat(FRAME_MAX as usize - 33 - room).as_str().into())]);
        let deaths = vec![death("q", DeathReason::Expired, false); 16];
        // The client fails at a frame that is too large.
        let (_, properties) = pass(&sent, Annotations { deaths, ..Default::default() }).await;
        match codec::header(&properties, "x-death").unwrap() {
            Some(Value::Array(deaths)) => assert_eq!(deaths.len(), deaths_kept),
            _ => assert!(deaths_kept == 0 && properties == sent),
        }
    }
}
