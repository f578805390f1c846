//! Queues and their figures.

use serde::{Deserialize, Serialize};

use crate::{QueueDefinition, Table};

/// A queue's type, as RabbitMQ names it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum QueueKind {
    /// A classic queue.
    #[default]
    Classic,
    /// A quorum queue.
    Quorum,
    /// A log: a stream, or a partition of a topic.
    Stream,
}

/// A queue.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Queue {
    /// Its declaration.
    pub definition: QueueDefinition,
    /// Its type.
    pub kind: QueueKind,
    /// It belongs to one connection.
    pub exclusive: bool,
    /// The resource that declares it, such as `Topic shop/orders`.
    pub owner: Option<String>,
    /// The policy that applies to it.
    pub policy: Option<String>,
    /// The operator policy that applies to it.
    pub operator_policy: Option<String>,
    /// The keys of both policies, merged.
    pub policy_definition: Table,
    /// The rules in force, whatever sets them, as policy keys such as `dead-letter-exchange`.
    pub effective: Table,
    /// Its shard.
    pub shard: u32,
    /// The broker that leads its shard with a quorum.
    pub leader: Option<String>,
    /// The brokers that hold its replicas.
    pub members: Vec<String>,
    /// Those of them that are reachable.
    pub online: Vec<String>,
    /// Its messages. Without a leader, any replica that answers counts them.
    pub messages: Option<u64>,
    /// What only its leader knows.
    pub figures: Option<QueueFigures>,
}

/// A queue, as its leader sees it.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct QueueFigures {
    /// Messages that are ready for delivery.
    pub ready: u64,
    /// Messages that are delivered and not settled.
    pub unacknowledged: u64,
    /// The bytes of all its messages.
    pub bytes: u64,
    /// Its consumers, on all brokers. Readers of a log are not counted.
    pub consumers: u32,
    /// Those of them that hold all that their prefetch allows.
    pub consumers_full: u32,
    /// Those of the others that have no credit, because their client does not read.
    pub consumers_not_reading: u32,
    /// Its counters. All but `published` restart with a new leader.
    pub traffic: Traffic,
    /// The number of its oldest message; in a log, its offset.
    pub first: u64,
    /// The number of its newest message; in a log, its offset.
    pub last: u64,
    /// When its oldest message was stored.
    pub oldest_at: Option<u64>,
    /// Since when this leader has seen messages and no consumer.
    pub unconsumed_since: Option<u64>,
    /// Since when this leader has seen messages, all consumers without room, and no settlement.
    pub stuck_since: Option<u64>,
    /// Its recent history, oldest first. Lists leave it empty.
    pub samples: Vec<Sample>,
}

/// A count and its rate.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Counter {
    /// The count.
    pub total: u64,
    /// Its increase a second, over the last five seconds.
    pub rate: f64,
}

/// The messages that pass through a queue or a broker.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Traffic {
    /// Messages that came in.
    pub published: Counter,
    /// Deliveries and gets.
    pub delivered: Counter,
    /// Those of them that were delivered before.
    pub redelivered: Counter,
    /// Deliveries that were settled for good.
    pub acknowledged: Counter,
}

/// The figures of one moment.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Sample {
    /// The moment, a multiple of five seconds.
    pub time: u64,
    /// Messages that were ready.
    pub ready: u64,
    /// Messages that were unsettled.
    pub unacknowledged: u64,
    /// The counters.
    pub traffic: Traffic,
}

/// What a list of queues is sorted by, ascending. Equal ones keep a stable order.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum QueueOrder {
    /// Virtual host and name.
    #[default]
    Name,
    /// All messages.
    Messages,
    /// Ready messages.
    Ready,
    /// Unsettled messages.
    Unacknowledged,
    /// The bytes of messages.
    Bytes,
    /// Consumers.
    Consumers,
    /// Messages a second that come in.
    PublishRate,
    /// Deliveries a second.
    DeliverRate,
    /// Acknowledgements a second.
    AcknowledgeRate,
    /// The messages of a queue that is unconsumed or stuck. Any other queue, and a log, counts as 0.
    Unattended,
}
