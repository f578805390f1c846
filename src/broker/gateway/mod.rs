//! The client side of the shards: serves this node's clients, whichever node leads a shard.
//!
//! | file | what is in it |
//! |---|---|
//! | `shard_client.rs` | [`ShardClient`]: submits commands through a shard's outbox, and turns their outcomes into confirms |
//! | `outbox.rs` | [`Outbox`]: sends requests to one shard once and in order, across leader changes |
//! | `waiter.rs` | [`Waiter`]: the recipient to notify when a request has been applied |
//! | `consumers.rs` | [`Consumers`]: consumers of this node |
//! | `consumers/active.rs` | tracks which local consumers are single active consumers |
//! | `consumers/late.rs` | deliveries that are deferred for lack of memory |
//! | `apart.rs` | copies deliveries out of larger shared buffers, so that those can be freed |
//! | `holds.rs` | the unsettled deliveries of consumers and gets |
//! | `telling.rs` | [`Telling`]: orders the notifications to leaders about this node's consumers |
//! | `auto_delete.rs` | a client consumes an auto-delete queue, or declares it again |
//! | `backpressure.rs` | publishers wait while an outbox is full, or a node is short of memory or disk |
//! | `configuring.rs` | sends a queue's attributes to its shard ahead of its messages |
//! | `consuming.rs` | consumers attach, get deliveries and credit, settle, and detach |
//! | `deletion.rs` | the only code path that deletes a queue |
//! | `get.rs` | `basic.get`: a client takes a single message from a queue |
//! | `publishing.rs` | publishes messages, and handles queues that were deleted meanwhile |
//! | `purging.rs` | a client purges a queue |
//! | `requests.rs` | calls a shard's leader, and retries when the leader changes |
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
