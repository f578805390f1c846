//! A node as a whole: it builds the duties, dispatches messages to them, and is called from outside.
//!
//! | file | what is in it |
//! |---|---|
//! | `parts.rs` | [`Parts`]: builds the duties of a node, each from those below it |
//! | `dispatch.rs` | the one way in: each message and call, from another node or from this one, goes to the duty that handles it |
//! | `fixture.rs` | nodes for tests |
//! | `inspection.rs` | what only a simulation asks |
//! | `ports.rs` | the node as the port of front ends |
//! | `start.rs` | [`Node`]: starting, and what it is asked from outside |
//! | `stop.rs` | handing over, and stopping |
//! | `virtual_hosts.rs` | what it is asked about virtual hosts and policies |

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
pub use start::{Node, StartError};
