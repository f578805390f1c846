//! This node's clients' side of the shards, wherever these are led.
//!
//! | file | what is in it |
//! |---|---|
//! | `shard_client.rs` | [`ShardClient`]: commands go into a shard through its outbox, and their outcomes come back as confirms |
//! | `outbox.rs` | [`Outbox`]: requests to one shard, once and in order, whatever happens to its leader |
//! | `waiter.rs` | [`Waiter`]: who is told when a request has taken effect |
//! | `consumers.rs` | [`Consumers`]: consumers of this node |
//! | `consumers/active.rs` | which of them are single active consumers |
//! | `apart.rs` | their messages, apart from what these came with |
//! | `holds.rs` | what they hold, and what gets do |
//! | `telling.rs` | [`Telling`]: the order in which leaders hear of them |
//! | `auto_delete.rs` | a client consumes an auto-delete queue, or declares it again |
//! | `backpressure.rs` | publishers wait while an outbox is full, or a node is short of memory or disk |
//! | `configuring.rs` | a queue's attributes go into its shard ahead of its messages |
//! | `consuming.rs` | consumers attach, get deliveries and credit, settle, and detach |
//! | `deletion.rs` | the one way in which a queue is deleted |
//! | `get.rs` | a client takes a single message from a queue |
//! | `publishing.rs` | messages on their way into queues, and those whose queues went meanwhile |
//! | `purging.rs` | a client purges a queue |
//! | `requests.rs` | calls to a shard's leader, which are repeated when the leader changes |
//! | `results.rs` | the results of commands, and nacks for publishes that a full queue has refused |
//! | `resync.rs` | after a change of leader or a broken link, this node reports its consumers and sends its requests again |

mod apart;
mod auto_delete;
mod backpressure;
mod configuring;
mod consumers;
mod consuming;
mod deletion;
mod get;
mod holds;
mod outbox;
mod publishing;
mod purging;
mod requests;
mod results;
mod resync;
mod shard_client;
mod telling;
mod waiter;

pub(crate) use apart::apart;
pub(crate) use configuring::queue_config;
pub(crate) use consumers::{Consumers, DELIVERY_BYTES, Late, Left, NewConsumer};
pub(crate) use consuming::SETTLED_TOGETHER;
pub(crate) use deletion::{Deletion, Only};
pub(crate) use outbox::{Backlog, Outbox, Submit};
#[cfg(test)]
pub(crate) use purging::NOT_NOW;
pub(crate) use purging::OPEN;
pub(crate) use shard_client::ShardClient;
pub(crate) use telling::Telling;
pub(crate) use waiter::{Missed, Publisher, Several, Waiter, complete, done, missed, refuse};
