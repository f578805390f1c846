//! The custom resources of `ferrymq.io/v1alpha1`, what they may say, and what is made of them.
//!
//! ```text
//!   YAML file ----parse----+
//!                          v
//!   API server ------> MessageQueue, Topic, User --check--> Cluster, CheckedTopic, CheckedUser    (types that cannot be wrong)
//!                          |
//!                          +--generate--> crds/, charts/ferrymq/templates/crds/, docs/reference.md, docs/conditions.md
//! ```
//!
//! | file | what is in it |
//! |---|---|
//! | `message_queue.rs`, `message_queue_status.rs` | [`MessageQueue`]: a cluster of brokers |
//! | `topic.rs`, `topic_status.rs` | [`Topic`]: an exchange, its bindings and its queues |
//! | `user.rs`, `user_status.rs` | [`User`]: a login and its permissions |
//! | `attributes.rs` | the attributes that a topic's queues and policies share, and their validation |
//! | `virtual_host.rs` | virtual hosts and policies of a cluster, and their validation |
//! | `restrictions.rs` | topic permissions and limits of a user, and their validation |
//! | `declaration.rs` | converts validated topics and users for the admin API |
//! | `backup.rs` | [`Backup`]: one backup of one cluster |
//! | `backup_settings.rs` | a cluster's archive location, backup schedule and restore source |
//! | `listener.rs`, `exposure.rs`, `tls.rs` | a cluster's client listeners: protocol, external access, TLS |
//! | `network_policy.rs` | the network policy: who may connect to the brokers |
//! | `condition.rs` | every condition type and reason, with its documentation |
//! | `sentence.rs` | validation messages, for admission and elsewhere |
//! | `invalid.rs` | the validation errors of a resource |
//! | `rules.rs` | tests of the CEL rules that the API server checks at admission |
//! | `cluster.rs`, `checked_topic.rs`, `checked_user.rs` | the validated forms of the resources |
//! | `upgrade.rs` | maintenance windows and approval for broker restarts |
//! | `quantity.rs`, `time_span.rs` | parse byte sizes and durations |
//! | `parse.rs`, `yaml.rs` | parse a YAML file of resources, and report errors with line and field |
//! | `generate.rs`, `reference/` | generate the CRDs and their reference pages |
//! | `examples/` | an example of each kind, for the reference pages |
//!
//! Invariant: what the API server admits by its rules, the check admits, but for what only several resources together
//! can tell, the details of a crontab or of an IPv6 address, and the bounds of attributes and policies; both say the same
//! sentences. Attributes and policies have a plain schema and no rules, as these would cost too much in lists of lists.

// KubeSchema repeats each type inside of a function, where `pub` reaches nobody.
#![allow(unreachable_pub)]

mod attributes;
mod backup;
mod backup_settings;
mod checked_topic;
mod checked_user;
mod cluster;
mod condition;
mod declaration;
mod exposure;
mod generate;
mod invalid;
mod listener;
mod message_queue;
mod message_queue_status;
mod network_policy;
mod parse;
mod quantity;
mod reference;
mod restrictions;
#[cfg(test)]
mod rules;
mod sentence;
mod time_span;
mod tls;
mod topic;
mod topic_status;
mod upgrade;
mod user;
mod user_status;
mod virtual_host;
mod yaml;

pub use attributes::{DeadLetterSpec, DeadLetterStrategySpec, OrderSpec, OverflowSpec};
pub use backup::{Backup, BackupDeletionPolicy, BackupSpec, BackupStatus, BackupVerification, CheckedBackup};
pub use backup_settings::{
    ArchiveSource, AzureDestination, BackupDestination, BackupPlan, BackupRetention, BackupSettings, GcsDestination,
    RestorePlan, RestoreSettings, S3Destination, Schedule, VolumeClaimDestination,
};
pub use checked_topic::{CheckedLog, CheckedQueue, CheckedTopic};
pub use checked_user::CheckedUser;
pub use cluster::{Cluster, ClusterStorage, PodSettings};
pub use condition::{ConditionType, Reason, condition, to_the_second};
pub use exposure::{ExposeSpec, ExposeType, Exposure, TrafficPolicy};
pub use generate::{GeneratedFile, crds, crds_yaml, generated_files};
pub use invalid::{InvalidResource, Problem};
pub use listener::{ListenerPort, ListenerProtocol, ListenerSpec};
pub use message_queue::{
    AutoGrow, BrokerConfig, ImagePullPolicy, MessageQueue, MessageQueueSpec, PodTemplate, ReclaimPolicy,
    SecretReference, StorageSpec, TopologySpread,
};
pub use message_queue_status::{
    BackupSummary, Binding, BrokerEndpoint, Endpoint, FormationRecord, MemberRecord, MessageQueueStatus, NodeState,
    NodeSummary, PlanWaitsFor, RestoredSummary, ShardSummary, UpdatePlan,
};
pub use network_policy::{NetworkPolicyMode, NetworkPolicySpec};
pub use parse::{ParseError, Resource, parse_resources};
pub use quantity::{InvalidQuantity, Quantity};
pub use restrictions::{TopicPermissionSpec, UserLimits};
pub use time_span::{InvalidTimeSpan, TimeSpan};
pub use tls::{CertificateSource, ClusterTls, IssuerReference, Lives, TlsMode, TlsSpec};
pub use topic::{
    AdoptionPolicy, DeletionPolicy, ExchangeType, Retention, Topic, TopicBindingSpec, TopicQueueSpec, TopicSpec,
};
pub use topic_status::{TopicQueueStatus, TopicStatus};
pub use upgrade::{Approval, MaintenanceWindow, UpgradePolicy, UpgradeSpec, Window};
pub use user::{PasswordSecret, PermissionSpec, User, UserDeletionPolicy, UserSpec};
pub use user_status::UserStatus;
pub use virtual_host::{ApplyToSpec, PolicySpec, QueueTypeSpec, VirtualHostLimits, VirtualHostSpec};

/// The API group.
pub const GROUP: &str = "ferrymq.io";

/// The API version.
pub const VERSION: &str = "v1alpha1";
