//! What the sessions of this node's clients share. A single session is in `session.rs`.
//!
//! | file | what is in it |
//! |---|---|
//! | `sessions.rs` | [`Sessions`]: opens and closes sessions, and notifies them of alarms |
//! | `cut_off.rs` | closes the sessions of a node that a network partition isolates for long |
//! | `exclusive.rs` | deletes exclusive queues after their owners have disconnected |
//! | `imported_hash.rs` | password hashes from RabbitMQ, and from exported definitions |
//! | `late.rs` | rereads deliveries that were deferred for lack of memory |
//! | `leaderless.rs` | answers clients while a queue has no leader |
//! | `left_behind.rs` | detects local replicas that their leaders no longer update, so that log reads go to the leader |
//! | `limits.rs` | counts connections and channels against the limits of users and virtual hosts |
//! | `log_consumers.rs` | a session's consumers of logs (streams) |
//! | `log_keys.rs` | caches the keys of log messages for all filtering consumers on this node |
//! | `log_reads.rs` | clients read logs from any replica |
//! | `login.rs` | authentication; closes the sessions of deleted users and virtual hosts |
//! | `owned.rs` | tracks each session's exclusive queues, and closes a session that has lost one |
//! | `pacing.rs` | throttles declarations, bindings and empty gets while a disk is short of space |
//! | `passwords.rs` | verifies passwords, without letting the cost of hashing delay other clients |
//! | `remote_reads.rs` | limits and shares concurrent log reads on other nodes |
//! | `replies.rs` | direct reply-to: the addresses of channels, and the routing of replies |

mod cut_off;
mod exclusive;
mod imported_hash;
mod late;
mod leaderless;
mod left_behind;
mod limits;
mod log_consumers;
mod log_keys;
mod log_reads;
mod login;
mod owned;
mod pacing;
mod passwords;
mod remote_reads;
mod replies;
mod sessions;

pub(crate) use exclusive::Way;
pub(crate) use imported_hash::{RabbitMqHash, check_exported_hash};
pub(crate) use limits::Counted;
pub(crate) use log_consumers::{LogConsumers, NewLogConsumer};
pub(crate) use pacing::Pace;
pub(crate) use replies::{Inbox, REPLY_PREFIX};
#[cfg(test)]
pub(crate) use sessions::OpenSession;
pub(crate) use sessions::Sessions;
