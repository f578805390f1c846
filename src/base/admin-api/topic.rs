//! The declaration and the current state of a topic.

use std::num::{NonZeroU32, NonZeroUsize};

use serde::{Deserialize, Serialize};

use crate::{Attributes, Effective};

/// `PUT /admin/v1/topic`: declares the exchange, bindings and queues of one topic at once. It removes what an earlier
/// declaration of the same owner had and this one lacks: bindings always, queues only if they are empty and not
/// `moving`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TopicDeclaration {
    /// Its virtual host.
    pub virtual_host: String,
    /// Its name, and its exchange's.
    pub name: String,
    /// Who declares it.
    pub owner: Owner,
    /// How to treat existing objects that have no owner.
    pub adoption: Adoption,
    /// `topic`, `direct` or `fanout`.
    pub exchange_type: String,
    /// The number of mirrors of its queues; `None` means the cluster's default.
    pub mirrors: Option<u8>,
    /// The bindings that route from other exchanges to its queues.
    #[serde(default)]
    pub bindings: Vec<TopicBinding>,
    /// Its queues.
    #[serde(default)]
    pub queues: Vec<QueueInTopic>,
    /// The log that retains messages published to it; `None` if only its queues keep messages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log: Option<TopicLog>,
    /// Queues that leave the topic but are kept even if empty, because another topic will adopt them. Applies to this
    /// call only, so no [`TopicView`] has it. An earlier build ignores it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub moving: Vec<String>,
}

/// The partitioned log that retains the messages published to a topic. Partitions can be added, but never removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TopicLog {
    /// The number of partitions, over which messages are spread by routing key. They are queues named `<topic>-0` and
    /// so on.
    pub partitions: NonZeroU32,
    /// The maximum age of a message, in milliseconds; `None` means no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_age_milliseconds: Option<u64>,
    /// The maximum bytes of one partition; `None` means no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_bytes: Option<u64>,
}

/// The owner of a topic or a user. Each has one owner; a second is refused with
/// [`Reason::Owned`](crate::Reason::Owned).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Owner {
    /// Namespace and name of the resource, for people to read: `shop/order-created`.
    pub name: String,
    /// Its uid.
    pub uid: String,
}

/// How to treat an existing exchange or queue that belongs to no topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum Adoption {
    /// Adopt it if it matches the declaration, otherwise refuse.
    #[default]
    AdoptIfCompatible,
    /// Refuse.
    Refuse,
}

/// Messages of `source` that match `routing_key` go to all of the topic's queues.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TopicBinding {
    /// The other exchange.
    pub source: String,
    /// The key or pattern.
    pub routing_key: String,
}

/// A queue of a topic.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct QueueInTopic {
    /// Its name.
    pub name: String,
    /// The keys or patterns by which it is bound to the topic's exchange.
    pub routing_keys: Vec<String>,
    /// Its attributes; `None` if none is set. An earlier build ignores them, so its [`TopicView`] lacks them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attributes: Option<Box<Attributes>>,
}

/// `DELETE /admin/v1/topic`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TopicRemoval {
    /// Its virtual host.
    pub virtual_host: String,
    /// Its name.
    pub name: String,
    /// The owner's uid. If the topic has another owner, the call succeeds and changes nothing.
    pub owner_uid: String,
    /// `true` deletes exchange, bindings, queues and messages. `false` keeps them, without an owner.
    pub delete: bool,
    /// Refuse with [`Reason::NotEmpty`](crate::Reason::NotEmpty) if a queue has messages.
    pub only_if_empty: bool,
    /// The queues that the owner currently wants the topic to have, even if it has not declared them yet. Any other
    /// queue of the topic is treated as that declaration would treat it: it is deleted only if it is empty and nobody
    /// else has bound it, and it does not block the removal. `None` means the queues of the last declaration. Applies
    /// only with `delete`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub queues: Option<Vec<String>>,
}

/// `GET /admin/v1/topics`: all topics.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TopicList {
    /// Changes when a topic is declared, removed, or changed through a client protocol, but not when messages come or
    /// go.
    pub version: String,
    /// The topics, sorted by virtual host and name.
    pub topics: Vec<TopicView>,
    /// More topics follow this page.
    #[serde(default)]
    pub more: bool,
}

impl TopicList {
    /// Returns the topic after which the next page begins, or `None` on the last page.
    #[must_use]
    pub fn next_after(&self) -> Option<TopicName> {
        let last = &self.topics.last().filter(|_| self.more)?.declaration;
        Some(TopicName { virtual_host: last.virtual_host.clone(), name: last.name.clone() })
    }
}

/// Identifies a topic.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TopicName {
    /// Its virtual host.
    pub virtual_host: String,
    /// Its name.
    pub name: String,
}

/// `POST /admin/v1/topics/after`: a long poll for changes to the topics.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TopicsAfter {
    /// The version that the caller already has. If it is empty, the node answers at once.
    pub version: String,
    /// The list begins after this topic, which need not exist. By default it begins with the first topic.
    #[serde(default)]
    pub after: Option<TopicName>,
    /// The maximum number of topics to list, at least one. Default: all.
    #[serde(default)]
    pub limit: Option<NonZeroUsize>,
}

/// The current state of a topic.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TopicView {
    /// The latest declaration.
    pub declaration: TopicDeclaration,
    /// Whether exchange, bindings and queues are what was declared.
    pub in_sync: bool,
    /// How the topic differs from the declaration, as a sentence; empty if it does not.
    pub drift: String,
    /// Every shard of its queues has a leader and all of its mirrors.
    pub replicated: bool,
    /// The lowest number of mirrors among its queues and partitions, if that is below the declared number (or the
    /// cluster's default, if none is declared). An earlier build does not report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fewer_mirrors: Option<u8>,
    /// The current state of its queues.
    pub queues: Vec<QueueView>,
    /// The current state of its partitions.
    #[serde(default)]
    pub partitions: Vec<QueueView>,
}

/// The current state of a queue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct QueueView {
    /// Its name.
    pub name: String,
    /// The number of its messages, including unsettled ones.
    pub messages: u64,
    /// Its consumers.
    pub consumers: u32,
    /// The node that leads its shard.
    pub leader: Option<u64>,
    /// Its shard is not [led](crate::ClusterStatus::is_led), although `leader` may still be set. An earlier build does
    /// not report it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub waits: bool,
    /// Its effective attributes and policies; `None` if it has neither.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub effective: Option<Box<Effective>>,
}
