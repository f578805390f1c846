//! The two HTTP servers, and their connection limits.

use std::sync::Arc;

use ferrymq_admin_api::AdminPort;
use ferrymq_core::PermitLimits;
use ferrymq_http::{Server, Tls};
use ferrymq_tls::{ClusterTlsConfig, Reloaded};
use tokio::net::TcpListener;

use crate::{
    REQUEST_LIMIT,
    metrics::{self, MetricsPort},
    router::router,
    token::Token,
};

/// One address may hold all connection permits of the admin API until others need some: the operator has about fifty
/// calls in flight to one broker, plus idle connections. Presenting the token does not secure a permit: the operator's
/// calls arrive together, before they can present it, and behind a mesh proxy the kubelet's probes may have the same
/// address.
const ADMIN_PLACES: PermitLimits = PermitLimits { of_one_address: PermitLimits::PROBED.all, ..PermitLimits::PROBED };

/// Serves this node's admin API until `shutdown` completes, over TLS if `tls` is set. Then gives requests in flight up
/// to two seconds to finish.
pub async fn serve<P: AdminPort>(
    listener: TcpListener,
    tls: Option<Arc<Reloaded<ClusterTlsConfig>>>,
    port: P,
    token: Token,
    shutdown: impl Future<Output = ()> + Send,
) {
    let tls = tls.map(|certificate| Tls::new(certificate, |config| &config.admin));
    Server { tls, ..Server::new(router(port, token), ADMIN_PLACES, REQUEST_LIMIT) }
        .serve(listener, Box::pin(shutdown))
        .await;
}

/// Serves this node's metrics, without TLS or authentication, until `shutdown` completes.
pub async fn serve_metrics<M: MetricsPort>(listener: TcpListener, port: M, shutdown: impl Future<Output = ()> + Send) {
    Server::new(metrics::router(port), PermitLimits::PROBED, REQUEST_LIMIT).serve(listener, Box::pin(shutdown)).await;
}
