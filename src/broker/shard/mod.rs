//! A node's replicas of shards.
//!
//! | file | what is in it |
//! |---|---|
//! | `replicas.rs` | [`Replicas`]: the replicas that are open on this node |
//! | `state.rs` | [`ShardState`]: the replicated machine, and the dispatchers while this replica leads |
//! | `state/claims.rs` | what nodes tell a leader of what their consumers hold |
//! | `state/get.rs` | single messages for gets |
//! | `state/renewal.rs` | whether an auto-delete queue that is declared again is to be kept |
//! | `leader_state.rs`, `entry_cache.rs` | what a leader knows and does not replicate; entries of the log in memory |
//! | `rules.rs`, `state/rules.rs` | the leader enforces time to live and lengths, keeps the active consumer, and lets queues expire |
//! | `timers.rs` | when it must look at a queue again |
//! | `configuring.rs` | it keeps the attributes of its queues equal to the catalogue's |
//! | `unread.rs` | queues that wait for an entry to be read |
//! | `doubt.rs` | what a leader doubts of a node after a connection broke |
//! | `missed.rs` | consumers that a leader has given up with their node, and that may come back |
//! | `logs.rs` | reading of logs: from any replica, and nothing is kept of who reads |
//! | `in_turn.rs` | reads of the journal for whoever waits only so long |
//! | `batcher.rs` | [`Batcher`]: requests of all nodes, put together into entries |
//! | `replica.rs` | [`Replica`]: group, state and batcher, and what follows a change of leader |
//! | `action.rs` | what a shard's leader decides, and the one place that carries it out |
//! | `auto_delete.rs` | how an auto-delete queue stays that is declared again after its last consumer was lost |
//! | `compaction.rs` | how the logs of all replicas are kept short, and their journal small |
//! | `consuming.rs` | the leader attaches consumers, answers gets, and requeues what lost nodes held |
//! | `deletion.rs` | the leader deletes a queue |
//! | `forwarding.rs` | the leader forwards dead letters and delayed messages |
//! | `leadership.rs` | this node announces the shards that it leads |
//! | `log_answers.rs` | room for large answers to reads of logs from other nodes |
//! | `log_requests.rs` | a replica answers reads of logs, and the leader trims them by their retention |
//! | `purging.rs` | how a queue is purged, and only once |
//! | `reconcile.rs` | the queues that reconciling makes, deletes and clears in the shards that this node leads |
//! | `reports.rs` | leaders report the members of their shards, and which are in sync |

mod action;
mod auto_delete;
mod batcher;
mod compaction;
mod configuring;
mod consuming;
mod deletion;
mod doubt;
mod entry_cache;
mod forwarding;
mod in_turn;
mod leader_state;
mod leadership;
mod log_answers;
mod log_requests;
mod logs;
mod missed;
mod purging;
mod reconcile;
mod replica;
mod replicas;
mod reports;
mod rules;
mod state;
mod timers;
mod unread;

pub(crate) use batcher::Batcher;
pub(crate) use compaction::beside;
pub(crate) use log_requests::{DISTANCE, WAIT};
pub(crate) use logs::{LogBatch, LogRead};
pub(crate) use reconcile::InFlight;
pub(crate) use replica::Replica;
pub(crate) use replicas::Replicas;
pub use replicas::ScrubFigures;
pub(crate) use state::{Closing, Handed, Lost, Renewal, ShardState, Taken};
