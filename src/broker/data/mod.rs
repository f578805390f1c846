//! Opens and verifies a node's data directory, and sets the data aside if it is damaged.
//!
//! ```text
//!   damage ──> damaged.json: found ──> moving ──> set aside ──> healed
//!      (at start, or at a read,        │           │            in sync again: all but the newest set goes
//!       and then at the next start)    │           joins as a new node, and is filled by the others
//!                                      into damaged-<unix time>/
//! ```
//!
//! | file | what is in it |
//! |---|---|
//! | `open.rs` | [`open_when_free`]: opens the data, or decides how to handle its corruption |
//! | `set_aside.rs` | [`Directory`]: quarantines corrupt data, and deletes it when it is no longer needed |
//! | `record.rs` | [`Record`]: `damaged.json`, which records the corruption |
//! | `verify.rs` | [`verify()`]: checks all of a node's data offline |

mod open;
mod record;
mod set_aside;
#[cfg(test)]
mod tests;
mod verify;

pub(crate) use open::{Opened, open_when_free};
pub(crate) use record::Record;
pub(crate) use set_aside::Directory;
pub use set_aside::SetAsideError;
pub use verify::{DataProblem, DataReport, FileReport, VerifyError, verify};
