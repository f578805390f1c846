//! A node's replicas of shards.
//!
//! | file | what is in it |
//! |---|---|
//! | `replicas.rs` | [`Replicas`]: the replicas that are open on this node |
//! | `state.rs` | [`ShardState`]: the replicated state machine, and the dispatchers while this replica leads |
//! | `state/resync.rs` | resync: nodes report their unsettled deliveries to the leader |
//! | `state/get.rs` | takes single messages for `basic.get` |
//! | `state/meter.rs` | the leader measures its queues: depths, rates, and since when they are unattended |
//! | `state/renewal.rs` | decides whether a redeclared auto-delete queue is kept |
//! | `leader_state.rs`, `entry_cache.rs` | the leader's unreplicated state; its cache of log entries |
//! | `rules.rs`, `state/rules.rs` | the leader enforces message TTL, length limits, single active consumer and queue expiry |
//! | `timers.rs` | the leader's timers for queues |
//! | `configuring.rs` | the leader keeps the attributes of its queues equal to the catalogue's |
//! | `unread.rs` | queues that wait for a log entry to be read from disk |
//! | `pending_resync.rs` | deliveries that a broken connection may have lost |
//! | `missed.rs` | consumers that the leader dropped with their unreachable node, and that may return |
//! | `logs.rs` | stateless reads of logs (streams) from any replica |
//! | `in_turn.rs` | queues journal reads, each with a deadline for its start |
//! | `batcher.rs` | [`Batcher`]: batches the requests of all nodes into log entries |
//! | `replica.rs` | [`Replica`]: joins group, state and batcher, and handles leader changes |
//! | `action.rs` | the actions that a leader decides on, and the one place that executes them |
//! | `auto_delete.rs` | keeps an auto-delete queue that is redeclared after its last consumer was lost |
//! | `browsing.rs`, `search.rs` | a replica reads and searches messages without delivering them |
//! | `compaction.rs` | compacts the logs of all replicas, and their journal |
//! | `consuming.rs` | the leader attaches consumers, answers gets, and requeues the deliveries of lost nodes |
//! | `deletion.rs` | the leader deletes a queue |
//! | `forwarding.rs` | the leader forwards dead letters and delayed messages |
//! | `leadership.rs` | this node announces the shards that it leads |
//! | `log_answers.rs` | bounds the memory of large responses to remote log reads |
//! | `log_requests.rs` | a replica answers reads of logs, and the leader trims them by their retention |
//! | `purging.rs` | purges a queue only once, even if the call is retried |
//! | `reconcile.rs` | reconciles the shards that this node leads: creates, deletes and clears queues |
//! | `reports.rs` | leaders report the members of their shards, and which are in sync |

mod action;
mod auto_delete;
mod batcher;
mod browsing;
mod compaction;
mod configuring;
mod consuming;
mod deletion;
mod entry_cache;
mod forwarding;
mod in_turn;
mod leader_state;
mod leadership;
mod log_answers;
mod log_requests;
mod logs;
mod missed;
mod pending_resync;
mod purging;
mod reconcile;
mod replica;
mod replicas;
mod reports;
mod rules;
mod search;
mod state;
mod timers;
mod unread;

pub(crate) use batcher::Batcher;
pub(crate) use browsing::{FoundMessage, Scan, ScanMode, Scanned, browse_here};
pub(crate) use compaction::beside;
pub(crate) use log_requests::{DISTANCE, WAIT};
pub(crate) use logs::{LogBatch, LogRead};
pub(crate) use reconcile::InFlight;
pub(crate) use replica::Replica;
pub(crate) use replicas::Replicas;
pub use replicas::ScrubFigures;
pub(crate) use state::{Closing, Lost, Reading, Renewal, ShardState, Taken, UnsettledMessages};
