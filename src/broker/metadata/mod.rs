//! The client of the catalogue, which holds the cluster's metadata. The state machine is the crate `ferrymq-catalogue`.
//!
//! | file | what is in it |
//! |---|---|
//! | `client.rs` | [`CatalogueClient`]: reads of this node's replica of the catalogue |
//! | `admission.rs` | how many changes of the catalogue clients have under way |
//! | `catch_up.rs` | how this node's copy of the catalogue catches up with the cluster's |
//! | `level.rs` | what may be written and said while brokers of two versions run |
//! | `location.rs` | where a queue is |
//! | `machine.rs` | [`CatalogueMachine`]: the catalogue as the machine of a Raft group that every node holds |
//! | `routing.rs` | runs costly matches on other threads |
//! | `offsets.rs` | how logs skip offsets where they may have lost their ends |
//! | `proposing.rs` | how a command gets into the catalogue's log, unless it comes late |

mod admission;
mod catch_up;
mod client;
mod level;
mod location;
mod machine;
mod offsets;
mod proposing;
mod routing;

pub(crate) use catch_up::Currency;
pub(crate) use client::{CatalogueClient, OpenCatalogue};
pub(crate) use level::LEVEL_OF_RENEWAL;
pub(crate) use location::QueueLocation;
pub(crate) use machine::CatalogueMachine;
pub(crate) use routing::{find_queues, finish_walk, finish_walk_with_misses};

/// The catalogue's own group.
pub(crate) const CATALOGUE_GROUP: u32 = 0;
