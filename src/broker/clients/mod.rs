//! What the sessions of this node's clients share. A single session is in `session.rs`.
//!
//! | file | what is in it |
//! |---|---|
//! | `sessions.rs` | [`Sessions`]: sessions open, hear of alarms, and close |
//! | `cut_off.rs` | a node that is cut off from its cluster for long closes its sessions |
//! | `exclusive.rs` | exclusive queues are deleted when their owners have left |
//! | `late.rs` | messages that consumers get later, as there was no memory for them |
//! | `leaderless.rs` | what clients are answered while a queue has no leader |
//! | `left_behind.rs` | mirrors of this node whose logs are read at their leaders, as these send them nothing |
//! | `limits.rs` | counts connections and channels against the limits of users and virtual hosts |
//! | `log_consumers.rs` | a session's consumers of logs |
//! | `log_keys.rs` | the keys of messages of logs, each found once for all consumers of this node that have a filter |
//! | `log_reads.rs` | clients read logs from any replica |
//! | `login.rs` | who logs in, and the sessions of deleted users and virtual hosts |
//! | `owned.rs` | the exclusive queues that sessions count on, and the end of a session that has lost one |
//! | `pacing.rs` | the pace of what clients declare, bind and get in vain while a disk is short of space |
//! | `passwords.rs` | checking passwords, at nobody else's cost |
//! | `remote_reads.rs` | the turns of reads of logs at other nodes |
//! | `replies.rs` | direct reply-to: the addresses of channels, and the way of a reply |

mod cut_off;
mod exclusive;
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
pub(crate) use limits::Counted;
pub(crate) use log_consumers::{LogConsumers, NewLogConsumer};
pub(crate) use pacing::Pace;
pub(crate) use replies::{Inbox, REPLY_PREFIX};
#[cfg(test)]
pub(crate) use sessions::OpenSession;
pub(crate) use sessions::Sessions;
