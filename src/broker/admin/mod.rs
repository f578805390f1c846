//! Topics, users, virtual hosts and statistics, for the admin API.
//!
//! | file | what is in it |
//! |---|---|
//! | `queues.rs` | counts, leaders and effective attributes of queues |
//! | `state.rs` | [`Admin`]: what the requests of the admin API share |
//! | `statistics.rs` | the node in figures |
//! | `topic_list.rs` | the list of all topics, which the operator follows |
//! | `topic_names.rs` | whether the names and numbers of a topic can be |
//! | `topic_room.rs` | whether there is memory for the bindings of a topic |
//! | `topics.rs` | topics: declaring, removing and looking at them, for the admin API |
//! | `users.rs` | users: declaring, removing and looking at them, for the admin API |
//! | `virtual_hosts.rs` | virtual hosts and their policies |

mod queues;
mod state;
mod statistics;
mod topic_list;
mod topic_names;
mod topic_room;
mod topics;
mod users;
mod virtual_hosts;

pub use queues::{Effective, QueueView};
pub(crate) use state::Admin;
pub use statistics::{
    DeathCounts, LedShard, MessageCounts, Objects, QueueFigures, QueueTotals, ShardCounts, Statistics,
    TransactionCounts,
};
pub use topic_list::{TopicList, TopicPage};
pub use topics::{Binding, QueueInTopic, Topic, TopicLog, TopicRefusal, TopicView};
pub use users::{User, UserDeclared, UserPermission, UserRefusal, UserView};
pub use virtual_hosts::{HostRefusal, HostView};
