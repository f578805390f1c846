//! Those who besiege the broker. Whoever is let go comes again.

use std::{io, net::SocketAddr, time::Duration};

use bytes::BytesMut;
use ferrymq_admin_api::{Adoption, Owner, QueueInTopic, TopicDeclaration};
use ferrymq_amqp::codec::{
    self, BasicConsume, BasicPublish, BasicQos, ChannelOpen, ConfirmSelect, Method, QueueDeclare, Table,
};
use futures::{StreamExt, TryStreamExt, stream};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::{task::JoinSet, time::sleep};

use crate::{broker::Broker, client::Client};

/// Clients that do nothing.
const IDLE: usize = 5000;
/// The highest number that a channel may have.
const LAST_CHANNEL: u16 = 2047;
/// Clients that begin a message and do not finish it.
const UNFINISHED: usize = 100;
/// Clients that read nothing of what they are sent.
const UNREAD: usize = 100;
/// As many words bind a queue in all ways to what a message with these and others fits: two for each are 16,384.
const PATTERN_WORDS: u32 = 13;
/// Words of a key, of which none can have more that is sent.
const KEY_WORDS: usize = 127;

/// What a message may have at most, and what goes into a frame.
const MESSAGE_BYTES: usize = 16 << 20;
const PIECE_BYTES: usize = 131_072 - 8;
/// What there is to read for each who does not.
const UNREAD_MESSAGES: u64 = 1000;
const UNREAD_BYTES: usize = 16 << 10;
/// How long one reads nothing before it comes again.
const READS_NOTHING: Duration = Duration::from_secs(60);
/// How long one that was let go stays away.
const PAUSE: Duration = Duration::from_millis(100);

const PATTERNS: &str = "patterns";
const LOG: &str = "unread-log";
const QUEUE: &str = "unread-queue";

pub(crate) struct Crowd {
    idle: Vec<Client>,
    _busy: JoinSet<()>,
}

impl Crowd {
    /// Has all of them come.
    pub(crate) async fn gather(broker: &Broker) -> Self {
        raise_descriptors();
        bind(broker).await;
        let address = broker.address;
        fill(address).await.unwrap();
        let connecting = stream::iter(0..IDLE).map(|number| come_to_idle(address, number)).buffer_unordered(64);
        let idle = connecting.try_collect().await.unwrap();
        let mut busy: JoinSet<()> = JoinSet::new();
        for number in 0..UNFINISHED {
            busy.spawn(async move {
                loop {
                    // It is let go, in the end.
                    let _ = begin(address, number).await;
                    sleep(PAUSE).await;
                }
            });
        }
        for number in 0..UNREAD {
            busy.spawn(async move {
                loop {
                    let _ = read_nothing(address, if number % 2 == 0 { LOG } else { QUEUE }).await;
                    sleep(PAUSE).await;
                }
            });
        }
        busy.spawn(async move { publish_to_patterns(address).await.unwrap() });
        Self { idle, _busy: busy }
    }

    /// Those that do nothing.
    pub(crate) fn idle(&self) -> &[Client] {
        &self.idle
    }
}

/// All of them are in this process.
fn raise_descriptors() {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).unwrap();
    let needed = 2 * IDLE as u64;
    assert!(maximum.is_none_or(|most| most >= needed), "{needed} files are to be open: raise the limit (ulimit -H -n)");
}

/// Binds a queue by patterns that all fit one key, and do not end with it.
async fn bind(broker: &Broker) {
    let mut routing_keys = Vec::new();
    for at in 0..1_u32 << PATTERN_WORDS {
        let words: String = (0..PATTERN_WORDS).map(|place| if at >> place & 1 == 0 { "a." } else { "*." }).collect();
        routing_keys.extend([format!("{words}#"), format!("{words}#.a.#.b")]);
    }
    let declaration = TopicDeclaration {
        virtual_host: "/".to_owned(),
        name: PATTERNS.to_owned(),
        owner: Owner { name: "siege".to_owned(), uid: "siege".to_owned() },
        adoption: Adoption::Refuse,
        exchange_type: "topic".to_owned(),
        mirrors: None,
        bindings: Vec::new(),
        queues: vec![QueueInTopic { name: format!("{PATTERNS}-queue"), routing_keys, attributes: None }],
        log: None,
        moving: Vec::new(),
    };
    broker.admin.declare_topic(&declaration).await.unwrap();
}

/// Puts messages into a log and into a queue.
async fn fill(broker: SocketAddr) -> io::Result<()> {
    let mut client = Client::connect(broker).await?;
    let mut out = BytesMut::new();
    let log = Table::default().with("x-queue-type", "stream");
    for (queue, arguments) in [(LOG, log), (QUEUE, Table::default())] {
        let declare = QueueDeclare { queue: queue.into(), durable: true, arguments, ..Default::default() };
        codec::put_method(&mut out, 1, &declare.into());
    }
    codec::put_method(&mut out, 1, &ConfirmSelect::default().into());
    client.write(&out).await?;
    client.until(|method| matches!(method, Method::ConfirmSelectOk(_))).await?;
    let body = vec![7; UNREAD_BYTES];
    for last in 1..=UNREAD_MESSAGES {
        out.clear();
        for queue in [LOG, QUEUE] {
            codec::put_method(&mut out, 1, &BasicPublish { routing_key: queue.into(), ..Default::default() }.into());
            codec::put_content_header(&mut out, 1, body.len() as u64, &[]);
            codec::put_body(&mut out, 1, &body);
        }
        client.write(&out).await?;
        // Not all at once: nobody is held up yet.
        if last % 100 == 0 {
            client.until(|method| matches!(method, Method::BasicAck(ack) if ack.delivery_tag == 2 * last)).await?;
        }
    }
    Ok(())
}

/// Connects. Every tenth opens the last channel, too.
async fn come_to_idle(broker: SocketAddr, number: usize) -> io::Result<Client> {
    let mut client = Client::connect(broker).await?;
    if number.is_multiple_of(10) {
        let mut out = BytesMut::new();
        codec::put_method(&mut out, LAST_CHANNEL, &ChannelOpen::default().into());
        client.write(&out).await?;
        client.until(|method| matches!(method, Method::ChannelOpenOk(_))).await?;
    }
    Ok(client)
}

/// Begins a message as large as one may be, sends all but its end, and waits until it is let go.
async fn begin(broker: SocketAddr, number: usize) -> io::Result<()> {
    let mut client = Client::connect(broker).await?;
    let mut out = BytesMut::new();
    let routing_key = format!("unfinished-{number}").into();
    codec::put_method(&mut out, 1, &BasicPublish { routing_key, ..Default::default() }.into());
    codec::put_content_header(&mut out, 1, MESSAGE_BYTES as u64, &[]);
    let piece = vec![7; PIECE_BYTES];
    for _ in 0..MESSAGE_BYTES / PIECE_BYTES {
        codec::put_body(&mut out, 1, &piece);
        client.write(&out).await?;
        out.clear();
    }
    client.until(|_| false).await
}

/// Consumes, and reads nothing for some time.
async fn read_nothing(broker: SocketAddr, queue: &'static str) -> io::Result<()> {
    let mut client = Client::connect(broker).await?;
    let mut out = BytesMut::new();
    codec::put_method(&mut out, 1, &BasicQos { prefetch_count: 10_000, ..Default::default() }.into());
    let from = if queue == LOG { Table::default().with("x-stream-offset", "first") } else { Table::default() };
    let consume = BasicConsume { queue: queue.into(), arguments: from, ..Default::default() };
    codec::put_method(&mut out, 1, &consume.into());
    client.write(&out).await?;
    sleep(READS_NOTHING).await;
    Ok(())
}

/// Publishes one message after the other by the key that all patterns fit.
async fn publish_to_patterns(broker: SocketAddr) -> io::Result<()> {
    let mut client = Client::connect(broker).await?;
    let mut out = BytesMut::new();
    codec::put_method(&mut out, 1, &ConfirmSelect::default().into());
    client.write(&out).await?;
    out.clear();
    let routing_key = ["a"; KEY_WORDS].join(".").into();
    codec::put_method(
        &mut out,
        1,
        &BasicPublish { exchange: PATTERNS.into(), routing_key, ..Default::default() }.into(),
    );
    codec::put_content_header(&mut out, 1, 0, &[]);
    loop {
        client.write(&out).await?;
        client.until(|method| matches!(method, Method::BasicAck(_))).await?;
    }
}
