//! What AMQP clients send.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use bytes::{Bytes, BytesMut};
use ferrymq_amqp::{
    Settings,
    codec::{
        BasicAck, BasicConsume, BasicPublish, ChannelOpen, ConfirmSelect, ConnectionOpen, ConnectionStartOk,
        ConnectionTuneOk, ContentHeader, FRAME_END, FrameKind, Method, PROTOCOL_HEADER, QueueBind, QueueDeclare, Table,
        Value, header, put_body, put_content_header, put_method, scan_properties, take_frame, with_header,
    },
};
use ferrymq_testkit::FakeBroker;
use tokio::{
    io::{AsyncWriteExt as _, copy, duplex, sink, split},
    sync::watch,
};

use crate::paused;

/// The header that is put beside those that a message has.
const HEADER: &str = "x-fuzz";

/// A whole connection: framed by [`framed`] behind a login where the first byte is 0, else from the client's first byte on. It
/// must end, and leave nothing behind.
pub(crate) fn connection(input: &[u8]) {
    let says = match input {
        [0, frames @ ..] => [&login()[..], &framed(frames)].concat(),
        _ => input.to_vec(),
    };
    paused(async {
        let broker = FakeBroker::new();
        let (client, server) = duplex(1 << 20);
        let (_shutdown, stopped) = watch::channel(false);
        let peer = SocketAddr::from(([127, 0, 0, 1], 1));
        let settings = Arc::new(Settings { max_message_bytes: 1 << 20, ..Settings::default() });
        let memory = settings.memory.clone();
        let serving = tokio::spawn(ferrymq_amqp::serve(broker.clone(), server, peer, settings, stopped));
        let (mut answers, mut client) = split(client);
        let talks = async {
            // A broker that closed the connection takes nothing more.
            let _ = client.write_all(&says).await;
            // All that follows from it has happened by then.
            tokio::time::sleep(Duration::from_millis(1)).await;
            let _ = client.shutdown().await;
        };
        let hears = async { copy(&mut answers, &mut sink()).await };
        let ((), heard) = tokio::join!(talks, hears);
        heard.expect("a connection in memory does not break");
        serving.await.expect("the connection ended by itself");
        assert_eq!((broker.sessions(), memory.taken()), (0, 0), "something is left of it");
    });
}

/// What a client says until it has a channel.
fn login() -> BytesMut {
    let mut out = BytesMut::from(&PROTOCOL_HEADER[..]);
    let response = "\0guest\0guest".into();
    let methods: [(u16, Method); 4] = [
        (0, ConnectionStartOk { mechanism: "PLAIN".into(), response, ..Default::default() }.into()),
        (0, ConnectionTuneOk::default().into()),
        (0, ConnectionOpen { virtual_host: "/".into(), ..Default::default() }.into()),
        (1, ChannelOpen::default().into()),
    ];
    for (channel, method) in methods {
        put_method(&mut out, channel, &method);
    }
    out
}

/// Frames: kind, channel and length by three bytes, then the payload; again and again.
fn framed(mut input: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    while let [kind, channel, length, rest @ ..] = input {
        let (payload, after) = rest.split_at(rest.len().min((*length).into()));
        input = after;
        out.extend([[1, 1, 2, 3][usize::from(kind % 4)], 0, channel % 3]);
        out.extend((payload.len() as u32).to_be_bytes());
        out.extend(payload);
        out.push(FRAME_END);
    }
    out
}

/// Connections in which somebody publishes and consumes.
pub(crate) fn connections() -> Vec<Vec<u8>> {
    let frames = busy();
    let mut packed = vec![0];
    let mut left = BytesMut::from(&frames[..]);
    while let Ok(Some(frame)) = take_frame(&mut left, 4096) {
        let kind = match frame.kind {
            FrameKind::Method => 0,
            FrameKind::Header => 2,
            FrameKind::Body | FrameKind::Heartbeat => 3,
        };
        packed.extend([kind, frame.channel as u8, frame.payload.len() as u8]);
        packed.extend(&frame.payload);
    }
    vec![packed, [&login()[..], &frames].concat()]
}

/// Frames of a channel that is open: a queue, a message, and who gets it.
fn busy() -> BytesMut {
    let mut out = BytesMut::new();
    let arguments =
        Table::default().with("x-max-length", Value::I32(9)).with("nested", Table::default().with("flag", true));
    let methods: [Method; 4] = [
        QueueDeclare { queue: "q".into(), arguments, ..Default::default() }.into(),
        QueueBind { queue: "q".into(), exchange: "amq.topic".into(), routing_key: "a.#".into(), ..Default::default() }
            .into(),
        ConfirmSelect::default().into(),
        BasicPublish { exchange: "amq.topic".into(), routing_key: "a.b".into(), ..Default::default() }.into(),
    ];
    methods.iter().for_each(|method| put_method(&mut out, 1, method));
    let properties = with_header(&Bytes::new(), "x-partition", 1).expect("there are none yet");
    put_content_header(&mut out, 1, 5, &properties);
    put_body(&mut out, 1, b"hello");
    put_method(&mut out, 1, &BasicConsume { queue: "q".into(), ..Default::default() }.into());
    put_method(&mut out, 1, &BasicAck { delivery_tag: 1, multiple: true }.into());
    out
}

/// Frames, and methods, content headers and tables in them.
pub(crate) fn frames(input: &[u8]) {
    let mut input = BytesMut::from(input);
    while let Ok(Some(frame)) = take_frame(&mut input, 131_072) {
        match frame.kind {
            FrameKind::Method => {
                let Ok(method) = Method::decode(&frame.payload) else { continue };
                let mut written = BytesMut::new();
                method.encode(&mut written);
                let again = Method::decode(&written.freeze()).expect("what was written can be read");
                // As text, for a float may be no number.
                assert_eq!(format!("{again:?}"), format!("{method:?}"));
            }
            FrameKind::Header => {
                let Ok(content) = ContentHeader::decode(&frame.payload) else { continue };
                if scan_properties(&content.properties).is_ok() {
                    is_added(&content.properties);
                }
            }
            FrameKind::Body | FrameKind::Heartbeat => {}
        }
    }
}

/// A header can be added to properties, and read from them.
fn is_added(properties: &Bytes) {
    let more = with_header(properties, HEADER, 7).expect("they were looked at").freeze();
    scan_properties(&more).expect("they are as well formed as before");
    // Another one may have a name that is no text: that is not looked at before somebody wants it.
    if let Ok(value) = header(&more, HEADER) {
        assert_eq!(value.map(|value| format!("{value:?}")), Some(format!("{:?}", Value::I64(7))));
    }
}

/// Frames of every kind.
pub(crate) fn all_frames() -> Vec<Vec<u8>> {
    vec![busy().to_vec(), login().split_off(PROTOCOL_HEADER.len()).to_vec()]
}
