//! The operator: turns `MessageQueue`, `Topic` and `User` resources into Kubernetes objects and into what the broker's catalogue
//! holds, and says in their status what is.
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
//! | `message_queue/` | a reconcile of a `MessageQueue`, one file a phase; `build/` has one file per Kubernetes object |
//! | `topic/`, `user/` | a reconcile of a `Topic` and of a `User`, one file a phase |
//! | `backup/` | a reconcile of a `Backup`, and of the pod that restores one to see whether it can be |
//! | `run.rs`, `controllers.rs` | the process; one controller for each kind, and what starts its reconciles |
//! | `settings.rs`, `context.rs` | what the process is started with; what every reconcile has at hand |
//! | `watched.rs` | resources as their watches have them, also those that cannot be read |
//! | `index.rs` | resources by the names that they mention |
//! | `waking.rs` | which of them are looked at because something else has changed |
//! | `cluster_state.rs` | the cluster that they belong to |
//! | `own_brokers.rs` | which brokers are that cluster's own |
//! | `siblings.rs` | who has a name that several want |
//! | `times.rs` | times that others wrote down, by clocks of their own |
//! | `links.rs` | what brokers have of topics, as they tell it |
//! | `topic_lists.rs` | how much of that is kept |
//! | `objects.rs` | kinds of objects that the operator owns; whether what is there is what is wanted |
//! | `quantity.rs` | quantities of Kubernetes, by what they are worth |
//! | `touched.rs` | objects of which a watch tells only that they changed |
//! | `plain.rs` | JSON that others wrote, read as it stands |
//! | `finalizers.rs` | finalizers of resources of ours |
//! | `backoff.rs` | how long to wait after what did not go on |
//! | `names.rs` | names and labels of what it owns |
//! | `lease.rs` | which of several operators acts |
//! | `probes.rs` | `/livez` and `/readyz`, and the port of the metrics |
//! | `metrics/` | the operator in figures |
//! | `bad_weather.rs` | tests: an API server that is slow, fails, refuses, or is gone |
//! | `model/` | tests: a Kubernetes and brokers in memory, under the operator as it runs, where all goes wrong that a seed says |
//! | `rights.rs` | tests: what the chart lets the operator do, and these API servers no more than that |
//! | `gitops.rs` | tests: what GitOps tools make of the statuses |
//!
//! Invariants:
//!
//! * A cluster is formed once. The intent is written to the status before it is carried out, and while that record stands
//!   nothing forms a second one.
//! * A pod is taken away only where its brokers' cluster can do without it, or where it serves nothing anyway, and while nobody
//!   else takes one away; a volume only when its broker was emptied or never came in, or when it went with its machine and every
//!   shard has a majority elsewhere, or it is new and no cluster was formed yet.
//! * No pod, volume or other object of a cluster is taken away by what an earlier reconcile has read.
//! * The data of a broker is given to another process only when the one that had it is known to be dead.
//! * What has not been seen to run is given to one broker and no second one.
//! * Pods' template and configuration change only when what the user wrote changes: a new version of the operator restarts
//!   nothing by itself, nor does who changes the StatefulSet.
//! * No claim is given an owner: those of a `MessageQueue` that says `reclaimPolicy: Delete` as it goes, the operator deletes,
//!   under a finalizer. With `Retain` it gets none. Those on a `Topic` and a `User` are dropped when its cluster is gone
//!   or going.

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
