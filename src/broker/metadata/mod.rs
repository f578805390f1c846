//! The client of the catalogue, which holds the cluster's metadata. The state machine is the crate `ferrymq-catalogue`.
//!
//! | file | what is in it |
//! |---|---|
//! | `client.rs` | [`CatalogueClient`]: reads this node's replica of the catalogue |
//! | `admission.rs` | limits the catalogue changes that clients have in flight |
//! | `catch_up.rs` | linearizable reads: this node's replica catches up with the cluster |
//! | `level.rs` | feature levels: what brokers may write and send during a rolling upgrade |
//! | `location.rs` | the location of a queue |
//! | `machine.rs` | [`CatalogueMachine`]: the catalogue as the state machine of a Raft group that spans all nodes |
//! | `routing.rs` | runs expensive routing matches on other threads |
//! | `offsets.rs` | makes logs skip offsets if they may have lost their tails |
//! | `proposing.rs` | proposes a command to the catalogue, and rejects stale ones |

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
pub(crate) use routing::{find_queues, finish_walk};

/// The catalogue's own group.
pub(crate) const CATALOGUE_GROUP: u32 = 0;
