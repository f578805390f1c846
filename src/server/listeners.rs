//! Clients' connections.

use std::{
    io,
    net::SocketAddr,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    task::{Context, Poll, Waker},
    time::Duration,
};

use ferrymq_admin_api::{Accepted, Lent};
use ferrymq_amqp::{Settings, Transport};
use ferrymq_core::Broker;
use ferrymq_tls::{AcceptError, ClientTlsConfig, Reloaded};
use rustix::net::sockopt;
use tokio::{
    io::Interest,
    net::{TcpListener, TcpStream},
    sync::watch,
    task::JoinSet,
};

use crate::{
    admission::{Admission, Admitted, Door},
    wary::Wary,
};

/// How long clients may take to disconnect when the broker stops.
const FAREWELL: Duration = Duration::from_secs(3);
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// TCP keepalive, for clients that disable heartbeats: the idle time before the first probe, the interval between
/// probes, and the number of unanswered probes that break the connection.
const IDLE: Duration = Duration::from_secs(60);
const ASK_EVERY: Duration = Duration::from_secs(15);
const ASKED: u32 = 4;

/// The TLS settings of a listener.
#[derive(Clone)]
pub(crate) struct Secured {
    /// The listener's name.
    pub(crate) listener: String,
    pub(crate) certificate: Arc<Reloaded<ClientTlsConfig>>,
}

/// The connection counters of a listener.
#[derive(Debug, Default)]
pub(crate) struct ListenerCounts {
    pub(crate) name: String,
    open: AtomicU64,
    accepted: AtomicU64,
    refused: AtomicU64,
}

impl ListenerCounts {
    pub(crate) fn of(name: &str) -> Arc<Self> {
        Arc::new(Self { name: name.to_owned(), ..Self::default() })
    }

    /// Connections that are open.
    pub(crate) fn open(&self) -> u64 {
        self.open.load(Ordering::Relaxed)
    }

    /// Connections that were accepted.
    pub(crate) fn accepted(&self) -> u64 {
        self.accepted.load(Ordering::Relaxed)
    }

    /// Connections that were turned away.
    pub(crate) fn refused(&self) -> u64 {
        self.refused.load(Ordering::Relaxed)
    }
}

/// State shared by the clients of all listeners.
#[derive(Clone)]
pub(crate) struct Clients<B> {
    pub(crate) broker: B,
    pub(crate) settings: Arc<Settings>,
    pub(crate) admission: Arc<Admission>,
    pub(crate) stop: watch::Receiver<bool>,
}

/// Serves AMQP clients until told to stop.
pub(crate) async fn amqp<B: Broker>(
    listener: TcpListener,
    tls: Option<Secured>,
    clients: Clients<B>,
    counts: Arc<ListenerCounts>,
) {
    let (mut connections, mut stop) = (JoinSet::new(), clients.stop.clone());
    loop {
        counts.open.store(connections.len() as u64, Ordering::Relaxed);
        tokio::select! {
            // The sender is dropped only at the end of shutdown.
            () = async { let _ = stop.wait_for(|stop| *stop).await; } => break,
            Some(_) = connections.join_next() => {}
            accepted = async {
                clients.admission.until_welcome().await;
                listener.accept().await
            } => match accepted {
                Ok((socket, address)) => {
                    if let Err(error) = prepare(&socket) {
                        tracing::debug!(%address, %error, "a connection was gone at once");
                        continue;
                    }
                    // Report an IPv4 client by its IPv4 address, even if the socket maps it to IPv6.
                    let address = SocketAddr::new(address.ip().to_canonical(), address.port());
                    let admitted = clients.admission.admit(&socket, address, clients.broker.clone());
                    let counter = match &admitted {
                        Some(admitted) if !admitted.is_turned_away() => &counts.accepted,
                        _ => &counts.refused,
                    };
                    counter.fetch_add(1, Ordering::Relaxed);
                    if let Some(admitted) = admitted
                        && let Some(socket) = clients.admission.seat(&admitted, socket).await
                    {
                        connections.spawn(serve(admitted, tls.clone(), socket, address, clients.clone()));
                    }
                }
                // For example, out of descriptors. Other connections may close during the pause.
                Err(error) => {
                    clients.admission.not_accepted(&error);
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            },
        }
    }
    drop(listener);
    let gone = async { while connections.join_next().await.is_some() {} };
    if tokio::time::timeout(FAREWELL, gone).await.is_err() {
        tracing::info!("some clients did not let go in time; their connections were cut");
    }
}

/// Enables TCP keepalive, to detect a client that has vanished silently.
fn prepare(socket: &TcpStream) -> io::Result<()> {
    sockopt::set_socket_keepalive(socket, true)?;
    sockopt::set_tcp_keepidle(socket, IDLE)?;
    sockopt::set_tcp_keepintvl(socket, ASK_EVERY)?;
    Ok(sockopt::set_tcp_keepcnt(socket, ASKED)?)
}

/// Whether the other end has gone, though there may be something left to read.
fn has_gone(socket: &Lent) -> bool {
    // Use a no-op waker: this only checks the known readiness.
    let mut now = Context::from_waker(Waker::noop());
    let ready = pin!(socket.socket().ready(Interest::READABLE)).poll(&mut now);
    matches!(ready, Poll::Ready(Ok(ready)) if ready.is_read_closed())
}

async fn serve<B: Broker>(
    admitted: Admitted<B>,
    tls: Option<Secured>,
    socket: TcpStream,
    address: SocketAddr,
    clients: Clients<B>,
) {
    let Clients { settings, admission, stop, .. } = clients;
    let Admitted { door, lost } = admitted;
    // This fails only for a socket that is broken already.
    let Ok(local) = socket.local_addr() else { return };
    let transport = Transport { peer: address, local, tls: tls.is_some() };
    let (accepted, socket) = Accepted::new(socket);
    let socket = Wary::new(socket, door.has_logged_in());
    // Hold the permit for as long as the kernel still buffers data for this client.
    let _entry = door.entry();
    // Box each future. It is large enough for every client request, and each enclosing layer would duplicate that size;
    // clients without TLS would also pay for the TLS state. Thousands of connections are idle.
    let served = async {
        match tls {
            None => {
                Box::pin(ferrymq_amqp::serve_watched(
                    door,
                    socket,
                    |wary| has_gone(wary.lent()),
                    transport,
                    settings,
                    stop,
                ))
                .await
            }
            Some(tls) => Box::pin(secured(tls, door, socket, transport, settings, stop)).await,
        }
        accepted.drain().await;
    };
    admission.serve(lost, served).await;
    accepted.close();
}

/// Serves one client over TLS. The TLS handshake has the same timeout as the AMQP handshake that follows.
async fn secured<B: Broker>(
    tls: Secured,
    door: Door<B>,
    socket: Wary,
    transport: Transport,
    settings: Arc<Settings>,
    told: watch::Receiver<bool>,
) {
    let (listener, address) = (&tls.listener, transport.peer);
    let is_news = |reason: &str| settings.failed_handshakes.is_news(address.ip(), &format!("{listener}: {reason}"));
    let Some(side) = tls.certificate.current() else {
        let reason = tls.certificate.problem().unwrap_or_default();
        if is_news("no certificate") {
            tracing::warn!(%address, listener, reason, "a client was turned away: there is no certificate to serve it with");
        }
        return;
    };
    let mut stop = told.clone();
    let accepted = tokio::select! {
        // The sender is dropped only at the end of shutdown.
        () = async { let _ = stop.wait_for(|stop| *stop).await; } => return,
        accepted = ferrymq_tls::accept(&side.acceptor, socket, settings.handshake_timeout) => accepted,
    };
    drop(side);
    match accepted {
        Ok(socket) => {
            ferrymq_amqp::serve_watched(door, socket, |tls| has_gone(tls.socket().lent()), transport, settings, told)
                .await;
        }
        Err(error) if !is_news(&error.to_string()) => {}
        Err(AcceptError::Plain) => tracing::warn!(
            %address, listener,
            "a client was not let in: it speaks no TLS, and this listener does; let it use an amqps:// URI, or a listener without TLS"
        ),
        Err(error) => tracing::info!(%address, listener, "a client was not let in: {error}"),
    }
}

#[cfg(test)]
mod tests {
    use ferrymq_core::PermitLimits;
    use ferrymq_testkit::FakeBroker;
    use lapin::{Connection, ConnectionProperties};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use crate::{admission::places, descriptors::Descriptors};

    #[tokio::test]
    async fn the_system_finds_out_when_a_client_without_heartbeats_is_gone() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let accept = async { listener.accept().await.unwrap().0 };
        let (client, accepted) = tokio::join!(TcpStream::connect(listener.local_addr().unwrap()), accept);
        prepare(&accepted).unwrap();
        assert!(sockopt::socket_keepalive(&accepted).unwrap());
        assert_eq!(sockopt::tcp_keepidle(&accepted).unwrap(), IDLE);
        drop(client);
    }

    #[cfg(target_os = "linux")]
    #[tokio::test(start_paused = true)]
    async fn who_goes_with_something_unread_has_its_place_until_it_is_reset() {
        let (listener, client) =
            (TcpListener::bind("127.0.0.1:0").await.unwrap(), tokio::net::TcpSocket::new_v4().unwrap());
        client.set_recv_buffer_size(4096).unwrap();
        let mut client = client.connect(listener.local_addr().unwrap()).await.unwrap();
        let (mut socket, address) = listener.accept().await.unwrap();
        assert!(socket.write(&[0; 64 << 10]).await.unwrap() > 16 << 10);
        client.shutdown().await.unwrap();
        let places = PermitLimits { all: 1, of_one_address: 1, of_strangers: 1, patience: Duration::ZERO };
        let (admission, (_stop, stop)) =
            (Arc::new(Admission::new(places, Descriptors::raise())), watch::channel(false));
        let clients =
            Clients { broker: FakeBroker::new(), settings: Arc::default(), admission: admission.clone(), stop };
        let admitted = admission.admit(&socket, address, clients.broker.clone()).unwrap();
        let serving = tokio::spawn(serve(admitted, None, socket, address, clients));
        tokio::time::sleep(Duration::from_secs(20)).await;
        assert!(!serving.is_finished());

        let (_next, begun) = (admission.admit(&client, address, ()).unwrap(), tokio::time::Instant::now());
        serving.await.unwrap();
        assert_eq!(begun.elapsed(), Duration::ZERO);
        assert_eq!(client.read_to_end(&mut Vec::new()).await.unwrap_err().kind(), io::ErrorKind::ConnectionReset);
    }

    #[tokio::test]
    async fn what_is_around_a_connection_is_small() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let accept = async { listener.accept().await.unwrap() };
        let (_client, (socket, address)) = tokio::join!(TcpStream::connect(listener.local_addr().unwrap()), accept);
        let (admission, (_stop, stop)) =
            (Arc::new(Admission::new(places(u64::MAX, false), Descriptors::raise())), watch::channel(false));
        let clients = Clients { broker: FakeBroker::new(), settings: Arc::default(), admission, stop };
        let admitted = clients.admission.admit(&socket, address, clients.broker.clone()).unwrap();
        let bytes = size_of_val(&serve(admitted, None, socket, address, clients));
        assert!(bytes < 4096, "{bytes} bytes");
    }

    #[tokio::test]
    async fn it_is_seen_that_a_client_has_gone_though_not_all_was_read_that_it_sent() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let accept = async { listener.accept().await.unwrap().0 };
        let (client, accepted) = tokio::join!(TcpStream::connect(listener.local_addr().unwrap()), accept);
        let mut client = client.unwrap();
        client.write_all(b"not read").await.unwrap();
        accepted.readable().await.unwrap();
        let (_kept, accepted) = Accepted::new(accepted);
        assert!(!has_gone(&accepted));
        drop(client);
        while !has_gone(&accepted) {
            tokio::task::yield_now().await;
        }
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn who_gives_the_right_password_is_no_stranger_to_its_socket() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let uri = format!("amqp://guest:guest@{}", listener.local_addr().unwrap());
        let (admission, (_stop, stop)) =
            (Arc::new(Admission::new(places(u64::MAX, false), Descriptors::raise())), watch::channel(false));
        let clients = Clients { broker: FakeBroker::new(), settings: Arc::default(), admission, stop };
        let accept = async {
            let (socket, address) = listener.accept().await.unwrap();
            let admitted = clients.admission.admit(&socket, address, clients.broker.clone()).unwrap();
            let has_logged_in = admitted.door.has_logged_in();
            assert!(!has_logged_in.load(Ordering::Relaxed));
            tokio::spawn(serve(admitted, None, socket, address, clients.clone()));
            has_logged_in
        };
        let (connection, has_logged_in) =
            tokio::join!(Connection::connect(&uri, ConnectionProperties::default()), accept);
        connection.unwrap().close(200, "done".into()).await.unwrap();
        assert!(has_logged_in.load(Ordering::Relaxed));
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn strangers_keep_no_client_out_and_one_too_many_is_told_so() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let places = PermitLimits { all: 3, of_one_address: 3, of_strangers: 2, patience: Duration::ZERO };
        let admission = Arc::new(Admission::new(places, Descriptors::raise()));
        let (stop, stopped) = watch::channel(false);
        let clients = Clients { broker: FakeBroker::new(), settings: Arc::default(), admission, stop: stopped };
        let counts = ListenerCounts::of("amqp");
        let serving = tokio::spawn(amqp(listener, None, clients, counts.clone()));

        let uri = format!("amqp://guest:guest@{address}");
        let connect = || Connection::connect(&uri, ConnectionProperties::default());
        let mut strangers = Vec::new();
        for _ in 0..10 {
            strangers.push(TcpStream::connect(address).await.unwrap());
        }
        let mut open = Vec::new();
        for _ in 0..3 {
            open.push(connect().await.unwrap());
        }
        for mut stranger in strangers {
            assert_eq!(stranger.read(&mut [0]).await.unwrap_or_default(), 0);
        }
        let refused = connect().await.unwrap_err().to_string();
        assert!(refused.contains("this broker takes no more connections: 3 connections are open"), "{refused}");
        assert_eq!((counts.accepted(), counts.refused()), (13, 1));
        open.pop().unwrap().close(200, "done".into()).await.unwrap();
        while connect().await.is_err() {
            tokio::task::yield_now().await;
        }
        stop.send_replace(true);
        serving.await.unwrap();
    }
}
