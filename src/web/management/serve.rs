//! HTTP connections, their limits, and shutdown.

use std::{future::Future, pin::pin, sync::Arc, time::Duration};

use axum::Router;
use ferrymq_admin_api::{Accepted, AdminPort, Lent};
use ferrymq_core::{ConnectionPermits, Lately, PermitLimits, unless_lost};
use ferrymq_tls::{ClusterTlsConfig, Reloaded};
use hyper::server::conn::http1;
use hyper_util::{
    rt::{TokioIo, TokioTimer},
    service::TowerToHyperService,
};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpListener,
    sync::watch,
    task::JoinSet,
    time::timeout,
};

use crate::{
    metrics::{self, MetricsPort},
    router::router,
    token::Token,
};

/// One address may hold all connection permits of the admin API until others need some: the operator has about fifty
/// calls in flight to one broker, plus idle connections. Presenting the token does not secure a permit: the operator's
/// calls arrive together, before they can present it, and behind a mesh proxy the kubelet's probes may have the same
/// address.
const ADMIN_PLACES: PermitLimits = PermitLimits { of_one_address: PermitLimits::PROBED.all, ..PermitLimits::PROBED };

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

/// How long to wait for requests in flight when the node stops.
const STOP_LIMIT: Duration = Duration::from_secs(2);

/// The pause after a failed accept: the process is out of file descriptors, and must not spin.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Serves this node's admin API until `shutdown` completes, over TLS if `tls` is set. Then gives requests in flight up
/// to two seconds to finish.
pub async fn serve<P: AdminPort>(
    listener: TcpListener,
    tls: Option<Arc<Reloaded<ClusterTlsConfig>>>,
    port: P,
    token: Token,
    shutdown: impl Future<Output = ()> + Send,
) {
    accept(listener, ADMIN_PLACES, tls, router(port, token), shutdown).await;
}

/// Serves this node's metrics, without TLS or authentication, until `shutdown` completes.
pub async fn serve_metrics<M: MetricsPort>(listener: TcpListener, port: M, shutdown: impl Future<Output = ()> + Send) {
    accept(listener, PermitLimits::PROBED, None, metrics::router(port), shutdown).await;
}

async fn accept(
    listener: TcpListener,
    most: PermitLimits,
    tls: Option<Arc<Reloaded<ClusterTlsConfig>>>,
    app: Router,
    shutdown: impl Future<Output = ()> + Send,
) {
    let places = ConnectionPermits::new(most);
    let lately = Arc::new(Lately::default());
    let (stop, stopping) = watch::channel(());
    let mut tasks = JoinSet::new();
    let mut shutdown = pin!(shutdown);
    loop {
        tokio::select! {
            () = &mut shutdown => break,
            Some(_) = tasks.join_next() => {}
            accepted = async {
                places.until_welcome().await;
                listener.accept().await
            } => match accepted {
                Ok((stream, address)) => match places.take(address.ip(), true) {
                    Ok((place, lost)) => {
                        let (app, stopping, tls, lately) = (app.clone(), stopping.clone(), tls.clone(), lately.clone());
                        tasks.spawn(async move {
                            let (accepted, stream) = Accepted::new(stream);
                            let served = async {
                                match tls {
                                    None => connection(stream, app, stopping).await,
                                    Some(tls) => secured(stream, &tls, app, stopping, &lately).await,
                                }
                                accepted.drain().await;
                            };
                            if unless_lost(lost, served).await.is_none() {
                                tracing::debug!("an HTTP connection was closed: another one needs its place");
                            }
                            accepted.close();
                            drop(place);
                        });
                    }
                    Err(error) => {
                        if lately.is_news("no place") {
                            tracing::warn!(%address, %error, "an HTTP connection was closed");
                        }
                    }
                },
                Err(error) => {
                    if lately.is_news("not accepted") {
                        tracing::warn!(%error, "an HTTP connection could not be accepted");
                    }
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            },
        }
    }
    drop(listener);
    drop(stop);
    let finished = async { while tasks.join_next().await.is_some() {} };
    if timeout(STOP_LIMIT, finished).await.is_err() {
        tracing::warn!("HTTP requests were still under way when the node stopped; they were cut off");
    }
}

/// Serves one connection over TLS.
async fn secured(
    stream: Lent,
    tls: &Reloaded<ClusterTlsConfig>,
    app: Router,
    mut stopping: watch::Receiver<()>,
    lately: &Lately,
) {
    let Some(side) = tls.current() else {
        if lately.is_news("no certificate") {
            tracing::warn!(problem = tls.problem(), "an admin connection was closed: there is no certificate");
        }
        return;
    };
    let accepted = tokio::select! {
        // The sender is dropped when the node stops.
        _ = stopping.changed() => return,
        accepted = ferrymq_tls::accept(&side.admin, stream, HANDSHAKE_LIMIT) => accepted,
    };
    match accepted {
        Ok(stream) => connection(stream, app, stopping).await,
        Err(error) => tracing::debug!(%error, "an admin connection ended"),
    }
}

/// Serves one connection until it is closed, too old, or the node stops.
async fn connection(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    app: Router,
    mut stopping: watch::Receiver<()>,
) {
    let served = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_LIMIT)
        .max_buf_size(HEAD_BYTES)
        .max_headers(MOST_HEADERS)
        .serve_connection(TokioIo::new(stream), TowerToHyperService::new(app));
    let mut served = pin!(served);
    let ended = tokio::select! {
        ended = &mut served => ended,
        () = old_or_stopping(&mut stopping) => {
            served.as_mut().graceful_shutdown();
            match timeout(crate::REQUEST_LIMIT, served).await {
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
