//! This node itself. Every other module builds on this one.
//!
//! | file | what is in it |
//! |---|---|
//! | `local_node.rs` | [`LocalNode`]: this node's identity and tasks |
//! | `memory_alarm.rs` | the memory alarm, which blocks publishers |
//! | `willingness.rs` | decides whether this node accepts leadership |

mod local_node;
mod memory_alarm;
mod willingness;

pub(crate) use local_node::LocalNode;
pub(crate) use willingness::Willingness;
