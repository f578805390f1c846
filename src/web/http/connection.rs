//! One connection: its TLS handshake, and the limits of its requests' heads.

use std::{net::IpAddr, pin::pin, sync::Arc, time::Duration};

use ferrymq_admin_api::Lent;
use ferrymq_core::{ConnectionPermit, Lately};
use ferrymq_tls::{Reloaded, Side, TlsAcceptor};
use hyper::{
    Request,
    body::Incoming,
    server::conn::http1,
    service::{Service, service_fn},
};
use hyper_util::{
    rt::{TokioIo, TokioTimer},
    service::TowerToHyperService,
};
use tokio::{sync::watch, time::timeout};

use crate::{
    Server,
    socket::{Stream, TimedSocket},
};

/// The longest that a client may take to send the head of a request, and that a connection may be idle.
const HEAD_LIMIT: Duration = Duration::from_secs(30);

/// The longest that a TLS handshake may take.
const HANDSHAKE_LIMIT: Duration = Duration::from_secs(10);

/// The maximum size of a request head in bytes.
const HEAD_BYTES: usize = 32 * 1024;

/// The maximum number of headers in a request.
const MOST_HEADERS: usize = 64;

/// The longest that one connection lives, so that a client that never reads its answers cannot stay.
const CONNECTION_LIMIT: Duration = Duration::from_secs(15 * 60);

/// The other end of a connection.
#[derive(Debug, Clone)]
pub struct Remote {
    /// Its address; behind a proxy, that of the proxy.
    pub address: IpAddr,
    /// The connection is encrypted.
    pub tls: bool,
    /// New connections may evict this one, until [`ConnectionPermit::keep`] is called.
    pub permit: Arc<ConnectionPermit>,
}

/// The source of a server's current certificate.
pub struct Tls(Box<dyn Fn() -> Result<TlsAcceptor, String> + Send + Sync>);

impl Tls {
    /// Serves each connection with the `acceptor` of the config that is loaded at that time.
    pub fn new<T: Side>(certificate: Arc<Reloaded<T>>, acceptor: fn(&T) -> &TlsAcceptor) -> Self {
        Self(Box::new(move || match certificate.current() {
            Some(config) => Ok(acceptor(&config).clone()),
            None => Err(certificate.problem().unwrap_or_default()),
        }))
    }
}

async fn handshake(tls: &Tls, stream: Lent, lately: &Lately) -> Option<Box<dyn Stream>> {
    match tls.0() {
        Ok(acceptor) => match ferrymq_tls::accept(&acceptor, stream, HANDSHAKE_LIMIT).await {
            Ok(stream) => return Some(Box::new(stream)),
            Err(error) => tracing::debug!(%error, "an HTTP connection ended"),
        },
        Err(problem) if lately.is_news("no certificate") => {
            tracing::warn!(problem, "an HTTP connection was closed: there is no certificate");
        }
        Err(_) => {}
    }
    None
}

/// Serves one connection until it is closed, too old, or the node stops.
pub(crate) async fn serve(
    server: &Server,
    stream: Lent,
    remote: Remote,
    mut stopping: watch::Receiver<()>,
    lately: &Lately,
) {
    let stream: Option<Box<dyn Stream>> = match &server.tls {
        None => Some(Box::new(stream)),
        Some(tls) => tokio::select! {
            // The sender is dropped when the node stops.
            _ = stopping.changed() => None,
            stream = handshake(tls, stream, lately) => stream,
        },
    };
    let Some(stream) = stream else { return };
    let router = TowerToHyperService::new(server.router.clone());
    let service = service_fn(move |mut request: Request<Incoming>| {
        request.extensions_mut().insert(remote.clone());
        router.call(request)
    });
    let served = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_LIMIT)
        .max_buf_size(HEAD_BYTES)
        .max_headers(MOST_HEADERS)
        .serve_connection(TokioIo::new(TimedSocket::new(stream, server.write_limit)), service);
    let mut served = pin!(served);
    let ended = tokio::select! {
        ended = &mut served => ended,
        () = old_or_stopping(&mut stopping) => {
            served.as_mut().graceful_shutdown();
            match timeout(server.request_limit, served).await {
                Ok(ended) => ended,
                Err(_) => return,
            }
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "an HTTP connection ended");
    }
}

async fn old_or_stopping(stopping: &mut watch::Receiver<()>) {
    // Nothing is ever sent: the sender is dropped when the node stops, and that ends the wait.
    let _ = timeout(CONNECTION_LIMIT, stopping.changed()).await;
}
