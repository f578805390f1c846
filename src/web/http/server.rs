//! Accepts connections within their limits, until shutdown.

use std::{pin::Pin, sync::Arc, time::Duration};

use axum::Router;
use ferrymq_admin_api::Accepted;
use ferrymq_core::{ConnectionPermits, Lately, PermitLimits, unless_lost};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::{Semaphore, watch},
    task::JoinSet,
    time::timeout,
};

use crate::{Remote, Tls, connection};

/// How long to wait for requests in flight when the node stops.
const STOP_LIMIT: Duration = Duration::from_secs(2);

/// The pause after a failed accept: the process is out of file descriptors, and must not spin.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// How many connections may have a reserved descriptor, so that somebody can look when clients have taken all others.
const IN_RESERVE: usize = 16;

/// Tells whether a socket has one of the descriptors that the process reserves for its files.
pub type IsReserved = Box<dyn Fn(&TcpStream) -> bool + Send + Sync>;

type Task<'a> = Pin<Box<dyn Future<Output = ()> + Send + 'a>>;

/// An HTTP/1 server.
pub struct Server {
    /// Answers requests. Each has a [`Remote`] among its extensions.
    pub router: Router,
    /// The limits on connections.
    pub permits: PermitLimits,
    /// How long the last request of an old connection may take.
    pub request_limit: Duration,
    /// Its certificate, if it speaks TLS.
    pub tls: Option<Tls>,
    /// A client that reads nothing of its answer for this long is cut off.
    pub write_limit: Option<Duration>,
    /// A server that allows more connections than the reserve has room for must set this.
    pub is_reserved: Option<IsReserved>,
}

impl Server {
    /// Returns a server without the optional parts.
    #[must_use]
    pub fn new(router: Router, permits: PermitLimits, request_limit: Duration) -> Self {
        Self { router, permits, request_limit, tls: None, write_limit: None, is_reserved: None }
    }

    /// Serves until `shutdown` completes, and then gives requests in flight up to two seconds to finish.
    pub fn serve(self, listener: TcpListener, shutdown: Task<'_>) -> Task<'_> {
        Box::pin(accept(Arc::new(self), listener, shutdown))
    }
}

async fn accept(server: Arc<Server>, listener: TcpListener, mut shutdown: Task<'_>) {
    let permits = ConnectionPermits::new(server.permits);
    let reserve = Arc::new(Semaphore::new(IN_RESERVE));
    let lately = Arc::new(Lately::default());
    let (stop, stopping) = watch::channel(());
    let mut tasks = JoinSet::new();
    loop {
        let accepted = tokio::select! {
            () = &mut shutdown => break,
            Some(_) = tasks.join_next() => continue,
            accepted = async {
                permits.until_welcome().await;
                listener.accept().await
            } => accepted,
        };
        let (stream, address) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                if lately.is_news("not accepted") {
                    tracing::warn!(%error, "an HTTP connection could not be accepted");
                }
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let is_reserved = server.is_reserved.as_ref().is_some_and(|is_reserved| is_reserved(&stream));
        let Ok(descriptor) = is_reserved.then(|| reserve.clone().try_acquire_owned()).transpose() else {
            if lately.is_news("no descriptor") {
                tracing::warn!(%address, "an HTTP connection was closed: too many files are open; raise LimitNOFILE");
            }
            continue;
        };
        let (permit, lost) = match permits.take(address.ip(), true) {
            Ok(taken) => taken,
            Err(error) => {
                if lately.is_news("no place") {
                    tracing::warn!(%address, %error, "an HTTP connection was closed");
                }
                continue;
            }
        };
        let remote =
            Remote { address: address.ip().to_canonical(), tls: server.tls.is_some(), permit: Arc::new(permit) };
        let (server, stopping, lately) = (server.clone(), stopping.clone(), lately.clone());
        tasks.spawn(async move {
            let (accepted, stream) = Accepted::new(stream);
            let served = async {
                connection::serve(&server, stream, remote.clone(), stopping, &lately).await;
                accepted.drain().await;
            };
            if unless_lost(lost, served).await.is_none() {
                tracing::debug!("an HTTP connection was closed: another one needs its place");
            }
            accepted.close();
            drop((remote, descriptor));
        });
    }
    drop(listener);
    drop(stop);
    let finished = async { while tasks.join_next().await.is_some() {} };
    if timeout(STOP_LIMIT, finished).await.is_err() {
        tracing::warn!("HTTP requests were still under way when the node stopped; they were cut off");
    }
}
