//! What a simulation of whole clusters puts in the place of tokio's tasks and the system's clock. Only with the feature
//! `simulation`, which no release has.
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
