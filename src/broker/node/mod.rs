//! A node as a whole: it builds the duties, dispatches messages to them, and is called from outside.
//!
//! | file | what is in it |
//! |---|---|
//! | `parts.rs` | [`Parts`]: builds the duties of a node, each from those below it |
//! | `dispatch.rs` | dispatches every message and call, remote or local, to the duty that handles it |
//! | `fixture.rs` | nodes for tests |
//! | `inspection.rs` | exposes internal state to simulations |
//! | `ports.rs` | implements the port that front ends call |
//! | `start.rs` | [`Node`]: startup, and the public API |
//! | `stop.rs` | leadership transfer and shutdown |
//! | `virtual_hosts.rs` | the node's API for virtual hosts and policies |

mod dispatch;
#[cfg(test)]
pub(crate) mod fixture;
#[cfg(feature = "simulation")]
mod inspection;
mod parts;
mod ports;
mod start;
mod stop;
mod virtual_hosts;

#[cfg(feature = "simulation")]
pub use inspection::ReplicaState;
pub(crate) use parts::Parts;
pub(crate) use ports::check_host;
pub use start::{Node, StartError};
