//! A cluster's metadata as a state machine without clock or I/O. Every node applies the same commands, and reads its own copy.
//!
//! | file | what is in it |
//! |---|---|
//! | `records.rs` | what is kept of nodes, shards, exchanges, queues, users and topics |
//! | `command.rs` | how it changes, and what it answers |
//! | `state.rs` | [`Catalogue`]: all of it, and its indexes |
//! | `apply.rs` | each command's effect |
//! | `routes.rs` | the bindings of an exchange as they are matched; routing by one key |
//! | `walk.rs` | [`Walk`]: routing by several keys, by headers, and through several exchanges |
//! | `exchanges.rs` | built-in, alternate and delayed exchanges; cascades of deletions |
//! | `bindings.rs` | bindings with arguments, and between exchanges |
//! | `queues.rs` | queues as clients declare them |
//! | `equivalence.rs` | whether the arguments of a declaration agree with what exists |
//! | `attributes.rs` | the effective attributes of queues, and their revisions |
//! | `cycles.rs` | the queues that a dead letter must not go to |
//! | `topic_attributes.rs` | the attributes that a topic gives its queues |
//! | `policy.rs` | one [`Policy`], and its keys |
//! | `policies.rs` | which policy applies; putting and deleting them |
//! | `hosts.rs` | virtual hosts, and their settings |
//! | `managed.rs` | the virtual hosts and policies of the cluster's spec |
//! | `limits.rs` | limits and topic permissions of users |
//! | `pattern.rs` | regular expressions of permissions and policies |
//! | `extensions.rs` | the records of level 9, and their sections in a snapshot |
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
//! | `rights.rs` | permissions |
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
//! | `tests/` | tests of level 9, through commands and snapshots |
//! | `timing.rs` | how long something takes, for tests |

mod apply;
mod attributes;
mod bindings;
mod changes;
mod command;
mod comparisons;
mod cycles;
mod declared;
mod equivalence;
mod exchanges;
mod extensions;
mod hosts;
mod level;
mod limits;
mod logs;
mod lost;
mod machine;
mod majority;
mod managed;
mod mirrors;
mod offsets;
mod partitions;
mod parts;
mod pattern;
mod placement;
mod policies;
mod policy;
mod pools;
mod queues;
#[cfg(test)]
mod recorded;
mod records;
mod restoration;
pub mod rights;
mod routes;
mod state;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod timing;
mod topic_attributes;
mod topics;
mod unchanged;
mod unused;
mod users;
mod walk;
mod zones;

pub use attributes::{Configuration, RevisionCursor};
pub use bindings::{Destination, ExtendedBinding};
pub use changes::Subject;
pub use command::{Answer, Command, Denied, KindName};
pub use declared::Declared;
pub use equivalence::argument_name;
pub use exchanges::ExchangeArguments;
pub use hosts::HostSettings;
pub use level::{LATEST_LEVEL, LEVEL_OF_QUEUE_RULES, OUTGROWN};
pub use limits::{TopicPermission, UserLimits};
pub use logs::{LogRecords, MOST_PARTITIONS, Retention, TopicLogSpec, partition_name};
pub use machine::StateMachine;
pub use managed::Managed;
pub use offsets::{LEVEL_OF_SKIPPING, time_of_skipped};
pub use placement::LEVEL_OF_SPREADING;
pub use policies::PolicyRecord;
pub use policy::{ApplyTo, Policy, PolicyKind};
pub use pools::LEVEL_OF_POOLS;
pub use queues::QueueSpec;
pub use records::{
    BindingRecord, ExchangeRecord, NodeRecord, Owner, QueueRecord, Records, ShardRecord, TopicBindingSpec,
    TopicQueueSpec, TopicRecord, TopicSpec, UserRecord, VirtualHostRecords,
};
pub use restoration::{LEVEL_OF_RESTORING_AGAIN, NUMBERS_LEFT_OUT, Restoration, RestoredFormation, ShardSource, Upto};
pub use routes::{Queues, Routed, Target};
pub use state::Catalogue;
pub use topic_attributes::TopicAttributes;
pub use topics::MOST_OF_A_TOPIC;
pub use unused::LEVEL_OF_REMOVAL;
pub use users::{DeclaredUsers, PermissionRecord, Standing, UserSpec};
pub use walk::{Destinations, Routing, Step, Walk};
pub use zones::LEVEL_OF_MAJORITIES;
