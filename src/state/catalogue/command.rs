//! How the catalogue changes, and what it answers. These are in logs, by position (postcard): variants are only ever added
//! at the end.

use std::collections::BTreeSet;

use ferrymq_core::Kind;
use serde::{Deserialize, Serialize};

use super::logs::{Retention, TopicLogSpec};
use super::records::{BindingRecord, ExchangeRecord, NodeRecord, Owner, TopicSpec, UserRecord};
use super::restoration::RestoredFormation;
use super::users::UserSpec;
use super::{
    ExchangeArguments, ExtendedBinding, HostSettings, Managed, Policy, PolicyKind, QueueSpec, TopicAttributes,
    UserLimits,
};

/// A change.
#[derive(Clone, Serialize, Deserialize)]
pub enum Command {
    /// The cluster begins, with these nodes numbered from 1. Once; later ones have no effect.
    Form {
        /// The cluster's id.
        cluster_id: String,
        /// Replicas of a queue that asks for no number.
        default_mirrors: u8,
        /// The nodes.
        nodes: Vec<NodeRecord>,
        /// The users, by name.
        users: Vec<(String, UserRecord)>,
    },
    /// A node without data asks to be taken in. One of the same ordinal that was there before is replaced by it.
    AddNode(NodeRecord),
    /// A node has started again: what belonged to its earlier runs is gone.
    NodeStarted {
        /// The node's number.
        node: u64,
        /// The number of the node's start.
        run: u64,
        /// The version that the node runs.
        version: String,
    },
    /// A node that was replaced is in no group any more.
    ForgetNode {
        /// The node's number.
        node: u64,
    },
    /// A shard has had a leader.
    ShardBegun {
        /// The shard's number.
        shard: u32,
    },
    /// An exchange is to be there.
    DeclareExchange {
        /// The virtual host.
        virtual_host: String,
        /// Its name.
        name: String,
        /// The exchange.
        exchange: ExchangeRecord,
    },
    /// An exchange and its bindings go.
    DeleteExchange {
        /// The virtual host.
        virtual_host: String,
        /// Its name.
        name: String,
        /// Refuse where it has bindings.
        if_unused: bool,
    },
    /// A queue is to be there.
    DeclareQueue {
        /// The virtual host.
        virtual_host: String,
        /// Its name.
        name: String,
        /// It was declared as durable.
        durable: bool,
        /// It is deleted when its last consumer goes.
        auto_delete: bool,
        /// The session that has it for itself.
        exclusive: Option<Owner>,
        /// Its replicas; the cluster's default where none is given.
        mirrors: Option<u8>,
    },
    /// A queue and its bindings go. Where an id is given, only the queue of that id.
    DeleteQueue {
        /// The virtual host.
        virtual_host: String,
        /// Its name.
        name: String,
        /// Its number.
        id: Option<u64>,
    },
    /// A queue is bound.
    Bind {
        /// The virtual host.
        virtual_host: String,
        /// The binding.
        binding: BindingRecord,
    },
    /// A queue is unbound.
    Unbind {
        /// The virtual host.
        virtual_host: String,
        /// The binding.
        binding: BindingRecord,
    },
    /// A user that may do everything is made, or has a new password.
    PutUser {
        /// Its name.
        name: String,
        /// The user.
        user: UserRecord,
    },
    /// A topic is to be there. Earlier versions let queues of its earlier declaration go by this, which they had found empty;
    /// now each queue goes by `DeleteQueue`, once it is gone in its shard.
    DeclareTopic {
        /// The topic.
        topic: TopicSpec,
        /// Queues that were left out and may be deleted.
        empty: Vec<String>,
    },
    /// A topic is nobody's from now on; or goes, with its exchange and what is left of its queues.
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
    /// A queue that is a log is to be there.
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
    /// As `DeclareTopic`, of one that has partitions.
    DeclareTopicWithLog {
        /// The topic.
        topic: TopicSpec,
        /// Queues that were left out and may be deleted.
        empty: Vec<String>,
        /// Its partitions.
        log: TopicLogSpec,
    },
    /// A node is to be emptied, or is to have its share again.
    SetDraining {
        /// The ordinal of the node's pod.
        ordinal: u32,
        /// Whether it is to be emptied.
        draining: bool,
    },
    /// A node that was emptied goes for good.
    RemoveNode {
        /// The ordinal of the node's pod.
        ordinal: u32,
    },
    /// A user is to be there; with this password, where it is not to keep the one that it has.
    DeclareUser {
        /// The user.
        user: UserSpec,
        /// The hash of a new password.
        password_hash: Option<String>,
    },
    /// A declared user goes, or is nobody's from now on.
    RemoveUser {
        /// Its name.
        name: String,
        /// The UID of the resource that owns it.
        owner_uid: String,
        /// Delete it, instead of leaving it without an owner.
        delete: bool,
    },
    /// The cluster begins with what another one had. Once, as `Form`.
    FormRestored(Box<RestoredFormation>),
    /// A shard has what it had in the other cluster.
    ShardRestored {
        /// The shard's number.
        shard: u32,
    },
    /// Why a shard does not have it yet, or what is left out of it; empty where there is no problem any more.
    RestoreProblem {
        /// The shard's number.
        shard: u32,
        /// The problem, as a sentence.
        problem: String,
    },
    /// A node is there, and shards are spread by that.
    SetZone {
        /// The ordinal of the node's pod.
        ordinal: u32,
        /// The node's zone.
        zone: String,
    },
    /// Of the users that may do everything only this one is left.
    KeepOnlyUser {
        /// Its name.
        name: String,
    },
    /// Nothing is left of a shard anywhere: another one takes its queues, which are empty then.
    ShardLost {
        /// The shard's number.
        shard: u32,
    },
    /// Too little is left of a shard for a majority: another one takes its queues, and begins with what this node has of them.
    ShardGivenUp {
        /// The shard's number.
        shard: u32,
        /// The node that has what is left.
        left_on: u64,
    },
    /// These nodes have been away for long while the cluster is restored, and nobody leads these shards: others take their places.
    RestoreWithout {
        /// The nodes that are away.
        away: BTreeSet<u64>,
        /// The shards to make again.
        anew: BTreeSet<u32>,
    },
    /// All nodes know what came with this level: see `level.rs`, where a new command says its own.
    RaiseLevel {
        /// The new level.
        to: u32,
    },
    /// Most nodes are lost for good: the cluster goes on with these, and is called so by them.
    GoOnWith {
        /// The cluster's id.
        cluster_id: String,
        /// The nodes.
        nodes: BTreeSet<u64>,
    },
    /// A node is to be emptied, and shards without queues go that the others are too few for. Raises the cluster to its level.
    DrainWithoutUnused {
        /// The ordinal of the node's pod.
        ordinal: u32,
    },
    /// Bytes from `at` on of a catalogue that is too large for `FormRestored`, and has this digest. No effect once the cluster is formed.
    RestoredPart {
        /// The digest of the whole catalogue.
        digest: String,
        /// The offset of this part.
        at: u64,
        /// The part.
        bytes: Vec<u8>,
    },
    /// As `FormRestored`, with the catalogue that has come in parts, and has this digest and length, in the place of `saved`.
    FormOfParts {
        /// The digest of the whole catalogue.
        digest: String,
        /// The bytes of the whole catalogue.
        length: u64,
        /// The new cluster.
        formation: Box<RestoredFormation>,
    },
    /// No majority can come back of a shard that is not restored yet: it is made of the archive again. Raises the cluster to its level.
    RestoreAgain {
        /// The shard's number.
        shard: u32,
    },
    /// The logs of a shard may lose their ends: they give no new message a number up to this one. Raises the cluster to its level.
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
}

impl Command {
    /// Changes nothing, in every version: nodes are numbered from 1. An empty entry, or a variant of its own, would stop the
    /// copies that do not know it.
    pub const NOTHING: Self = Self::ForgetNode { node: 0 };
}

/// What a change answered.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// Done.
    Done,
    /// The node has this number, in this cluster.
    Node {
        /// Its number.
        id: u64,
    },
    /// The queue is there.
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
    /// It is not there.
    NotFound {
        /// What kind of thing it is.
        kind: KindName,
        /// Its name.
        name: String,
    },
    /// It is there, and is something else.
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
    /// Another session has it for itself.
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
    /// Another owner has the topic.
    Owned {
        /// The owner's name.
        owner: String,
    },
    /// It was there before, and the owner did not want it then.
    NotAdopted {
        /// What kind of thing it is.
        kind: KindName,
        /// Its name.
        name: String,
    },
    /// The cluster is not formed, or the command is from a newer version.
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
    /// The nodes, or what is declared, have changed since whoever asked looked. Said by the leader, and only to who told it how far it
    /// had seen.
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
    /// It is invalid or beyond a limit. To try again does not help.
    Precondition {
        /// Why, as a sentence.
        reason: String,
    },
}

/// What kind of thing a refusal speaks of.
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
