//! What tests put in the place of something else, and what they judge by.
//!
//! | file | what is in it |
//! |---|---|
//! | `broker.rs`, `broker_routing.rs`, `broker_session.rs`, `broker_state.rs` | [`FakeBroker`]: the port of a broker, in memory |
//! | `disk.rs`, `disk_file.rs`, `disk_world.rs` | [`SimulatedDisk`]: forgets what a real one may forget |
//! | `history.rs`, `history/` | [`History`]: what clients saw, and which promises that breaks |
//! | `ledger.rs`, `ledger/` | [`Ledger`]: tokens that move between queues, and whether each is in one place |
//! | `chance.rs`, `seeded.rs` | numbers, randomness and the time of day, as they follow from a seed |
//! | `kstatus.rs` | [`Kstatus`]: what Flux and others make of a resource |
//! | `progress.rs` | [`Progress`]: how far a long run of seeds is |

mod broker;
mod broker_routing;
mod broker_session;
mod broker_state;
mod chance;
mod disk;
mod disk_file;
mod disk_world;
mod history;
mod kstatus;
mod ledger;
mod progress;
mod seeded;

pub use broker::FakeBroker;
pub use broker_session::FakeSession;
pub use chance::Chance;
pub use disk::SimulatedDisk;
pub use history::{Broken, Event, History, MessageId};
pub use kstatus::Kstatus;
pub use ledger::{Discrepancy, Ledger, Sighting, Token, Verdict};
pub use progress::Progress;
pub use seeded::{first_fresh_seed, follow_seed, set_time_of_day};
