//! Clients that send what they should not.

use std::time::Duration;

use bytes::{BufMut, BytesMut};
use ferrymq_amqp::{
    Settings,
    codec::{
        self, ChannelOpen, ConnectionClose, ConnectionCloseOk, ConnectionStartOk, Method, PROTOCOL_HEADER,
        QueueDeclare, Table, Value,
    },
};
use ferrymq_testkit::FakeBroker;
use proptest::{
    prelude::*,
    test_runner::{RngAlgorithm, TestRng},
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    time::Instant,
};

use crate::client::{Client, closed, start_ok};

fn nested(depth: usize) -> Table {
    let mut table = Table::default();
    for _ in 0..depth {
        table = Table::default().with("t", table);
    }
    table
}

/// A method that there is, with fields that are random and short, or a piece of a message.
fn random_frame(rng: &mut TestRng) -> BytesMut {
    let mut out = BytesMut::new();
    let channel = rng.random_range(0..3);
    match rng.random_range(0..8) {
        0 => codec::put_content_header(&mut out, channel, rng.random_range(0..4), &[]),
        1 => codec::put_body(&mut out, channel, &[1, 2, 3][..rng.random_range(0..4)]),
        _ => {
            let (class, method) = loop {
                let class = [10, 20, 40, 50, 60, 85, 90][rng.random_range(0..7)];
                let method = rng.random_range(1..13) * 10 + rng.random_range(0..2);
                if codec::method_name(class, method).is_some() {
                    break (class, method);
                }
            };
            let size: u8 = rng.random_range(4..24);
            out.put_slice(&[1, 0, u8::try_from(channel).unwrap(), 0, 0, 0, size]);
            out.put_u16(class);
            out.put_u16(method);
            out.extend((4..size).map(|_| if rng.random_bool(0.7) { 0 } else { rng.random_range(0..4) }));
            out.put_u8(codec::FRAME_END);
        }
    }
    out
}

#[tokio::test(start_paused = true)]
async fn random_methods_end_no_connection_otherwise_than_in_order() {
    let broker = FakeBroker::new();
    let mut rng = TestRng::deterministic_rng(RngAlgorithm::ChaCha);
    for _ in 0..2000 {
        let mut client = Client::with_channel(&broker).await;
        client.open(2).await;
        let frames: Vec<_> = (0..rng.random_range(1..20)).map(|_| random_frame(&mut rng)).collect();
        client.bytes(&frames.concat()).await;
        client.socket.shutdown().await.unwrap();
        let mut said = Vec::new();
        client.socket.read_to_end(&mut said).await.unwrap();
        client.server.await.unwrap();
        assert_eq!(broker.sessions(), 0);
    }
}

#[tokio::test]
async fn other_tasks_get_the_thread_between_methods_that_come_all_at_once() {
    let settings = Settings::default();
    let counts = settings.counts.clone();
    let mut client = Client::connected_with(&FakeBroker::new(), settings, 1 << 20).await;
    let mut out = BytesMut::new();
    for number in 1..=2000 {
        codec::put_method(&mut out, number, &ChannelOpen::default().into());
    }
    client.bytes(&out).await;
    // This task and the one that serves the client have the same thread.
    let mut open = 0;
    for _ in 0..1000 {
        tokio::task::yield_now().await;
        let before = std::mem::replace(&mut open, counts.channels());
        assert!(open - before <= 512, "{} channels were opened while nothing else ran", open - before);
    }
    assert_eq!(open, 2000);
}

#[tokio::test]
async fn frames_before_the_login_are_small() {
    let mut client = Client::unspoken(&FakeBroker::new(), Settings::default(), 1 << 16);
    client.bytes(&PROTOCOL_HEADER).await;
    client.method(0).await;
    let response = vec![b'x'; 5000].into();
    client.send(0, ConnectionStartOk { response, ..start_ok("", "") }).await;
    assert_eq!(client.connection_closed().await.0, 501);
}

#[tokio::test(start_paused = true)]
async fn frames_of_who_was_not_let_in_are_small_until_it_is_gone() {
    let mut client = Client::unspoken(&FakeBroker::new(), Settings::default(), 1 << 16);
    client.bytes(&PROTOCOL_HEADER).await;
    client.method(0).await;
    client.send(0, ConnectionCloseOk {}).await;
    assert!(matches!(client.method(0).await, Method::ConnectionClose(_)));
    // A frame of 64 KiB begins. It is not waited for, and thrown away by then.
    client.bytes(b"\x03\x00\x01\x00\x01\x00\x00").await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    let begun = Instant::now();
    client.send(0, ConnectionCloseOk {}).await;
    client.socket_closed().await;
    assert!(begun.elapsed() < Duration::from_secs(1));
}

/// Sends a method over and over, until that is a MiB or the socket is closed. Returns how many bytes were taken.
async fn flood(client: &mut Client, method: Method) -> usize {
    let mut out = BytesMut::new();
    codec::put_method(&mut out, 0, &method);
    let mut sent = 0;
    while sent < 1 << 20 && client.socket.write_all(&out).await.is_ok() {
        sent += out.len();
    }
    sent
}

/// A login whose frame is nearly as large as it may be.
fn large_login(password: &str) -> ConnectionStartOk {
    let login = start_ok("guest", password);
    let client_properties = login.client_properties.with("about", Value::ByteArray(vec![b'x'; 3900].into()));
    ConnectionStartOk { client_properties, ..login }
}

#[tokio::test(start_paused = true)]
async fn who_is_refused_and_goes_on_sending_is_not_read_for_long_and_has_time_to_see_why() {
    let mut client = Client::unspoken(&FakeBroker::new(), Settings::default(), 4096);
    client.log_in("guest", "wrong").await;
    let begun = Instant::now();
    let sent = flood(&mut client, large_login("wrong").into()).await;
    assert!(sent <= 80 << 10, "{sent} bytes were taken");
    assert!(begun.elapsed() >= Duration::from_secs(5));
    assert!(matches!(client.method(0).await, Method::ConnectionClose(ConnectionClose { reply_code: 403, .. })));
    client.socket_closed().await;
}

#[tokio::test(start_paused = true)]
async fn heartbeats_before_the_login_are_not_read_without_end() {
    let mut client = Client::unspoken(&FakeBroker::new(), Settings::default(), 4096);
    client.bytes(&PROTOCOL_HEADER).await;
    client.method(0).await;
    let mut heartbeat = BytesMut::new();
    codec::put_heartbeat(&mut heartbeat);
    assert!(client.socket.write_all(&heartbeat.repeat(10 << 10)).await.is_err());
    client.socket_closed().await;
}

#[tokio::test(start_paused = true)]
async fn a_large_login_is_let_in_and_may_send_much_then() {
    let mut client = Client::unspoken(&FakeBroker::new(), Settings::default(), 4096);
    client.bytes(&PROTOCOL_HEADER).await;
    client.method(0).await;
    client.send(0, large_login("guest")).await;
    client.tune(0, 0, 0).await;
    assert!(matches!(client.method(0).await, Method::ConnectionOpenOk(_)));
    // Also after it has done wrong: a second login.
    assert!(flood(&mut client, large_login("guest").into()).await >= 1 << 20);
    client.connection_closed().await;
}

#[tokio::test(start_paused = true)]
async fn who_is_refused_has_one_close_answered() {
    let mut client = Client::unspoken(&FakeBroker::new(), Settings::default(), 4096);
    client.log_in("guest", "wrong").await;
    assert!(matches!(client.method(0).await, Method::ConnectionClose(_)));
    assert!(matches!(client.ask(0, ConnectionClose::default()).await, Method::ConnectionCloseOk(_)));
    client.send(0, ConnectionClose::default()).await;
    client.send(0, ConnectionCloseOk {}).await;
    client.socket_closed().await;
}

#[tokio::test]
async fn frames_above_the_limit_and_frames_that_are_none_end_the_connection() {
    for bytes in [&b"\x01\x00\x01\x7f\xff\xff\xff"[..], b"\x05\x00\x00\x00\x00\x00\x00\xce", b"\x08\0\0\0\0\0\0\x00"] {
        let mut client = Client::with_channel(&FakeBroker::new()).await;
        client.bytes(bytes).await;
        assert_eq!(client.connection_closed().await.0, 501);
    }
}

#[tokio::test]
async fn tables_deeper_than_the_limit_are_a_syntax_error() {
    let mut client = Client::with_channel(&FakeBroker::new()).await;
    client.send(1, QueueDeclare { queue: "q".into(), arguments: nested(31), nowait: true, ..Default::default() }).await;
    client.sync(1).await;
    client.send(1, QueueDeclare { queue: "q".into(), arguments: nested(32), ..Default::default() }).await;
    let text = "SYNTAX_ERROR - tables are nested deeper than 32";
    assert_eq!(client.connection_closed().await, closed(502, text));
}

#[tokio::test]
async fn the_headers_of_a_message_are_looked_at_as_well() {
    let mut headers = BytesMut::new();
    let declare = QueueDeclare { arguments: nested(40), ..Default::default() };
    codec::put_method(&mut headers, 1, &declare.into());
    // The table of that method, from behind class, method, ticket, empty name and bits.
    let table = &headers[7 + 4 + 2 + 1 + 1..headers.len() - 1];
    let mut properties = BytesMut::new();
    properties.put_u16(1 << 13);
    properties.put_slice(table);
    for properties in [&properties[..], b"\x20\x00\x00\x00\xff\xff", b"\x00\x01", b"\x80\x00\x05abc"] {
        let mut client = Client::with_channel(&FakeBroker::new()).await;
        client.publish_as(1, Default::default(), properties, b"").await;
        assert_eq!(client.connection_closed().await.0, 502);
    }
}

#[tokio::test]
async fn a_method_that_there_is_not_or_that_brokers_send_is_refused() {
    for (payload, code) in [(&b"\x00\x4d\x00\x05"[..], 540), (b"\x00\x32\x00\x0b\x01q\0\0\0\0\0\0\0\0", 503)] {
        let mut client = Client::with_channel(&FakeBroker::new()).await;
        let mut out = BytesMut::new();
        out.put_slice(&[1, 0, 1, 0, 0, 0, u8::try_from(payload.len()).unwrap()]);
        out.put_slice(payload);
        out.put_u8(codec::FRAME_END);
        client.bytes(&out).await;
        assert_eq!(client.connection_closed().await.0, code);
    }
}

#[tokio::test]
async fn names_that_are_no_text_are_a_syntax_error() {
    let mut client = Client::with_channel(&FakeBroker::new()).await;
    let mut out = BytesMut::new();
    codec::put_method(&mut out, 1, &QueueDeclare { queue: "qq".into(), ..Default::default() }.into());
    out[7 + 4 + 2 + 1] = 0xff;
    client.bytes(&out).await;
    assert_eq!(client.connection_closed().await.0, 502);
}

#[tokio::test]
async fn a_value_may_be_of_each_type() {
    let values = [
        Value::Boolean(true),
        Value::I8(-1),
        Value::U8(1),
        Value::I16(-1),
        Value::U16(1),
        Value::I32(-1),
        Value::U32(1),
        Value::I64(-1),
        Value::U64(1),
        Value::F32(0.5),
        Value::F64(0.5),
        Value::Decimal { scale: 1, value: 5 },
        Value::from("text"),
        Value::ByteArray("bytes".into()),
        Value::Timestamp(1),
        Value::Array(vec![Value::Void]),
        Value::Table(nested(2)),
        Value::Void,
    ];
    let arguments = Table(values.into_iter().map(|value| ("app-own".into(), value)).collect());
    let mut client = Client::with_channel(&FakeBroker::new()).await;
    client.send(1, QueueDeclare { queue: "q".into(), arguments, nowait: true, ..Default::default() }).await;
    client.sync(1).await;
}
