//! The operator process: runs the probes and the leader election, and the controllers while it holds the lease.

use std::time::Duration;

use futures::future::LocalBoxFuture;
use kube::{Client, Config, client::ClientBuilder};
use tokio::signal::unix::{SignalKind, signal};

use crate::{
    controllers::controllers,
    error::OperatorError,
    lease::Election,
    metrics::Metrics,
    plain::readable,
    probes::{self, Readiness},
    settings::Settings,
};

/// The timeout for connecting to the API server.
const CONNECT: Duration = Duration::from_secs(10);

/// The timeout for a response. A webhook alone may take 30 s of it, and usually takes 10.
const CALL: Duration = Duration::from_secs(30);

/// The read timeout of a watch. The API server ends a watch after 290 s.
const WATCH: Duration = Duration::from_secs(330);

/// Runs the operator until it is asked to stop (SIGTERM, SIGINT), or cannot go on. A TLS provider must be installed.
///
/// # Errors
///
/// [`OperatorError`] if it cannot start or has lost its lease. Kubernetes then restarts it.
pub fn run(settings: Settings) -> LocalBoxFuture<'static, Result<(), OperatorError>> {
    Box::pin(connect_and_work(settings))
}

async fn connect_and_work(settings: Settings) -> Result<(), OperatorError> {
    let config = Config::infer().await.map_err(OperatorError::Configuration)?;
    let metrics = Metrics::default();
    let client = |config| {
        let builder = ClientBuilder::try_from(config).map_err(OperatorError::Client)?;
        Ok::<Client, OperatorError>(builder.with_layer(metrics.calls()).build())
    };
    let calls = readable(client(bounded(&config, CALL))?);
    let clients = Clients { calls, watches: client(bounded(&config, WATCH))? };
    let readiness = Readiness::default();
    let probes = probes::serve(settings.probe_address, readiness.clone());
    let figures = probes::serve_metrics(settings.metrics_address, metrics.clone());
    let work = work(clients, settings, readiness, metrics.clone());
    tokio::select! {
        outcome = probes => outcome,
        outcome = figures => outcome,
        outcome = work => outcome,
    }
}

/// The clients of the API server.
#[derive(Clone)]
pub(crate) struct Clients {
    /// For requests that are answered at once.
    pub(crate) calls: Client,
    /// Watches, which are silent for as long as nothing happens.
    pub(crate) watches: Client,
}

/// Returns `config` with `answer` as its read timeout. Disables the client's own retries: the caller retries with
/// backoff.
fn bounded(config: &Config, answer: Duration) -> Config {
    let mut config = config.clone();
    config.connect_timeout = Some(CONNECT);
    config.write_timeout = Some(CALL);
    config.read_timeout = Some(answer);
    config.reset_reader_on_write = true;
    config.default_retry = false;
    config
}

async fn work(
    clients: Clients,
    settings: Settings,
    readiness: Readiness,
    metrics: Metrics,
) -> Result<(), OperatorError> {
    // An operator that waits for the lease is ready too: it takes over as soon as it can.
    readiness.set();
    let Some(lease) = settings.lease.clone() else {
        tokio::select! {
            () = controllers(clients, settings, metrics) => {}
            () = stopped() => {}
        }
        return Ok(());
    };
    tracing::info!(lease = %lease.name, "waiting for the lease");
    let mut election = Election::new(clients.calls.clone(), lease.clone());
    tokio::select! {
        () = election.win() => {}
        () = stopped() => return Ok(()),
    }
    tracing::info!(lease = %lease.name, "the lease is ours");
    let outcome = tokio::select! {
        lost = election.keep() => Err(lost),
        () = controllers(clients, settings, metrics) => Ok(()),
        () = stopped() => Ok(()),
    };
    if outcome.is_ok() {
        election.give_back().await;
    }
    outcome
}

/// Returns when the process is asked to stop.
async fn stopped() {
    let (Ok(mut terminate), Ok(mut interrupt)) = (signal(SignalKind::terminate()), signal(SignalKind::interrupt()))
    else {
        return std::future::pending().await;
    };
    tokio::select! {
        _ = terminate.recv() => {}
        _ = interrupt.recv() => {}
    }
}
