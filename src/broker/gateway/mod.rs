//! This node's clients' side of the shards, wherever these are led.
//!
//! | file | what is in it |
//! |---|---|
//! | `outbox.rs` | [`Outbox`]: requests to one shard, once and in order, whatever happens to its leader |
//! | `waiter.rs` | [`Waiter`]: who is told when a request has taken effect |
//! | `consumers.rs` | [`Consumers`]: consumers of this node |
//! | `apart.rs` | their messages, apart from what these came with |
//! | `holds.rs` | what they hold, and what gets do |
//! | `telling.rs` | [`Telling`]: the order in which leaders hear of them |
//! | `log_consumers.rs` | [`LogConsumers`]: a session's consumers of logs, each a task that reads |
//! | `log_keys.rs` | [`LogKeys`]: the keys that their filters look at, each found once |

mod apart;
mod consumers;
mod holds;
mod log_consumers;
mod log_keys;
mod outbox;
mod telling;
mod waiter;

pub(crate) use consumers::{Consumers, Late, Left, NewConsumer};
pub(crate) use log_consumers::{LogConsumers, NewLogConsumer};
pub(crate) use log_keys::LogKeys;
pub(crate) use outbox::{Backlog, Outbox, Submit};
pub(crate) use telling::Telling;
pub(crate) use waiter::{Missed, Publisher, Several, Waiter, complete, missed, refuse};
