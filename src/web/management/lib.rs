//! HTTP: the admin API of a node, and its metrics.
//!
//! ```text
//!   socket --serve--> router --(token, time limit)--> handlers --AdminPort--> the node
//!      bounded           every answer that is not
//!      connections       a success is an AdminError
//! ```
//!
//! | file | what is in it |
//! |---|---|
//! | `serve.rs` | [`fn@serve`], [`serve_metrics`]: the HTTP servers and their connection limits |
//! | `router.rs` | [`fn@router`]: maps routes to handlers |
//! | `handlers.rs` | one handler for each call |
//! | `metrics.rs` | [`MetricsPort`], and the `/metrics` endpoint |
//! | `pages.rs` | bounds the memory of metrics responses that clients have not read yet |
//! | `guard.rs` | middleware for every call: token authentication and the timeout |
//! | `token.rs` | [`Token`]: the bearer token, compared in constant time |
//! | `json.rs` | JSON request and response bodies |
//! | `refused.rs` | converts an [`AdminError`](ferrymq_admin_api::AdminError) to an HTTP response |
//! | `fake.rs` | a fake node for tests |
//!
//! Invariants: the admin API answers only the two probes without the token, and reads a body only after checking the
//! token; every request ends within [`REQUEST_LIMIT`]; connections, headers and bodies are bounded in number, size and
//! time.

mod guard;
mod handlers;
mod json;
mod metrics;
mod pages;
mod refused;
mod router;
mod serve;
mod token;

#[cfg(test)]
mod fake;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod tls_tests;

pub use guard::REQUEST_LIMIT;
pub use json::BODY_LIMIT;
pub use metrics::{METRICS, METRICS_PER_OBJECT, MetricsPort};
pub use router::router;
pub use serve::{serve, serve_metrics};
pub use token::{EmptyToken, Token};
