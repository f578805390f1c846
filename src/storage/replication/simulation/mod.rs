//! Replacements for tokio's tasks and the system clock, for simulating whole clusters. Requires the feature
//! `simulation`, which no release enables.
//!
//! | file | what is in it |
//! |---|---|
//! | `process.rs` | [`Process`]: a simulated process, whose tasks share a clock and are stopped or killed together |
//! | `opened.rs` | [`Opened`]: tells an observer which replicas were opened |
//! | `members.rs` | [`ChangeOfVoters`]: tells an observer which groups are about to change their voters |
//! | `flaw.rs` | [`Flaw`]: deliberately injected bugs, which prove that a simulation detects them |

mod flaw;
mod members;
mod opened;
mod process;

pub use flaw::Flaw;
pub(crate) use flaw::{confirm_early, forget_damaged};
pub use members::ChangeOfVoters;
pub use opened::Opened;
pub use process::Process;
pub(crate) use process::bound;
