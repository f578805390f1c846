//! From a client's first byte to its open virtual host: section 2.2.4.
//!
//! A temporary refusal is reported at `connection.open`, not earlier. RabbitMQ's Java and .NET clients treat any close
//! between `connection.start-ok` and `connection.tune` as a wrong password, and Spring's listeners then do not retry.
//! So `connection.tune` does not imply that the password was right.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use bytes::{Buf, Bytes};
use ferrymq_core::{
    Broker, Credentials, EventReceiver, Identity, Kind, Login, LoginRefused, Refusal, VirtualHostName, events,
};
use ferrymq_overseer::ConnectionDetails;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    sync::{Semaphore, watch},
};

use crate::{
    Settings, Transport,
    codec::{
        ConnectionOpenOk, ConnectionStart, ConnectionStartOk, ConnectionTune, ConnectionTuneOk, FrameKind,
        MINIMUM_FRAME_BYTES, Method, PROTOCOL_HEADER, Table, Value,
    },
    counts::OpenConnection,
    credentials,
    fault::{Code, Exception, Stop},
    json,
    peer::Peer,
    shutdown, transaction,
    wire::Wire,
};

const OPEN: (u16, u16) = (10, 40);
/// The most that is kept of a client's properties, in bytes. Client libraries send about half as much.
const KEPT_PROPERTIES: usize = 1024;
/// The most that is kept of the name that a client gives its connection, in bytes.
const KEPT_NAME: usize = 255;

/// The result of a successful handshake.
pub(crate) struct Opened<S> {
    pub(crate) session: S,
    pub(crate) events: EventReceiver,
    pub(crate) peer: Peer,
}

pub(crate) async fn run<B: Broker, T: AsyncRead + AsyncWrite + Unpin>(
    broker: &B,
    wire: &mut Wire<T>,
    transport: &Transport,
    settings: &Settings,
    shutdown: &watch::Receiver<bool>,
) -> Result<Opened<B::Session>, Stop> {
    let Transport { peer: address, local, tls } = *transport;
    greet(wire).await?;
    let start = ConnectionStart {
        version_major: 0,
        version_minor: 9,
        server_properties: server_properties(settings),
        mechanisms: Bytes::from_static(b"PLAIN AMQPLAIN"),
        locales: Bytes::from_static(b"en_US"),
    };
    wire.output.method(0, start);
    let mut start_ok = match read_method(wire).await? {
        Method::ConnectionStartOk(start_ok) => start_ok,
        other => return Err(unexpected(&other, "connection.start-ok")),
    };
    let client_name = client_name(&start_ok.client_properties);
    let client_properties = json::encoded(&start_ok.client_properties, KEPT_PROPERTIES);
    let capabilities = Capabilities::of(std::mem::take(&mut start_ok.client_properties));
    let login = tokio::select! {
        biased;
        // A password check may be queued for longer than a stopping broker waits for a client.
        () = shutdown::begun(shutdown.clone()) => Err(shutdown::exception()),
        login = log_in(broker, address, &start_ok, &capabilities, settings) => login?,
    };

    let heartbeat = u16::try_from(settings.heartbeat.as_secs()).unwrap_or(u16::MAX);
    let (channel_max, frame_max) = (settings.channel_max, settings.frame_max.max(MINIMUM_FRAME_BYTES));
    wire.output.method(0, ConnectionTune { channel_max, frame_max, heartbeat });
    let tuned = match read_method(wire).await? {
        Method::ConnectionTuneOk(tune_ok) => tune(&tune_ok, channel_max, frame_max)?,
        other => return Err(unexpected(&other, "connection.tune-ok")),
    };

    let virtual_host = match read_method(wire).await? {
        Method::ConnectionOpen(open) => open.virtual_host,
        other => return Err(unexpected(&other, "connection.open")),
    };
    let identity = login.map_err(|not_now| not_now.at(OPEN))?;
    let name = VirtualHostName::new(virtual_host.clone()).map_err(Exception::from)?;
    let (sender, events) = events();
    let session = tokio::select! {
        biased;
        () = shutdown::begun(shutdown.clone()) => return Err(shutdown::exception().at(OPEN).into()),
        opened = broker.open(&identity, name, sender.clone()) => opened.map_err(|refusal| not_opened(refusal, &identity))?,
    };
    let details = ConnectionDetails {
        protocol: "AMQP 0-9-1",
        peer: address,
        local,
        tls,
        vhost: Box::from(&*virtual_host),
        user: Arc::clone(&identity.user),
        client_name,
        client_properties,
        heartbeat: tuned.heartbeat.map_or(0, |interval| u16::try_from(interval.as_secs()).unwrap_or(u16::MAX)),
        frame_max: tuned.frame_max,
        channel_max: tuned.channel_max,
    };
    // A client may look itself up as soon as it has the answer.
    let (registration, counted) = (settings.register.add(details, sender), OpenConnection::new(&settings.counts));
    wire.output.method(0, ConnectionOpenOk::default());
    wire.flush().await?;
    let peer = Peer {
        user: Arc::clone(&identity.user),
        virtual_host: virtual_host.to_string(),
        frame_max: tuned.frame_max,
        channel_max: tuned.channel_max,
        heartbeat: tuned.heartbeat,
        consumer_cancel_notify: capabilities.consumer_cancel_notify,
        blocked: capabilities.blocked,
        memory: settings.memory.part_of(address.ip()),
        memory_of_consumers: settings.memory_of_consumers.part_of(address.ip()),
        memory_of_channels: settings.memory_of_channels.part_of(address.ip()),
        memory_of_deliveries: settings.memory_of_deliveries.part_of(address.ip()),
        memory_of_waiting: settings.memory_of_waiting.part_of(address.ip()),
        memory_of_transactions: settings.memory_of_transactions.part_of(address.ip()),
        reserve_of_transactions: Arc::new(Semaphore::new(transaction::RESERVE)),
        reserve_of_waiting: settings.reserve_of_waiting.part_of(address.ip()),
        registration,
        counted,
    };
    Ok(Opened { session, events, peer })
}

/// Reads the protocol header. As soon as it differs from ours, replies with ours.
async fn greet<T: AsyncRead + AsyncWrite + Unpin>(wire: &mut Wire<T>) -> Result<(), Stop> {
    loop {
        let input = wire.input();
        let count = input.len().min(PROTOCOL_HEADER.len());
        if input[..count] != PROTOCOL_HEADER[..count] {
            wire.output.tail().extend_from_slice(&PROTOCOL_HEADER);
            wire.flush().await?;
            return Err(Stop::Unwelcome);
        }
        if count == PROTOCOL_HEADER.len() {
            input.advance(count);
            return Ok(());
        }
        wire.read().await?;
    }
}

/// Flushes the output, then reads the next method on channel 0.
async fn read_method<T: AsyncRead + AsyncWrite + Unpin>(wire: &mut Wire<T>) -> Result<Method, Stop> {
    wire.flush().await?;
    loop {
        let frame = wire.read_frame(MINIMUM_FRAME_BYTES).await?;
        match (frame.kind, frame.channel) {
            (FrameKind::Heartbeat, 0) => {}
            (FrameKind::Method, 0) => match Method::decode(&frame.payload)? {
                Method::ConnectionClose(_) => return Err(Stop::ClosedByClient),
                method => return Ok(method),
            },
            (kind, channel) => {
                let sentence = format!("a {kind:?} frame on channel {channel} before the connection is open");
                return Err(Exception::new(Code::UnexpectedFrame, sentence).into());
            }
        }
    }
}

fn unexpected(method: &Method, expected: &str) -> Stop {
    let sentence = format!("expected '{expected}', got '{}'", method.name());
    Exception::new(Code::CommandInvalid, sentence).at(method.numbers()).into()
}

/// Returns the client's identity, or the error to report at `connection.open`. That error does not depend on the
/// password.
async fn log_in<B: Broker>(
    broker: &B,
    address: SocketAddr,
    start_ok: &ConnectionStartOk,
    capabilities: &Capabilities,
    settings: &Settings,
) -> Result<Result<Identity, Exception>, Stop> {
    const START_OK: (u16, u16) = (10, 11);
    let mechanism = &start_ok.mechanism;
    let credentials: Credentials = credentials::read(mechanism, &start_ok.response)?;
    let address = address.ip();
    let refused = match broker.authenticate(Login { credentials, address }).await {
        Ok(identity) => return Ok(Ok(identity)),
        Err(refused) => refused,
    };
    if let LoginRefused::Unavailable { .. } | LoginRefused::NoPermit(_) = &refused {
        return Ok(Err(Exception::new(Code::ConnectionForced, refused.to_string())));
    }
    if settings.refused_logins.is_news(address, &refused.to_string()) {
        tracing::warn!(%address, %mechanism, "login refused: {refused}");
    }
    if !capabilities.authentication_failure_close {
        return Err(Stop::Unwelcome);
    }
    let sentence =
        format!("Login was refused using authentication mechanism {mechanism}. For details see the broker logfile.");
    Err(Exception::new(Code::AccessRefused, sentence).at(START_OK).into())
}

struct Tuned {
    channel_max: u16,
    frame_max: u32,
    heartbeat: Option<Duration>,
}

/// A client may lower what it was offered; 0 takes the offer as it is.
fn tune(wanted: &ConnectionTuneOk, channel_max: u16, frame_max: u32) -> Result<Tuned, Exception> {
    let not_allowed = |what: &str, wanted: u32, side: &str, bound: &str, limit: u32| {
        let sentence = format!("negotiated {what} = {wanted} is {side} than the {bound} allowed value ({limit})");
        Err(Exception::new(Code::NotAllowed, sentence).at((10, 31)))
    };
    if wanted.channel_max > channel_max {
        return not_allowed("channel_max", wanted.channel_max.into(), "higher", "maximum", channel_max.into());
    }
    if wanted.frame_max > frame_max {
        return not_allowed("frame_max", wanted.frame_max, "higher", "maximum", frame_max);
    }
    if wanted.frame_max != 0 && wanted.frame_max < MINIMUM_FRAME_BYTES {
        return not_allowed("frame_max", wanted.frame_max, "lower", "minimum", MINIMUM_FRAME_BYTES);
    }
    Ok(Tuned {
        channel_max: if wanted.channel_max == 0 { channel_max } else { wanted.channel_max },
        frame_max: if wanted.frame_max == 0 { frame_max } else { wanted.frame_max },
        heartbeat: (wanted.heartbeat > 0).then(|| Duration::from_secs(wanted.heartbeat.into())),
    })
}

fn not_opened(refusal: Refusal, identity: &Identity) -> Exception {
    let exception = match refusal {
        Refusal::Forbidden { reason } => Exception::new(Code::NotAllowed, reason),
        Refusal::NotFound { kind: Kind::VirtualHost, .. } => refusal.into(),
        Refusal::Unavailable { reason } => Exception::new(Code::ConnectionForced, reason),
        other => other.into(),
    };
    tracing::info!(user = %identity.user, "connection not opened: {}", exception.text());
    exception.at(OPEN)
}

fn client_name(client_properties: &Table) -> Option<Box<str>> {
    let name = client_properties.get("connection_name")?.as_text().filter(|name| !name.is_empty())?;
    name.get(..name.floor_char_boundary(KEPT_NAME)).map(Box::from)
}

/// A client's capabilities. Its decoded properties are dropped: a table uses dozens of times its encoded size,
/// and thousands of unauthenticated clients may be waiting for password checks.
struct Capabilities {
    authentication_failure_close: bool,
    consumer_cancel_notify: bool,
    blocked: bool,
}

impl Capabilities {
    fn of(client_properties: Table) -> Self {
        let can = |capability: &str| {
            let Some(Value::Table(capabilities)) = client_properties.get("capabilities") else { return false };
            capabilities.get(capability) == Some(&Value::Boolean(true))
        };
        Self {
            authentication_failure_close: can("authentication_failure_close"),
            consumer_cancel_notify: can("consumer_cancel_notify"),
            blocked: can("connection.blocked"),
        }
    }
}

/// The RabbitMQ version reported to clients. Some clients disable features based on it: Kombu, and thus Celery,
/// drops `global` of `basic.qos`; NServiceBus does not connect at all below 3.10.
///
/// The version stays below 4.0, from which Kombu 5.7 also drops `global`. A Celery worker then could not raise its
/// prefetch for the tasks that it holds to start later, and would get no other task once these fill its initial
/// prefetch.
pub const RABBITMQ_VERSION: &str = "3.13.7";

fn server_properties(settings: &Settings) -> Table {
    let capabilities = Table::default()
        .with("publisher_confirms", true)
        .with("exchange_exchange_bindings", true)
        .with("basic.nack", true)
        .with("consumer_cancel_notify", true)
        .with("connection.blocked", true)
        .with("consumer_priorities", true)
        .with("authentication_failure_close", true)
        .with("per_consumer_qos", true)
        .with("direct_reply_to", true);
    Table::default()
        .with("capabilities", capabilities)
        .with("cluster_name", settings.cluster_name.as_str())
        .with("product", "RabbitMQ")
        .with("version", RABBITMQ_VERSION)
        .with("product_name", "FerryMQ")
        .with("product_version", settings.version.as_str())
        .with("platform", "Rust")
}
