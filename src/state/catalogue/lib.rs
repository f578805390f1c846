//! A cluster's metadata as a state machine without clock or I/O. Every node applies the same commands, and reads its own copy.
//!
//! | file | what is in it |
//! |---|---|
//! | `records.rs` | what is kept of nodes, shards, exchanges, queues, users and topics |
//! | `command.rs` | how it changes, and what it answers |
//! | `state.rs` | [`Catalogue`]: all of it, and the routing that follows from it |
//! | `apply.rs` | each command's effect |
//! | `unchanged.rs` | commands of clients that would have none, and their answers |
//! | `declared.rs` | the memory that exchanges, queues and bindings take |
//! | `placement.rs` | which nodes hold which shards, and lead them |
//! | `pools.rs` | each node's share of the shards with one number of mirrors |
//! | `zones.rs` | how many mirrors of a shard one zone may have, and who votes in the catalogue |
//! | `lost.rs` | shards in the place of those of which nothing is left, or too little |
//! | `unused.rs` | shards without queues that go, so that a node can be emptied |
//! | `topics.rs` | the effect of declaring and removing a topic |
//! | `comparisons.rs` | how topics differ from what there is, kept until something of them changes |
//! | `mirrors.rs` | whether a topic gets, and has, the mirrors that it asks for |
//! | `users.rs` | users that are declared, and what they may do |
//! | `rights.rs` | permissions, and their patterns |
//! | `level.rs` | the level of each command |
//! | `majority.rs` | how many are a majority |
//! | `logs.rs` | queues that are logs, and the partitions of topics |
//! | `partitions.rs` | where those partitions are, and which of them a message goes to |
//! | `offsets.rs` | the offsets that logs skip, as they may have lost their ends |
//! | `restoration.rs` | a cluster that begins with what another one had |
//! | `parts.rs` | that one's catalogue, where it is too large for one command |
//! | `changes.rs` | what the last entries have changed, for commands that come late |
//! | `machine.rs` | the catalogue as a replicated machine |
//! | `recorded.rs`, `recorded/` | logs of earlier versions, for tests: each version must make the same of them |
//! | `timing.rs` | how long something takes, for tests |

mod apply;
mod changes;
mod command;
mod comparisons;
mod declared;
mod level;
mod logs;
mod lost;
mod machine;
mod majority;
mod mirrors;
mod offsets;
mod partitions;
mod parts;
mod placement;
mod pools;
#[cfg(test)]
mod recorded;
mod records;
mod restoration;
pub mod rights;
mod state;
#[cfg(test)]
mod timing;
mod topics;
mod unchanged;
mod unused;
mod users;
mod zones;

pub use changes::Subject;
pub use command::{Answer, Command, Denied, KindName};
pub use declared::Declared;
pub use level::{LATEST_LEVEL, OUTGROWN};
pub use logs::{LogRecords, MOST_PARTITIONS, Retention, TopicLogSpec, partition_name};
pub use machine::StateMachine;
pub use offsets::{LEVEL_OF_SKIPPING, time_of_skipped};
pub use placement::LEVEL_OF_SPREADING;
pub use pools::LEVEL_OF_POOLS;
pub use records::{
    BindingRecord, ExchangeRecord, NodeRecord, Owner, QueueRecord, Records, ShardRecord, TopicBindingSpec,
    TopicQueueSpec, TopicRecord, TopicSpec, UserRecord, VirtualHostRecords,
};
pub use restoration::{LEVEL_OF_RESTORING_AGAIN, NUMBERS_LEFT_OUT, Restoration, RestoredFormation, ShardSource, Upto};
pub use state::{Catalogue, Queues, Routed, Target};
pub use topics::MOST_OF_A_TOPIC;
pub use unused::LEVEL_OF_REMOVAL;
pub use users::{DeclaredUsers, PermissionRecord, Standing, UserSpec};
pub use zones::LEVEL_OF_MAJORITIES;
