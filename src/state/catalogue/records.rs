//! The catalogue's stored records. Logs and snapshots encode them by position (postcard): fields are only ever added at
//! the end, with a new command or snapshot version.

use std::collections::{BTreeMap, BTreeSet};

use ferrymq_core::ExchangeKind;
use serde::{Deserialize, Serialize};

use crate::majority::is_majority;

/// A node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRecord {
    /// The ordinal of the node's pod.
    pub ordinal: u32,
    /// The id of its data directory.
    pub uuid: String,
    /// The node's zone.
    pub zone: Option<String>,
    /// The version that the node runs.
    pub version: String,
    /// The number of its last start: a higher one each time.
    pub run: u64,
    /// Another node has replaced it. It must be removed from every group, and then forgotten.
    pub replaced: bool,
}

impl NodeRecord {
    /// For tests: a node with `ordinal` and no zone, which has started once.
    pub fn at(ordinal: u32) -> Self {
        Self { ordinal, uuid: ordinal.to_string(), zone: None, version: String::new(), run: 1, replaced: false }
    }
}

/// A shard.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardRecord {
    /// The number of replicas that it was created with.
    pub mirrors: u8,
    /// The initial voters. Only they may bootstrap it, and only while `begun` is false.
    pub first_voters: BTreeSet<u64>,
    /// It has had a leader.
    pub begun: bool,
    /// The nodes that should hold its replicas.
    pub placed_on: BTreeSet<u64>,
    /// The preferred leader.
    pub preferred: u64,
}

impl ShardRecord {
    /// Whether `placed_on` is a majority of `mirrors`. After most nodes were lost, new nodes fill their places as they
    /// join; until then, nothing may be confirmed by fewer.
    pub fn has_places(&self) -> bool {
        is_majority(self.placed_on.len(), usize::from(self.mirrors))
    }
}

/// The session that owns an exclusive queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Owner {
    /// The node's number.
    pub node: u64,
    /// The number of the node's start.
    pub run: u64,
    /// The session's number in that run.
    pub session: u64,
}

/// A queue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueRecord {
    /// Its number.
    pub id: u64,
    /// The shard's number.
    pub shard: u32,
    /// It was declared as durable.
    pub durable: bool,
    /// It is deleted when its last consumer goes.
    pub auto_delete: bool,
    /// The owning session, if the queue is exclusive.
    pub exclusive: Option<Owner>,
}

/// An exchange.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExchangeRecord {
    /// How it routes.
    pub kind: ExchangeKind,
    /// It was declared as durable.
    pub durable: bool,
    /// It is deleted when the last binding from it goes.
    pub auto_delete: bool,
    /// Clients may not publish to it.
    pub internal: bool,
}

/// A binding, by names.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct BindingRecord {
    /// The exchange.
    pub exchange: String,
    /// The queue.
    pub queue: String,
    /// The routing key or pattern.
    pub key: String,
}

impl BindingRecord {
    /// Returns its approximate memory use on each node, excluding [that of its key](Self::bytes_of_key).
    pub fn own_bytes(&self) -> u64 {
        const EACH: usize = 512;
        (EACH + self.exchange.len() + self.queue.len() + self.key.len()) as u64
    }

    /// Returns the approximate memory that a key uses in an exchange, however many queues it binds. Each word of a
    /// pattern is a tree node.
    pub fn bytes_of_key(key: &str) -> u64 {
        const WORD: usize = 384;
        let words = if key.contains(['*', '#']) { key.split('.').count() } else { 0 };
        (2 * key.len() + words * WORD) as u64
    }
}

/// A user.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserRecord {
    /// An Argon2id hash in PHC form, with a prefix if it was imported from RabbitMQ; empty if nobody may log in.
    pub password_hash: String,
    /// It may log in only from the broker's own machine.
    pub loopback_only: bool,
}

impl UserRecord {
    /// Returns a stamp that distinguishes this record from all others, even with the same password: the start of its
    /// salt, which is random and reveals nothing about the password. See
    /// docs/decisions/0041-brokers-say-which-default-user-they-have.md.
    pub fn stamp(&self) -> String {
        const CHARACTERS: usize = 12;
        // A PHC string ends with `$salt$hash`.
        self.password_hash.rsplit('$').nth(1).unwrap_or_default().chars().take(CHARACTERS).collect()
    }
}

/// A topic, as it was declared last.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicRecord {
    /// The declaration.
    pub spec: TopicSpec,
}

/// A topic, as it is declared.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicSpec {
    /// The virtual host.
    pub virtual_host: String,
    /// Its name.
    pub name: String,
    /// The name of the resource that owns it.
    pub owner_name: String,
    /// The owner's UID; empty while the topic awaits its owner after a restore.
    pub owner_uid: String,
    /// It may take over an exchange or queues that exist.
    pub adopt: bool,
    /// How its exchange routes.
    pub kind: ExchangeKind,
    /// The number of replicas; `None` for the cluster's default.
    pub mirrors: Option<u8>,
    /// The bindings.
    pub bindings: Vec<TopicBindingSpec>,
    /// The queues.
    pub queues: Vec<TopicQueueSpec>,
}

/// A binding from another exchange to a topic's queues.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TopicBindingSpec {
    /// The other exchange.
    pub source: String,
    /// The routing key or pattern.
    pub key: String,
}

/// A queue of a topic.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TopicQueueSpec {
    /// Its name.
    pub name: String,
    /// The keys that bind it to the topic's exchange.
    pub keys: Vec<String>,
}

impl TopicSpec {
    /// Every binding that this topic wants.
    pub fn wanted_bindings(&self) -> BTreeSet<BindingRecord> {
        let mut wanted = BTreeSet::new();
        for queue in &self.queues {
            for key in &queue.keys {
                wanted.insert(BindingRecord {
                    exchange: self.name.clone(),
                    queue: queue.name.clone(),
                    key: key.clone(),
                });
            }
            for binding in &self.bindings {
                wanted.insert(BindingRecord {
                    exchange: binding.source.clone(),
                    queue: queue.name.clone(),
                    key: binding.key.clone(),
                });
            }
        }
        wanted
    }
}

/// The catalogue's stored records.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Records {
    /// Empty until the cluster is formed.
    pub cluster_id: String,
    /// The number of replicas for a queue that does not specify one.
    pub default_mirrors: u8,
    /// The last number that a node got.
    pub next_node: u64,
    /// The last number that a queue got.
    pub next_queue: u64,
    /// The last number that a shard got.
    pub next_shard: u32,
    /// The nodes.
    pub nodes: BTreeMap<u64, NodeRecord>,
    /// The shards, by number.
    pub shards: BTreeMap<u32, ShardRecord>,
    /// The virtual hosts, by name.
    pub virtual_hosts: BTreeMap<String, VirtualHostRecords>,
    /// The users, by name.
    pub users: BTreeMap<String, UserRecord>,
    /// By virtual host and name.
    pub topics: BTreeMap<(String, String), TopicRecord>,
}

/// The contents of one virtual host.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct VirtualHostRecords {
    /// The exchanges, by name.
    pub exchanges: BTreeMap<String, ExchangeRecord>,
    /// The queues.
    pub queues: BTreeMap<String, QueueRecord>,
    /// The bindings.
    pub bindings: BTreeSet<BindingRecord>,
}

impl VirtualHostRecords {
    /// All bindings to an exchange.
    pub fn bindings_to<'a>(&'a self, exchange: &'a str) -> impl Iterator<Item = &'a BindingRecord> {
        let first = BindingRecord { exchange: exchange.to_owned(), queue: String::new(), key: String::new() };
        self.bindings.range(first..).take_while(move |binding| binding.exchange == exchange)
    }

    /// The bindings of a queue to an exchange.
    pub fn bindings_between<'a>(
        &'a self,
        exchange: &'a str,
        queue: &'a str,
    ) -> impl Iterator<Item = &'a BindingRecord> {
        let first = BindingRecord { exchange: exchange.to_owned(), queue: queue.to_owned(), key: String::new() };
        self.bindings.range(first..).take_while(move |binding| binding.exchange == exchange && binding.queue == queue)
    }
}

impl TopicSpec {
    /// For tests: a topic of owner `o` in `/` that adopts existing objects, and sets neither bindings nor mirrors.
    pub fn of(name: &str, kind: ExchangeKind, queues: Vec<TopicQueueSpec>) -> Self {
        Self {
            virtual_host: "/".into(),
            name: name.into(),
            owner_name: "o".into(),
            owner_uid: "o".into(),
            adopt: true,
            kind,
            mirrors: None,
            bindings: Vec::new(),
            queues,
        }
    }
}
