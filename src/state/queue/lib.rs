//! Pure machines: queues, and the routing to them. No clock, no random, no I/O.
//!
//! ```text
//!   on every replica                     on the leader only
//!   ShardMachine::apply ── effects ────> Dispatcher: who gets which message now
//!     └ Queue: what is stored              (never replicated: see its docs)
//! ```
//!
//! | file | what is in it |
//! |---|---|
//! | `command.rs` | what is replicated, as bytes: requests of nodes, each with commands |
//! | `operation.rs`, `publish.rs` | the commands of level 9; [`Publish`]: one body for several queues |
//! | `outcome.rs`, `results.rs` | [`Outcome`] of a request; [`CommandResult`]s, which are replicated |
//! | `tail.rs` | [`only_published`]: what a restore takes from behind a backup's cut; [`end_of_restore`]: what it adds |
//! | `shard.rs`, `shard/effects.rs` | [`ShardMachine`]: the queues of one shard; its [`Effects`] |
//! | `shard/storing.rs`, `shard/settling.rs` | how messages come into queues; how they leave or come back |
//! | `shard/operations.rs` | passes the commands of level 9 on, and gathers their results |
//! | `rules.rs`, `rules/lanes.rs`, `rules/spans.rs` | [`QueueConfig`]; priorities; expiry and sizes of messages |
//! | `outbound.rs`, `shard/forwarding.rs` | dead letters and delayed messages on their way, a [`Batch`] at a time |
//! | `dead_letter.rs` | [`dead_letter()`] and [`is_cycle`] |
//! | `transactions.rs`, `shard/transactions.rs` | two-phase commit: what a shard keeps, and how it applies each step |
//! | `values.rs` | values, lists and tables in the formats of level 9 |
//! | `stored.rs`, `runs.rs` | [`Queue`]: which messages it has, and where in the log they lie |
//! | `returns.rs` | how often each of them came back |
//! | `open_pages.rs` | the queues of a shard together have few pages open |
//! | `gone.rs` | which queues are gone, so that nothing comes into them again |
//! | `saved.rs`, `runs/save.rs` | [`SavedShard`]: a shard as it was at a moment, written while it goes on |
//! | `runs/log.rs` | what is asked of a queue that is a log: by time, from an offset on, what is too old |
//! | `partition.rs` | [`partition_of`]: which partition of a topic a key belongs to |
//! | `entries.rs`, `opened.rs` | which entries of the log are needed; [`OpenedEntry`]: the messages in one |
//! | `numbers.rs` | [`Numbers`] of messages, as ranges |
//! | `deduplication.rs` | each node's requests are taken once, and in order |
//! | `dispatcher.rs`, `unsettled.rs` | [`Dispatcher`]: which message is handed out next, and who holds what |
//! | `dispatcher/consumers.rs` | a queue's [`Consumer`]s: who has room, and whose turn it is |
//! | `dispatcher/returned.rs` | which messages are ready again |
//! | `dispatcher/rules.rs`, `dispatcher/selection.rs`, `dispatcher/cursor.rs` | priority, order, delay; [`Enforcement`] of expiry and length |
//! | `dispatcher/single_active.rs` | single active consumer |
//! | `window.rs` | [`Window`]: what may be under way to a consumer; [`InFlight`]: what is |
//! | `message.rs`, `annotations.rs` | messages as bytes |
//! | `routing/` | [`Exchange`]: from routing keys to queues |
//!
//! Invariant: the same commands in the same order give the same state on every replica and in every version.

mod annotations;
mod command;
mod dead_letter;
mod deduplication;
mod dispatcher;
mod entries;
#[cfg(test)]
mod fixture;
mod gone;
mod message;
mod numbers;
mod open_pages;
mod opened;
mod operation;
mod outbound;
mod outcome;
mod partition;
mod publish;
mod results;
mod returns;
mod routing;
mod rules;
mod runs;
mod saved;
mod shard;
mod stored;
mod tail;
mod transactions;
mod unsettled;
mod values;
mod window;

pub use command::{CommandWriter, DeleteIf, Request, encode_request};
pub use dead_letter::{dead_letter, is_cycle};
pub use dispatcher::{Consumer, Dispatched, Dispatcher, Enforcement, Wanted};
pub use message::{decode as decode_message, encode as encode_message};
pub use numbers::Numbers;
pub use opened::OpenedEntry;
pub use outbound::{
    batch::{Batch, Due, Router, Routes, Shipment},
    flow::{ClusterTag, Flow, Incarnation, Receipt},
};
pub use outcome::{Outcome, decode_outcomes};
pub use partition::partition_of;
pub use publish::{Publish, Target};
pub use results::{CommandResult, RESULT_WINDOW};
pub use routing::{Exchange, HeaderBinding, HeaderBindings, Match, MatchMode};
pub use rules::QueueConfig;
pub use runs::{Location, SKIPPED_TO};
pub use saved::{SavedShard, begin_anew};
pub use shard::{Effect, Effects, EntryMetadata, ShardMachine};
pub use stored::Queue;
pub use tail::{end_of_restore, only_published};
pub use transactions::{
    Decision, Obstacle, Part, Prepared, Settle, ShardAddress, Step, TransactionId, TransactionState,
};
pub use unsettled::{ConsumerKey, Unsettled};
pub use window::{InFlight, Window};

/// A queue's number in the catalogue; never used again for another.
pub type QueueId = std::num::NonZeroU64;
