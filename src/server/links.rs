//! Links to other brokers over TLS: docs/decisions/0013-tls-within-a-cluster.md.

use std::{io, net::SocketAddr, sync::Arc, time::Duration};

use ferrymq_amqp::Complaints;
use ferrymq_broker::{Accepting, Connecting, Listener, Lookup, Network, Stream, resolve};
use ferrymq_core::{ConnectionPermits, PermitLimits, unless_lost};
use ferrymq_tls::{AcceptError, ClusterTlsConfig, Reloaded, ServerName};
use tokio::{
    io::{AsyncRead, AsyncWrite, split},
    net::{TcpListener, TcpStream},
    sync::mpsc,
    task::JoinSet,
};

/// How long the peer may take for its handshake, and this node to pick up the link afterwards.
const HANDSHAKE: Duration = Duration::from_secs(5);
/// The limits on concurrent handshakes, in total and per address. Beyond them a new connection evicts another, so that
/// unauthenticated connections cannot lock a broker out.
const PLACES: PermitLimits =
    PermitLimits { all: 64, of_one_address: 32, of_strangers: 64, patience: Duration::from_millis(100) };
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Dials links over TLS.
pub(crate) struct SecureNetwork {
    pub(crate) side: Arc<Reloaded<ClusterTlsConfig>>,
    /// The name that the peer's certificate must have.
    pub(crate) name: ServerName<'static>,
    pub(crate) complaints: Arc<Complaints>,
}

impl SecureNetwork {
    async fn open(&self, address: &str, found: Vec<SocketAddr>) -> io::Result<Stream> {
        let side = current(&self.side)?;
        let socket = TcpStream::connect(found.as_slice()).await?;
        socket.set_nodelay(true)?;
        match side.dialler.connect(self.name.clone(), socket).await {
            Ok(socket) => Ok(stream(socket)),
            Err(error) => {
                self.complaints.tell(&format!("no link over TLS to {address}: {error}"));
                Err(error)
            }
        }
    }
}

impl Network for SecureNetwork {
    fn look_up<'a>(&'a self, address: &'a str) -> Lookup<'a> {
        Box::pin(async move {
            let found = resolve(address).await?;
            let connecting: Connecting<'a> = Box::pin(self.open(address, found));
            Ok(connecting)
        })
    }
}

/// Accepts links over TLS.
pub(crate) struct SecureListener {
    accepted: mpsc::Receiver<(Stream, String)>,
    _task: JoinSet<()>,
}

impl SecureListener {
    /// Accepts until it is dropped.
    pub(crate) fn new(
        listener: TcpListener,
        side: Arc<Reloaded<ClusterTlsConfig>>,
        complaints: Arc<Complaints>,
    ) -> Self {
        let (sender, accepted) = mpsc::channel(1);
        let mut task = JoinSet::new();
        task.spawn(accept_all(listener, side, complaints, sender));
        Self { accepted, _task: task }
    }
}

impl Listener for SecureListener {
    fn accept(&mut self) -> Accepting<'_> {
        Box::pin(async move {
            match self.accepted.recv().await {
                Some(accepted) => Ok(accepted),
                // The accept task runs until this listener is dropped.
                None => std::future::pending().await,
            }
        })
    }
}

async fn accept_all(
    listener: TcpListener,
    side: Arc<Reloaded<ClusterTlsConfig>>,
    complaints: Arc<Complaints>,
    sender: mpsc::Sender<(Stream, String)>,
) {
    let (places, mut handshakes) = (ConnectionPermits::new(PLACES), JoinSet::new());
    loop {
        tokio::select! {
            biased;
            Some(_) = handshakes.join_next() => {}
            accepted = async {
                places.until_welcome().await;
                listener.accept().await
            } => match accepted {
                Ok((socket, address)) => {
                    let (place, lost) = match places.take(address.ip(), true) {
                        Ok(taken) => taken,
                        Err(error) => {
                            complaints.tell(&format!("a link was refused: {error}"));
                            continue;
                        }
                    };
                    let (side, complaints, sender) = (side.clone(), complaints.clone(), sender.clone());
                    handshakes.spawn(async move {
                        let accepted = unless_lost(lost, accept(socket, &side))
                            .await
                            .unwrap_or_else(|| Err(io::Error::other("another one needed its place").into()));
                        drop(place);
                        match accepted {
                            // Time out, because nothing picks up links while the journal is being opened, and the peer
                            // keeps redialling.
                            Ok(stream) => drop(sender.send_timeout((stream, address.to_string()), HANDSHAKE).await),
                            Err(error) => {
                                complaints.tell(&format!("a link from {} was refused: {error}", address.ip()));
                            }
                        }
                    });
                }
                Err(error) => {
                    complaints.tell(&format!("a link was not accepted: {error}"));
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            },
        }
    }
}

async fn accept(socket: TcpStream, side: &Reloaded<ClusterTlsConfig>) -> Result<Stream, AcceptError> {
    let side = current(side)?;
    socket.set_nodelay(true)?;
    Ok(stream(ferrymq_tls::accept(&side.links, socket, HANDSHAKE).await?))
}

fn current(side: &Reloaded<ClusterTlsConfig>) -> io::Result<Arc<ClusterTlsConfig>> {
    side.current().ok_or_else(|| io::Error::other(side.problem().unwrap_or_else(|| "there is no certificate".into())))
}

fn stream(socket: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) -> Stream {
    let (input, output) = split(socket);
    Stream { input: Box::new(input), output: Box::new(output) }
}

#[cfg(test)]
mod tests;
