//! The catalogue's commands and answers. Logs encode them by position (postcard): variants are only ever added at the
//! end.

use std::collections::BTreeSet;

use ferrymq_core::Kind;
use serde::{Deserialize, Serialize};

use super::logs::{Retention, TopicLogSpec};
use super::records::{BindingRecord, ExchangeRecord, NodeRecord, Owner, TopicSpec, UserRecord};
use super::restoration::RestoredFormation;
use super::users::UserSpec;
use super::{
    ExchangeArguments, ExtendedBinding, HostEdit, HostSettings, Managed, Policy, PolicyKind, QueueSpec, TextKey,
    TopicAttributes, UserEdit, UserLimits,
};

/// A change.
#[derive(Clone, Serialize, Deserialize)]
pub enum Command {
    /// Forms the cluster, with `nodes` numbered from 1. Only the first such command has an effect.
    Form {
        /// The cluster's id.
        cluster_id: String,
        /// The number of replicas for a queue that does not specify one.
        default_mirrors: u8,
        /// The nodes.
        nodes: Vec<NodeRecord>,
        /// The users, by name.
        users: Vec<(String, UserRecord)>,
    },
    /// A node without data asks to join. It replaces an existing node with the same ordinal.
    AddNode(NodeRecord),
    /// A node has restarted. Removes what its earlier runs owned.
    NodeStarted {
        /// The node's number.
        node: u64,
        /// The number of the node's start.
        run: u64,
        /// The version that the node runs.
        version: String,
    },
    /// Forgets a replaced node that is no longer in any group.
    ForgetNode {
        /// The node's number.
        node: u64,
    },
    /// A shard has had a leader.
    ShardBegun {
        /// The shard's number.
        shard: u32,
    },
    /// Declares an exchange.
    DeclareExchange {
        /// The virtual host.
        virtual_host: String,
        /// Its name.
        name: String,
        /// The exchange.
        exchange: ExchangeRecord,
    },
    /// Deletes an exchange and its bindings.
    DeleteExchange {
        /// The virtual host.
        virtual_host: String,
        /// Its name.
        name: String,
        /// Refuse if it has bindings.
        if_unused: bool,
    },
    /// Declares a queue.
    DeclareQueue {
        /// The virtual host.
        virtual_host: String,
        /// Its name.
        name: String,
        /// It was declared as durable.
        durable: bool,
        /// It is deleted when its last consumer goes.
        auto_delete: bool,
        /// The owning session, if the queue is exclusive.
        exclusive: Option<Owner>,
        /// Its replicas; the cluster's default where none is given.
        mirrors: Option<u8>,
    },
    /// Deletes a queue and its bindings. If `id` is given, the queue must have that id.
    DeleteQueue {
        /// The virtual host.
        virtual_host: String,
        /// Its name.
        name: String,
        /// Its number.
        id: Option<u64>,
    },
    /// Binds a queue.
    Bind {
        /// The virtual host.
        virtual_host: String,
        /// The binding.
        binding: BindingRecord,
    },
    /// Unbinds a queue.
    Unbind {
        /// The virtual host.
        virtual_host: String,
        /// The binding.
        binding: BindingRecord,
    },
    /// Creates a user that may do everything, or changes its password.
    PutUser {
        /// Its name.
        name: String,
        /// The user.
        user: UserRecord,
    },
    /// Declares a topic. Earlier versions also used this to delete queues of the previous declaration that they had
    /// found empty. Now `DeleteQueue` removes each queue, once its shard has deleted it.
    DeclareTopic {
        /// The topic.
        topic: TopicSpec,
        /// Queues that were left out and may be deleted.
        empty: Vec<String>,
    },
    /// Leaves a topic without an owner, or deletes it with its exchange and its remaining queues.
    RemoveTopic {
        /// The virtual host.
        virtual_host: String,
        /// Its name.
        name: String,
        /// The UID of the resource that owns it.
        owner_uid: String,
        /// Delete it, instead of leaving it without an owner.
        delete: bool,
    },
    /// Declares a queue that is a log.
    DeclareLog {
        /// The virtual host.
        virtual_host: String,
        /// Its name.
        name: String,
        /// Its replicas; the cluster's default where none is given.
        mirrors: Option<u8>,
        /// What the log keeps.
        retention: Retention,
    },
    /// As `DeclareTopic`, for a topic with partitions.
    DeclareTopicWithLog {
        /// The topic.
        topic: TopicSpec,
        /// Queues that were left out and may be deleted.
        empty: Vec<String>,
        /// Its partitions.
        log: TopicLogSpec,
    },
    /// Drains a node, or cancels the drain and gives it its share again.
    SetDraining {
        /// The ordinal of the node's pod.
        ordinal: u32,
        /// Whether to drain it.
        draining: bool,
    },
    /// Permanently removes a drained node.
    RemoveNode {
        /// The ordinal of the node's pod.
        ordinal: u32,
    },
    /// Declares a user. Without `password_hash`, the user keeps its password.
    DeclareUser {
        /// The user.
        user: UserSpec,
        /// The hash of a new password.
        password_hash: Option<String>,
    },
    /// Deletes a declared user, or leaves it without an owner.
    RemoveUser {
        /// Its name.
        name: String,
        /// The UID of the resource that owns it.
        owner_uid: String,
        /// Delete it, instead of leaving it without an owner.
        delete: bool,
    },
    /// Forms the cluster from another cluster's data. Takes effect only once, like `Form`.
    FormRestored(Box<RestoredFormation>),
    /// A shard has been restored from the source cluster's data.
    ShardRestored {
        /// The shard's number.
        shard: u32,
    },
    /// Records why a shard is not restored yet, or what is missing from it. An empty `problem` clears the record.
    RestoreProblem {
        /// The shard's number.
        shard: u32,
        /// The problem, as a sentence.
        problem: String,
    },
    /// Sets a node's zone, and spreads the shards accordingly.
    SetZone {
        /// The ordinal of the node's pod.
        ordinal: u32,
        /// The node's zone.
        zone: String,
    },
    /// Removes the users that may do everything, except `name`.
    KeepOnlyUser {
        /// Its name.
        name: String,
    },
    /// A shard has no replica left. A new shard takes over its queues, which are then empty.
    ShardLost {
        /// The shard's number.
        shard: u32,
    },
    /// A shard has too few replicas left for a majority. A new shard takes over its queues, starting from the data on
    /// node `left_on`.
    ShardGivenUp {
        /// The shard's number.
        shard: u32,
        /// The node that has the surviving data.
        left_on: u64,
    },
    /// During a restore, the nodes in `away` have long been absent, and the shards in `anew` have no leader. Others
    /// take their places.
    RestoreWithout {
        /// The nodes that are away.
        away: BTreeSet<u64>,
        /// The shards to make again.
        anew: BTreeSet<u32>,
    },
    /// Raises the cluster to a level that all nodes support. See `level.rs`, where each new command states its level.
    RaiseLevel {
        /// The new level.
        to: u32,
    },
    /// Most nodes are permanently lost. The cluster continues with `nodes`, under the id `cluster_id`.
    GoOnWith {
        /// The cluster's id.
        cluster_id: String,
        /// The nodes.
        nodes: BTreeSet<u64>,
    },
    /// Drains a node, and removes the shards without queues for which too few nodes would remain. Raises the cluster to
    /// this command's level.
    DrainWithoutUnused {
        /// The ordinal of the node's pod.
        ordinal: u32,
    },
    /// A part, starting at offset `at`, of a catalogue that is too large for `FormRestored`. No effect once the cluster
    /// is formed.
    RestoredPart {
        /// The digest of the whole catalogue.
        digest: String,
        /// The offset of this part.
        at: u64,
        /// The part.
        bytes: Vec<u8>,
    },
    /// As `FormRestored`, but instead of `saved` it uses the catalogue that arrived in parts, which must match `digest`
    /// and `length`.
    FormOfParts {
        /// The digest of the whole catalogue.
        digest: String,
        /// The bytes of the whole catalogue.
        length: u64,
        /// The new cluster.
        formation: Box<RestoredFormation>,
    },
    /// Recreates an unrestored shard from the archive, because it cannot regain a majority. Raises the cluster to this
    /// command's level.
    RestoreAgain {
        /// The shard's number.
        shard: u32,
    },
    /// Makes the logs of a shard number new messages above `upto`, because they may lose their tails. Raises the
    /// cluster to this command's level.
    SkipOffsets {
        /// The shard's number.
        shard: u32,
        /// The last number to skip.
        upto: u64,
    },
    /// Raises the cluster to level 9, as all of the following commands do, and changes nothing else.
    RaiseToQueueRules,
    /// As `DeclareQueue`, with arguments.
    DeclareQueueWithArguments {
        /// The virtual host.
        virtual_host: String,
        /// The queue.
        queue: Box<QueueSpec>,
    },
    /// As `DeclareExchange`, with arguments. For a delayed exchange the answer is its internal queue.
    DeclareExchangeWithArguments {
        /// The virtual host.
        virtual_host: String,
        /// Its name.
        name: String,
        /// The exchange.
        exchange: ExchangeRecord,
        /// Its arguments.
        arguments: ExchangeArguments,
    },
    /// Makes a binding of any kind.
    BindExtended {
        /// The virtual host.
        virtual_host: String,
        /// The binding.
        binding: ExtendedBinding,
    },
    /// Removes a binding of any kind.
    UnbindExtended {
        /// The virtual host.
        virtual_host: String,
        /// The binding.
        binding: ExtendedBinding,
    },
    /// As `DeclareTopic`, with attributes for its queues.
    DeclareTopicWithAttributes {
        /// The topic.
        topic: TopicSpec,
        /// Its partitions.
        log: Option<TopicLogSpec>,
        /// The attributes.
        attributes: TopicAttributes,
    },
    /// As `DeclareUser`, with limits and topic permissions.
    DeclareUserWithLimits {
        /// The user.
        user: UserSpec,
        /// The hash of a new password.
        password_hash: Option<String>,
        /// Its limits.
        limits: UserLimits,
    },
    /// Adds or replaces a policy.
    PutPolicy(Box<Policy>),
    /// Deletes a policy.
    DeletePolicy {
        /// The virtual host.
        virtual_host: String,
        /// Its kind.
        kind: PolicyKind,
        /// Its name.
        name: String,
    },
    /// Adds a virtual host, or replaces its settings.
    PutVirtualHost {
        /// Its name.
        name: String,
        /// Its settings.
        settings: HostSettings,
    },
    /// Deletes a virtual host with all that is in it, and all permissions on it. The answer names its queues.
    DeleteVirtualHost {
        /// Its name.
        name: String,
    },
    /// Replaces the virtual hosts and policies that the cluster's spec manages: all of them, or none.
    SetManaged(Managed),
    /// As `DeclareUserWithLimits`, with tags. It raises the cluster to level 10, as all of the following commands do.
    DeclareUserWithTags {
        /// The user.
        user: UserSpec,
        /// The hash of a new password.
        password_hash: Option<String>,
        /// Its limits.
        limits: UserLimits,
        /// Its tags.
        tags: Vec<String>,
    },
    /// Creates a user without an owner, or changes one part of such a user.
    EditUser {
        /// Its name.
        name: String,
        /// Its number, so that a late edit misses a later user of that name. [`UserEdit::Put`] ignores it.
        number: Option<u64>,
        /// The change.
        edit: UserEdit,
    },
    /// Creates a virtual host, or changes one part of it.
    EditVirtualHost {
        /// Its name.
        name: String,
        /// The change.
        edit: HostEdit,
    },
    /// As `PutPolicy`, and replaces the text of its definition.
    PutPolicyWithText {
        /// The policy.
        policy: Box<Policy>,
        /// The text, if one is needed.
        text: Option<String>,
    },
    /// Sets the text of an object, unless the object is gone.
    SetText {
        /// The object.
        key: TextKey,
        /// `None` removes the text.
        text: Option<String>,
    },
    /// Only raises the cluster to level 10, before a shard gets a command of that level.
    RaiseToManagement,
}

impl Command {
    /// Changes nothing, in every version: nodes are numbered from 1. An empty entry, or a variant of its own, would stop the
    /// copies that do not know it.
    pub const NOTHING: Self = Self::ForgetNode { node: 0 };
}

/// The result of a command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// Done.
    Done,
    /// The node has this number, in this cluster.
    Node {
        /// Its number.
        id: u64,
    },
    /// The queue exists.
    Queue {
        /// Its number.
        id: u64,
        /// The shard's number.
        shard: u32,
        /// This command created it.
        made: bool,
    },
    /// These queues are gone: id and shard.
    Gone {
        /// The queues.
        queues: Vec<(u64, u32)>,
    },
    /// Refused; nothing changed.
    Denied(Denied),
}

/// Why a change was refused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Denied {
    /// The object does not exist.
    NotFound {
        /// What kind of thing it is.
        kind: KindName,
        /// Its name.
        name: String,
    },
    /// The object exists with different properties.
    Inequivalent {
        /// What kind of thing it is.
        kind: KindName,
        /// Its name.
        name: String,
        /// The argument that differs.
        argument: String,
        /// The value that was declared.
        received: String,
        /// The value that it has.
        current: String,
    },
    /// The queue is internal, or its exclusive owner, if any, is not the one in the declaration.
    Locked {
        /// Its name.
        name: String,
    },
    /// It has bindings.
    InUse {
        /// What kind of thing it is.
        kind: KindName,
        /// Its name.
        name: String,
    },
    /// Another owner has the topic, one of its queues, or the user.
    Owned {
        /// The owner's name.
        owner: String,
    },
    /// The object already exists, and the owner did not ask to adopt it.
    NotAdopted {
        /// What kind of thing it is.
        kind: KindName,
        /// Its name.
        name: String,
    },
    /// Any other refusal, for example because the cluster is not formed or the command is from a newer version.
    Not {
        /// Why, as a sentence.
        reason: String,
    },
    /// A topic has this many partitions, and cannot have fewer.
    FewerPartitions {
        /// Its name.
        name: String,
        /// The number of partitions.
        partitions: u32,
    },
    /// The user is one that the cluster was formed with.
    UserOfCluster {
        /// Its name.
        name: String,
    },
    /// The nodes or the declarations have changed since the proposer read them. Only the leader answers this, and only
    /// to a proposer that stated how far it had read.
    Overtaken,
    /// As `Inequivalent`, but the values are worded and quoted already, as one may be absent.
    InequivalentArgument {
        /// What kind of thing it is.
        kind: KindName,
        /// Its name.
        name: String,
        /// The argument that differs.
        argument: String,
        /// What was declared.
        received: String,
        /// What it has.
        current: String,
    },
    /// The request is invalid or exceeds a limit. Retrying does not help.
    Precondition {
        /// Why, as a sentence.
        reason: String,
    },
}

/// The kind of object that a refusal refers to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum KindName {
    /// A virtual host.
    VirtualHost,
    /// An exchange.
    Exchange,
    /// A queue.
    Queue,
}

impl From<KindName> for Kind {
    fn from(name: KindName) -> Self {
        match name {
            KindName::VirtualHost => Self::VirtualHost,
            KindName::Exchange => Self::Exchange,
            KindName::Queue => Self::Queue,
        }
    }
}
