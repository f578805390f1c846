//! Topics, users, virtual hosts and statistics, for the admin API.
//!
//! | file | what is in it |
//! |---|---|
//! | `queues.rs` | counts, leaders and effective attributes of queues |
//! | `state.rs` | [`Admin`]: the state that admin API requests share |
//! | `statistics.rs` | the node's statistics, for metrics |
//! | `topic_list.rs` | the list of all topics, which the operator watches |
//! | `topic_names.rs` | validates the names and numbers of a topic |
//! | `topic_room.rs` | checks that a topic's bindings fit the memory budget |
//! | `topics.rs` | declares, removes and reads topics |
//! | `users.rs` | declares, removes and reads users |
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
    DeathCounts, LedShard, MessageCounts, Objects, QueueChurn, QueueFigures, QueueTotals, ShardCounts, Statistics,
    TransactionCounts,
};
pub use topic_list::{TopicList, TopicPage};
pub use topics::{Binding, QueueInTopic, Topic, TopicLog, TopicRefusal, TopicView};
pub use users::{User, UserDeclared, UserPermission, UserRefusal, UserView};
pub(crate) use users::{check_name_and_tags, check_password_length, check_permission};
pub use virtual_hosts::{HostRefusal, HostView};
