//! The operator: turns `MessageQueue`, `Topic` and `User` resources into Kubernetes objects and entries of the broker's
//! catalogue, and reports the actual state in their status.
//!
//! ```text
//!   MessageQueue --> dereference --> validate --> plan --> build --> apply --> act --> status
//!                     (reads)         (pure)     (pure)   (pure)   (writes)  (admin API, one pod at a time)
//!
//!   Topic, User  --> dereference --> validate --> plan --> apply (admin API) --> status
//! ```
//!
//! | folder or file | what is in it |
//! |---|---|
//! | `message_queue/` | reconciles a `MessageQueue`, with one file per phase; `build/` has one file per Kubernetes object |
//! | `topic/`, `user/` | reconcile a `Topic` and a `User`, with one file per phase |
//! | `backup/` | reconciles a `Backup`, and the pod that verifies it by a test restore |
//! | `run.rs`, `controllers.rs` | the process; one controller for each kind, and its reconcile triggers |
//! | `settings.rs`, `context.rs` | the operator's settings; the context that all reconciles share |
//! | `error.rs` | the errors of a reconcile and of the operator |
//! | `watched.rs` | the watch cache of our resources, including those that cannot be parsed |
//! | `index.rs` | indexes resources by the names that they refer to |
//! | `waking.rs` | selects the resources to reconcile when a related object changes |
//! | `cluster_state.rs` | the state of the cluster that a `Topic` or a `User` belongs to |
//! | `own_brokers.rs` | decides which brokers belong to a cluster |
//! | `siblings.rs` | resolves conflicts between resources that claim the same name |
//! | `times.rs` | timestamps that others wrote, allowing for clock skew |
//! | `links.rs` | the topic watch: long-polls brokers for changes to topics |
//! | `topic_lists.rs` | limits how much of a broker's topic list is kept |
//! | `objects.rs` | the kinds of objects that the operator owns; compares actual with desired objects |
//! | `quantity.rs` | compares Kubernetes quantities by value |
//! | `touched.rs` | metadata-only watches |
//! | `plain.rs` | parses foreign JSON literally, without `serde_json`'s special keys |
//! | `finalizers.rs` | the finalizers on our resources |
//! | `backoff.rs` | the retry backoff after a failed reconcile |
//! | `names.rs` | the names and labels of owned objects |
//! | `lease.rs` | leader election among operators, by a Lease |
//! | `probes.rs` | `/livez`, `/readyz`, and the metrics port |
//! | `metrics/` | the operator's metrics |
//! | `fixture.rs` | tests: parsed and validated resources |
//! | `bad_weather.rs`, `bad_weather/` | tests: fault injection by an API server that is slow, fails, refuses, or is down |
//! | `model/` | tests: a seeded simulation of Kubernetes, brokers and faults, under the real controllers |
//! | `rights.rs` | tests: restricts the fake API servers to the chart's RBAC rules |
//! | `gitops.rs` | tests: how Flux and Argo CD interpret the statuses |
//!
//! Invariants:
//!
//! * A cluster is formed once. The operator records the intent in the status before it acts, and forms no second cluster
//!   while that record exists.
//! * A pod is removed only if its cluster can do without it or it serves nothing anyway, and only while nobody else is
//!   removing one. A volume is removed only if its broker was drained or never joined, if it was lost with its machine
//!   and every shard has a quorum elsewhere, or if it is new and no cluster has been formed yet.
//! * No pod, volume or other object of a cluster is removed based on what an earlier reconcile has read.
//! * A broker's data passes to another process only when the previous process is known to be dead.
//! * A change that has not yet been seen to run is rolled out to only one broker (a canary).
//! * The pod template and the configuration change only when the user's spec changes: neither a new version of the
//!   operator nor an edit of the StatefulSet restarts anything by itself.
//! * No volume claim gets an owner reference. If a `MessageQueue` has `reclaimPolicy: Delete` when it is deleted, the
//!   operator deletes its claims under a finalizer. With `Retain` it gets no finalizer. The finalizers of a `Topic` and a
//!   `User` are dropped when their cluster is gone or being deleted.

mod backoff;
mod backup;
mod cluster_state;
mod context;
mod controllers;
mod error;
mod finalizers;
mod index;
mod lease;
mod links;
mod message_queue;
mod metrics;
mod names;
mod objects;
mod own_brokers;
mod plain;
mod probes;
mod quantity;
mod run;
mod settings;
mod siblings;
mod times;
mod topic;
mod topic_lists;
mod touched;
mod user;
mod waking;
mod watched;

#[cfg(test)]
mod bad_weather;
#[cfg(test)]
mod fixture;
#[cfg(test)]
mod gitops;
#[cfg(test)]
mod model;
#[cfg(test)]
mod rights;

pub use error::OperatorError;
pub use metrics::sample_metrics;
pub use run::run;
pub use settings::{Settings, SettingsError};
