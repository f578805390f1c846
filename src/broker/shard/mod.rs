//! A node's replicas of shards.
//!
//! | file | what is in it |
//! |---|---|
//! | `state.rs` | [`ShardState`]: the replicated machine, and the hand-outs while this replica leads |
//! | `state/claims.rs` | what nodes tell a leader of what their consumers hold |
//! | `state/renewal.rs` | whether an auto-delete queue that is declared again is to be kept |
//! | `leader_state.rs`, `entry_cache.rs` | what a leader knows and does not replicate; entries of the log in memory |
//! | `unread.rs` | queues that wait for an entry to be read |
//! | `doubt.rs` | what a leader doubts of a node after a connection broke |
//! | `missed.rs` | consumers that a leader has given up with their node, and that may come back |
//! | `logs.rs` | reading of logs: from any replica, and nothing is kept of who reads |
//! | `in_turn.rs` | reads of the journal for whoever waits only so long |
//! | `batcher.rs` | [`Batcher`]: requests of all nodes, put together into entries |
//! | `replica.rs` | [`Replica`]: group, state and batcher, and what follows a change of leader |

mod batcher;
mod doubt;
mod entry_cache;
mod in_turn;
mod leader_state;
mod logs;
mod missed;
mod replica;
mod state;
mod unread;

pub(crate) use batcher::{Answers, Batcher};
pub(crate) use logs::{LogBatch, LogRead};
pub(crate) use replica::{OnLeader, Replica};
pub(crate) use state::{Closing, Handed, Lost, Outlet, Renewal, ShardState, Taken};
