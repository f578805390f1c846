//! The broker process: configuration, listeners, wiring, shutdown.
//!
//! ```text
//!   Configuration ──> start ──> Node (broker)
//!                        ├────> links of other nodes
//!                        ├────> listeners ──> amqp::serve, a task a client
//!                        ├────> management.rs ──> console (RabbitMQ's management API, and the pages)
//!                        ├────> management::serve ──> admin.rs (the node as the admin port)
//!                        └────> management::serve_metrics ──> metrics/ (the node in figures)
//! ```
//!
//! | file | what is in it |
//! |---|---|
//! | `start.rs` | [`fn@start`] and [`Running`]: startup and shutdown |
//! | `certificates.rs` | loads and reloads the broker's TLS certificates |
//! | `links.rs` | links to other brokers over TLS |
//! | `listeners.rs` | accepts client connections |
//! | `management.rs` | wires the management API and the console to the node, and serves them |
//! | `admission.rs` | the connection limit of all listeners, and the refusal of clients beyond it |
//! | `wary.rs` | limits a client's socket buffers and reads until it has logged in |
//! | `descriptors.rs` | the file descriptor limit |
//! | `admin.rs`, `users.rs`, `virtual_hosts.rs`, `backups.rs` | implement the admin API on top of the node |
//! | `archives.rs` | opens the configured archives |
//! | `metrics/` | the broker's metrics, in the OpenMetrics text format |
//! | `disk.rs` | disk usage |
//! | `hanging.rs` | detects a hung disk |
//! | `memory.rs` | the broker's memory usage and limit |
//! | `verify.rs` | verifies a broker's data offline |

mod admin;
mod admission;
mod archives;
mod backups;
mod certificates;
mod descriptors;
mod disk;
mod hanging;
mod links;
mod listeners;
mod management;
mod memory;
mod metrics;
mod start;
mod users;
mod verify;
mod virtual_hosts;
mod wary;

pub use archives::{ArchiveOpenError, open_archive};
pub use ferrymq_amqp::check_publish;
pub use ferrymq_broker::{DataProblem, DataReport, FileReport, Pattern, VerifyError, absent_shards};
pub use ferrymq_core::RoutingKey;
pub use memory::worker_threads;
pub use metrics::sample_metrics;
pub use start::{Running, StartError, read_configuration, start};
pub use verify::verify;
pub use virtual_hosts::set_policy_key;

/// The version that runs.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");
