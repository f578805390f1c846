//! This node's copy of the cluster's metadata. Its records and rules are in `ferrymq-catalogue`.
//!
//! | file | what is in it |
//! |---|---|
//! | `machine.rs` | the catalogue as the machine of a Raft group that every node holds |
//! | `routing.rs` | runs costly matches on other threads |

mod machine;
mod routing;

pub(crate) use ferrymq_catalogue::*;
pub(crate) use machine::CatalogueMachine;
pub(crate) use routing::find_queues;

/// The catalogue's own group.
pub(crate) const CATALOGUE_GROUP: u32 = 0;
