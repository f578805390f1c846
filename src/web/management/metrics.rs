//! `/metrics`: a node's metrics, for Prometheus and compatible scrapers.
//!
//! They have their own port without a token or TLS, as monitoring systems expect. The port is read-only, and reveals
//! nothing sensitive except queue names, which appear only in `/metrics/per-object`.

use std::sync::Arc;

use axum::{
    Router,
    body::Body,
    extract::{DefaultBodyLimit, Query, State},
    http::header::CONTENT_TYPE,
    middleware::from_fn,
    response::{IntoResponse, Response},
    routing::get,
};
use ferrymq_admin_api::Reason;
use serde::Deserialize;
use tokio::sync::Semaphore;

use crate::{guard, pages::Pages, refused::Refused, router::not_served};

/// The path of the node-wide metrics. The number of series does not depend on what the node holds.
pub const METRICS: &str = "/metrics";

/// The path of the per-queue and per-shard metrics. `?prefix=orders.` selects the queues whose names have that prefix.
pub const METRICS_PER_OBJECT: &str = "/metrics/per-object";

/// Version 1.0.0 of OpenMetrics, which Prometheus and its kin read.
const CONTENT: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// A node that renders its metrics as OpenMetrics text. Cheap to clone. Both methods may block for a few milliseconds.
pub trait MetricsPort: Clone + Send + Sync + 'static {
    /// Renders the node-wide metrics.
    ///
    /// # Errors
    ///
    /// A message that describes the failure.
    fn totals(&self) -> Result<String, String>;

    /// Renders the metrics of the shards, and of the queues whose names begin with `prefix`, up to a limit.
    ///
    /// # Errors
    ///
    /// A message that describes the failure.
    fn per_object(&self, prefix: &str) -> Result<String, String>;
}

/// How many pages are rendered concurrently. Further requests wait.
const AT_A_TIME: usize = 2;

/// The node, the permits for rendering, and the large pages that clients have not read yet.
#[derive(Clone)]
struct Served<M> {
    port: M,
    turns: Arc<Semaphore>,
    pages: Arc<Pages>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Wanted {
    #[serde(default)]
    prefix: String,
}

/// Returns the router for this node's metrics.
pub(crate) fn router<M: MetricsPort>(port: M) -> Router {
    Router::new()
        .route(METRICS, get(totals::<M>))
        .route(METRICS_PER_OBJECT, get(per_object::<M>))
        .method_not_allowed_fallback(not_served)
        .fallback(not_served)
        .layer(DefaultBodyLimit::max(0))
        .layer(from_fn(guard::limit_time))
        .with_state(Served::new(port))
}

async fn totals<M: MetricsPort>(State(served): State<Served<M>>) -> Response {
    served.written(|port| port.totals().map(Body::from)).await
}

async fn per_object<M: MetricsPort>(
    State(served): State<Served<M>>,
    Query(Wanted { prefix }): Query<Wanted>,
) -> Response {
    let pages = served.pages.clone();
    served.written(move |port| port.per_object(&prefix).map(|text| Body::new(pages.keep(text)))).await
}

impl<M: MetricsPort> Served<M> {
    fn new(port: M) -> Self {
        Self { port, turns: Arc::new(Semaphore::new(AT_A_TIME)), pages: Arc::default() }
    }

    async fn written(self, write: impl FnOnce(&M) -> Result<Body, String> + Send + 'static) -> Response {
        let Self { port, turns, .. } = self;
        // The semaphore is never closed.
        let turn = turns.acquire_owned().await;
        let written = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            write(&port)
        });
        answer(written.await)
    }
}

fn answer(written: Result<Result<Body, String>, tokio::task::JoinError>) -> Response {
    match written {
        Ok(Ok(page)) => ([(CONTENT_TYPE, CONTENT)], page).into_response(),
        Ok(Err(reason)) => Refused::new(Reason::Unavailable, reason).into_response(),
        Err(error) => {
            Refused::new(Reason::Unavailable, format!("the metrics were not written: {error}")).into_response()
        }
    }
}

#[cfg(test)]
mod tests {
    use axum::body::to_bytes;

    use super::*;

    const BYTES: usize = 5_000_000;

    #[derive(Clone)]
    struct Large;

    impl MetricsPort for Large {
        fn totals(&self) -> Result<String, String> {
            Ok(String::new())
        }

        fn per_object(&self, _: &str) -> Result<String, String> {
            Ok("#".repeat(BYTES))
        }
    }

    #[tokio::test]
    async fn pages_that_are_not_read_give_way_to_later_ones() {
        let (served, mut unread, mut read) = (Served::new(Large), Vec::new(), Vec::new());
        for _ in 0..5 {
            unread.push(per_object(State(served.clone()), Query(Wanted::default())).await);
        }
        for answer in unread {
            read.push(to_bytes(answer.into_body(), BYTES).await.ok().map(|page| page.len()));
        }
        assert_eq!(read, [None, None, Some(BYTES), Some(BYTES), Some(BYTES)]);
    }
}
