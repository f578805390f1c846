//! A broker as a process has it: configuration, listeners, wiring, shutdown.
//!
//! ```text
//!   Configuration ──> start ──> Node (broker)
//!                        ├────> links of other nodes
//!                        ├────> listeners ──> amqp::serve, a task a client
//!                        ├────> management::serve ──> admin.rs (the node as the admin port)
//!                        └────> management::serve_metrics ──> metrics/ (the node in figures)
//! ```
//!
//! | file | what is in it |
//! |---|---|
//! | `start.rs` | [`fn@start`] and [`Running`] |
//! | `certificates.rs` | the certificates that it serves with, and their files |
//! | `links.rs` | links to other brokers over TLS |
//! | `listeners.rs` | clients' connections |
//! | `admission.rs` | who is let in, and what the others are told |
//! | `wary.rs` | a client's socket, of which little is kept and read before the login |
//! | `descriptors.rs` | how many files and sockets may be open |
//! | `admin.rs`, `users.rs`, `virtual_hosts.rs`, `backups.rs` | the node as the admin port |
//! | `archives.rs` | archives, opened as the configuration says |
//! | `metrics/` | the node in figures, as the text of OpenMetrics |
//! | `disk.rs` | how full the disk is |
//! | `hanging.rs` | finds a disk that hangs |
//! | `memory.rs` | how much memory messages may take |
//! | `verify.rs` | looking at a broker's data while it does not run |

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
