//! Pure state machines for queues and routing. No clock, no randomness, no I/O.
//!
//! ```text
//!   on every replica                     on the leader only
//!   ShardMachine::apply ── effects ────> Dispatcher: who gets which message now
//!     └ Queue: what is stored              (never replicated: see its docs)
//! ```
//!
//! | file | what is in it |
//! |---|---|
//! | `command.rs` | the encoding of replicated requests and their commands |
//! | `operation.rs`, `publish.rs` | the commands of level 9; [`Publish`]: one body for several queues |
//! | `outcome.rs`, `results.rs` | [`Outcome`] of a request; [`CommandResult`]s, which are replicated |
//! | `tail.rs` | [`only_published`]: filters the log after a backup's cut; [`end_of_restore`]: the entry that a restore appends |
//! | `shard.rs`, `shard/effects.rs` | [`ShardMachine`]: the queues of one shard; its [`Effects`] |
//! | `shard/storing.rs`, `shard/settling.rs` | enqueues messages; settles and requeues them |
//! | `shard/operations.rs` | dispatches the commands of level 9, and collects their results |
//! | `rules.rs`, `rules/lanes.rs`, `rules/spans.rs` | [`QueueConfig`]; priorities; expiry and sizes of messages |
//! | `outbound.rs`, `shard/forwarding.rs` | forwards dead letters and delayed messages, a [`Batch`] at a time |
//! | `dead_letter.rs` | [`dead_letter()`] and [`is_cycle`] |
//! | `transactions.rs`, `shard/transactions.rs` | two-phase commit: a shard's transaction state, and how it applies each step |
//! | `values.rs` | encodes values, lists and tables for the formats of level 9 |
//! | `stored.rs`, `runs.rs` | [`Queue`]: the index of a queue's messages and their locations in the log |
//! | `returns.rs` | counts how often each message was requeued |
//! | `open_pages.rs` | limits the open pages of all queues of a shard |
//! | `gone.rs` | remembers deleted queues, so that no late message enters them |
//! | `saved.rs`, `runs/save.rs` | [`SavedShard`]: a snapshot of a shard, written while the shard keeps running |
//! | `runs/log.rs` | queries on a log (stream): by time, by offset, and for retention |
//! | `partition.rs` | [`partition_of`]: maps a key to a partition of a topic |
//! | `entries.rs`, `opened.rs` | tracks the live entries of the log; [`OpenedEntry`]: the decoded messages of one |
//! | `numbers.rs` | [`Numbers`] of messages, as ranges |
//! | `deduplication.rs` | applies each node's requests once, and in order |
//! | `dispatcher.rs`, `unsettled.rs` | [`Dispatcher`]: picks the next message to deliver, and tracks unsettled deliveries |
//! | `dispatcher/consumers.rs` | a queue's [`Consumer`]s: which have credit, and which is next |
//! | `dispatcher/returned.rs` | the set of requeued messages |
//! | `dispatcher/rules.rs`, `dispatcher/selection.rs`, `dispatcher/cursor.rs` | priority, order, delay; [`Enforcement`] of expiry and length |
//! | `dispatcher/single_active.rs` | single active consumer |
//! | `window.rs` | [`Window`]: a consumer's credit; [`InFlight`]: its deliveries in flight |
//! | `message.rs`, `annotations.rs` | the encoding of messages and their annotations |
//! | `routing/` | [`Exchange`]: matches messages against bindings |
//! | `fixture.rs` | messages for tests |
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
pub use dispatcher::{Consumer, DeliveryCounts, Dispatched, Dispatcher, Enforcement, Wanted};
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
pub use tail::{BackupExtent, end_of_restore, only_published};
pub use transactions::{
    Decision, Obstacle, Part, Prepared, Settle, ShardAddress, Step, TransactionId, TransactionState,
};
pub use unsettled::{ConsumerKey, Unsettled};
pub use window::{InFlight, Window};

/// A queue's number in the catalogue; never used again for another.
pub type QueueId = std::num::NonZeroU64;
