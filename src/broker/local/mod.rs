//! This node itself. Every other room builds on this one.
//!
//! | file | what is in it |
//! |---|---|
//! | `local_node.rs` | [`LocalNode`]: who this node is, and the tasks that it runs |
//! | `memory_alarm.rs` | whether this node takes too much memory for publishers to go on |
//! | `willingness.rs` | whether this node takes leadership |

mod local_node;
mod memory_alarm;
mod willingness;

pub(crate) use local_node::LocalNode;
pub(crate) use willingness::Willingness;
