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
//! | `shard.rs` | [`ShardMachine`]: the queues of one shard |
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
//! | `window.rs` | [`Window`]: what may be under way to a consumer; [`InFlight`]: what is |
//! | `message.rs` | messages as bytes |
//! | `routing.rs` | [`Exchange`]: from routing keys to queues |
//!
//! Invariant: the same commands in the same order give the same state on every replica and in every version.

mod command;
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
mod partition;
mod returns;
mod routing;
mod runs;
mod saved;
mod shard;
mod stored;
mod unsettled;
mod window;

pub use command::{
    Command, CommandWriter, DeleteIf, Outcome, Request, decode_outcomes, encode_request, only_published,
};
pub use dispatcher::{Consumer, Dispatched, Dispatcher, Wanted};
pub use message::{decode as decode_message, encode as encode_message};
pub use numbers::Numbers;
pub use opened::OpenedEntry;
pub use partition::partition_of;
pub use routing::{Exchange, Match};
pub use runs::{Location, SKIPPED_TO};
pub use saved::{SavedShard, begin_anew};
pub use shard::{Effect, Effects, EntryMetadata, ShardMachine};
pub use stored::Queue;
pub use unsettled::{ConsumerKey, Unsettled};
pub use window::{InFlight, Window};

/// A queue's number in the catalogue; never used again for another.
pub type QueueId = std::num::NonZeroU64;
