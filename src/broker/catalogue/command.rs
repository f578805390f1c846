//! How the catalogue changes, and what it answers. These are in logs, by position (postcard): variants are only ever added
//! at the end.

use std::collections::BTreeSet;

use ferrymq_core::Kind;
use serde::{Deserialize, Serialize};

use super::logs::{Retention, TopicLogSpec};
use super::records::{BindingRecord, ExchangeRecord, NodeRecord, Owner, TopicSpec, UserRecord};
use super::restoration::RestoredFormation;
use super::users::UserSpec;

/// A change.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Command {
    /// The cluster begins, with these nodes numbered from 1. Once; later ones have no effect.
    Form { cluster_id: String, default_mirrors: u8, nodes: Vec<NodeRecord>, users: Vec<(String, UserRecord)> },
    /// A node without data asks to be taken in. One of the same ordinal that was there before is replaced by it.
    AddNode(NodeRecord),
    /// A node has started again: what belonged to its earlier runs is gone.
    NodeStarted { node: u64, run: u64, version: String },
    /// A node that was replaced is in no group any more.
    ForgetNode { node: u64 },
    /// A shard has had a leader.
    ShardBegun { shard: u32 },
    /// An exchange is to be there.
    DeclareExchange { virtual_host: String, name: String, exchange: ExchangeRecord },
    /// An exchange and its bindings go.
    DeleteExchange { virtual_host: String, name: String, if_unused: bool },
    /// A queue is to be there.
    DeclareQueue {
        virtual_host: String,
        name: String,
        durable: bool,
        auto_delete: bool,
        exclusive: Option<Owner>,
        mirrors: Option<u8>,
    },
    /// A queue and its bindings go. Where an id is given, only the queue of that id.
    DeleteQueue { virtual_host: String, name: String, id: Option<u64> },
    /// A queue is bound.
    Bind { virtual_host: String, binding: BindingRecord },
    /// A queue is unbound.
    Unbind { virtual_host: String, binding: BindingRecord },
    /// A user that may do everything is made, or has a new password.
    PutUser { name: String, user: UserRecord },
    /// A topic is to be there. Earlier versions let queues of its earlier declaration go by this, which they had found empty;
    /// now each queue goes by `DeleteQueue`, once it is gone in its shard.
    DeclareTopic { topic: TopicSpec, empty: Vec<String> },
    /// A topic is nobody's from now on; or goes, with its exchange and what is left of its queues.
    RemoveTopic { virtual_host: String, name: String, owner_uid: String, delete: bool },
    /// A queue that is a log is to be there.
    DeclareLog { virtual_host: String, name: String, mirrors: Option<u8>, retention: Retention },
    /// As `DeclareTopic`, of one that has partitions.
    DeclareTopicWithLog { topic: TopicSpec, empty: Vec<String>, log: TopicLogSpec },
    /// A node is to be emptied, or is to have its share again.
    SetDraining { ordinal: u32, draining: bool },
    /// A node that was emptied goes for good.
    RemoveNode { ordinal: u32 },
    /// A user is to be there; with this password, where it is not to keep the one that it has.
    DeclareUser { user: UserSpec, password_hash: Option<String> },
    /// A declared user goes, or is nobody's from now on.
    RemoveUser { name: String, owner_uid: String, delete: bool },
    /// The cluster begins with what another one had. Once, as `Form`.
    FormRestored(Box<RestoredFormation>),
    /// A shard has what it had in the other cluster.
    ShardRestored { shard: u32 },
    /// Why a shard does not have it yet, or what is left out of it; empty where there is no problem any more.
    RestoreProblem { shard: u32, problem: String },
    /// A node is there, and shards are spread by that.
    SetZone { ordinal: u32, zone: String },
    /// Of the users that may do everything only this one is left.
    KeepOnlyUser { name: String },
    /// Nothing is left of a shard anywhere: another one takes its queues, which are empty then.
    ShardLost { shard: u32 },
    /// Too little is left of a shard for a majority: another one takes its queues, and begins with what this node has of them.
    ShardGivenUp { shard: u32, left_on: u64 },
    /// These nodes have been away for long while the cluster is restored, and nobody leads these shards: others take their places.
    RestoreWithout { away: BTreeSet<u64>, anew: BTreeSet<u32> },
    /// All nodes know what came with this level: see `node/level.rs`, where a new command says its own.
    RaiseLevel { to: u32 },
    /// Most nodes are lost for good: the cluster goes on with these, and is called so by them.
    GoOnWith { cluster_id: String, nodes: BTreeSet<u64> },
    /// A node is to be emptied, and shards without queues go that the others are too few for. Raises the cluster to its level.
    DrainWithoutUnused { ordinal: u32 },
    /// Bytes from `at` on of a catalogue that is too large for `FormRestored`, and has this digest. No effect once the cluster is formed.
    RestoredPart { digest: String, at: u64, bytes: Vec<u8> },
    /// As `FormRestored`, with the catalogue that has come in parts, and has this digest and length, in the place of `saved`.
    FormOfParts { digest: String, length: u64, formation: Box<RestoredFormation> },
    /// No majority can come back of a shard that is not restored yet: it is made of the archive again. Raises the cluster to its level.
    RestoreAgain { shard: u32 },
    /// The logs of a shard may lose their ends: they give no new message a number up to this one. Raises the cluster to its level.
    SkipOffsets { shard: u32, upto: u64 },
}

impl Command {
    /// Changes nothing, in every version: nodes are numbered from 1. An empty entry, or a variant of its own, would stop the
    /// copies that do not know it.
    pub(crate) const NOTHING: Self = Self::ForgetNode { node: 0 };
}

/// What a change answered.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Answer {
    /// Done.
    Done,
    /// The node has this number, in this cluster.
    Node { id: u64 },
    /// The queue is there.
    Queue { id: u64, shard: u32, made: bool },
    /// These queues are gone: id and shard.
    Gone { queues: Vec<(u64, u32)> },
    /// Refused; nothing changed.
    Denied(Denied),
}

/// Why a change was refused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Denied {
    /// It is not there.
    NotFound { kind: KindName, name: String },
    /// It is there, and is something else.
    Inequivalent { kind: KindName, name: String, argument: String, received: String, current: String },
    /// Another session has it for itself.
    Locked { name: String },
    /// It has bindings.
    InUse { kind: KindName, name: String },
    /// Another owner has the topic.
    Owned { owner: String },
    /// It was there before, and the owner did not want it then.
    NotAdopted { kind: KindName, name: String },
    /// The cluster is not formed, or the command is from a newer version.
    Not { reason: String },
    /// A topic has this many partitions, and cannot have fewer.
    FewerPartitions { name: String, partitions: u32 },
    /// The user is one that the cluster was formed with.
    UserOfCluster { name: String },
    /// The nodes, or what is declared, have changed since whoever asked looked. Said by the leader, and only to who told it how far it
    /// had seen.
    Overtaken,
}

/// What kind of thing a refusal speaks of.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum KindName {
    VirtualHost,
    Exchange,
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
