//! A cluster's metadata as a state machine without clock or I/O. Every node applies the same commands, and reads its own copy.
//!
//! | file | what is in it |
//! |---|---|
//! | `records.rs` | the stored records of nodes, shards, exchanges, queues, users and topics |
//! | `command.rs` | the commands that change the catalogue, and their results |
//! | `state.rs` | [`Catalogue`]: the whole state, and its indexes |
//! | `apply.rs` | applies each command |
//! | `routes.rs` | the routing table of each exchange; routing by one key |
//! | `walk.rs` | [`Walk`]: routing by several keys, by headers, and through several exchanges |
//! | `exchanges.rs` | built-in, alternate and delayed exchanges; cascading deletes |
//! | `bindings.rs` | bindings with arguments, and between exchanges |
//! | `binding_scan.rs` | lists bindings of all kinds in batches |
//! | `queues.rs` | queue declarations by clients |
//! | `equivalence.rs` | checks that a repeated declaration has equivalent arguments |
//! | `attributes.rs` | the effective attributes of queues, and their revisions |
//! | `cycles.rs` | prevents dead-letter cycles |
//! | `topic_attributes.rs` | the attributes that a topic gives its queues |
//! | `policy.rs` | one [`Policy`], and its keys |
//! | `policies.rs` | selects the policy that applies; puts and deletes policies |
//! | `hosts.rs` | virtual hosts, and their settings |
//! | `managed.rs` | the virtual hosts and policies of the cluster's spec |
//! | `limits.rs` | limits and topic permissions of users |
//! | `pattern.rs` | regular expressions of permissions and policies |
//! | `texts.rs` | the JSON texts that objects were declared with; global parameters |
//! | `extensions.rs` | the records of levels 9 and 10, and their sections in a snapshot |
//! | `unchanged.rs` | detects and answers client commands that would change nothing (no-ops) |
//! | `declared.rs` | memory accounting for exchanges, queues and bindings |
//! | `placement.rs` | places the replicas and leaders of shards on nodes |
//! | `pools.rs` | balances nodes within each pool: the shards with the same replica count |
//! | `zones.rs` | spreads a shard's replicas and the catalogue's voters across zones |
//! | `lost.rs` | replaces shards that have lost their quorum or all their replicas |
//! | `unused.rs` | removes shards without queues, so that a node can be drained |
//! | `topics.rs` | declares and removes a topic atomically |
//! | `comparisons.rs` | caches the differences between declared topics and the actual state |
//! | `mirrors.rs` | checks that a topic gets, and has, the replica count that it asks for |
//! | `users.rs` | declared users and their permissions |
//! | `user_edits.rs` | edits one part of a user that no resource owns |
//! | `rights.rs` | configure, write and read permissions |
//! | `level.rs` | the feature level that each command requires |
//! | `majority.rs` | the size of a quorum |
//! | `logs.rs` | logs (streams), and the partitions of topics |
//! | `partitions.rs` | locates partitions, and picks the partition for a message |
//! | `offsets.rs` | the offsets that a log skips after it may have lost its tail |
//! | `restoration.rs` | restores a new cluster from another one's catalogue, and tracks the progress |
//! | `parts.rs` | receives a restored catalogue in parts if it is too large for one command |
//! | `changes.rs` | tracks recent changes, to detect stale commands |
//! | `machine.rs` | the catalogue as a replicated state machine |
//! | `recorded.rs`, `recorded/` | compatibility tests: logs of earlier versions must replay to the same state |
//! | `tests/` | tests of levels 9 and 10, through commands and snapshots |
//! | `timing.rs` | measures durations in tests |

mod apply;
mod attributes;
mod binding_scan;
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
mod texts;
#[cfg(test)]
mod timing;
mod topic_attributes;
mod topics;
mod unchanged;
mod unused;
mod user_edits;
mod users;
mod walk;
mod zones;

pub use attributes::{Configuration, RevisionCursor};
pub use binding_scan::BindingScan;
pub use bindings::{Destination, ExtendedBinding};
pub use changes::Subject;
pub use command::{Answer, Command, Denied, KindName};
pub use declared::Declared;
pub use equivalence::argument_name;
pub use exchanges::ExchangeArguments;
pub use hosts::{HostEdit, HostSettings};
pub use level::{LATEST_LEVEL, LEVEL_OF_MANAGEMENT, LEVEL_OF_QUEUE_RULES, OUTGROWN};
pub use limits::{TopicPermission, UserLimits};
pub use logs::{LogRecords, MOST_PARTITIONS, Retention, TopicLogSpec, partition_name};
pub use machine::StateMachine;
pub use managed::Managed;
pub use offsets::{LEVEL_OF_SKIPPING, skipped_at, time_of_skipped};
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
pub use texts::{TextKey, check_text};
pub use topic_attributes::TopicAttributes;
pub use topics::MOST_OF_A_TOPIC;
pub use unused::LEVEL_OF_REMOVAL;
pub use user_edits::{ADMINISTRATOR, UserEdit};
pub use users::{DeclaredUsers, PermissionRecord, Standing, UserSpec};
pub use walk::{Destinations, Routing, Step, Walk};
pub use zones::LEVEL_OF_MAJORITIES;
