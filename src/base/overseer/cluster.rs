//! Brokers and their figures.

use serde::{Deserialize, Serialize};

use crate::{ClientTotals, Sample, Traffic};

/// A cluster, as one broker sees it.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Cluster {
    /// Its id.
    pub id: String,
    /// The broker that answers.
    pub node: String,
    /// Its feature level.
    pub level: u32,
    /// Its brokers, by ordinal.
    pub nodes: Vec<Node>,
    /// Its shards; number 0 is the catalogue.
    pub shards: Vec<Shard>,
    /// Why publishers wait, if they do.
    pub publishers_blocked: Option<String>,
}

/// A broker.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Node {
    /// Its name, such as `orders-1`.
    pub name: String,
    /// Its zone.
    pub zone: Option<String>,
    /// The version that it runs, or ran last.
    pub version: String,
    /// Its replicas are being moved away.
    pub draining: bool,
    /// Why stopping it now would do harm, as a sentence.
    pub may_not_stop: Option<String>,
    /// `None` if it did not answer within two seconds.
    pub figures: Option<NodeFigures>,
}

/// What a broker reports about itself.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeFigures {
    /// It serves clients.
    pub serves: bool,
    /// Milliseconds since it started.
    pub uptime: u64,
    /// The id of its process.
    pub process_id: u32,
    /// The cores that it may use.
    pub processors: u32,
    /// The most files that it may open.
    pub descriptor_limit: Option<u64>,
    /// The bytes of memory that it uses.
    pub memory_used: u64,
    /// The bytes beyond which publishers wait.
    pub memory_limit: u64,
    /// It is beyond them.
    pub memory_alarm: bool,
    /// The free bytes of its volume.
    pub disk_free: Option<u64>,
    /// The size of its volume in bytes.
    pub disk_capacity: Option<u64>,
    /// The free bytes below which publishers wait.
    pub disk_free_limit: u64,
    /// It is below them.
    pub disk_alarm: bool,
    /// Its connections, channels and consumers.
    pub clients: ClientTotals,
    /// Logins that it accepted.
    pub logins: u64,
    /// Logins that it refused.
    pub logins_refused: u64,
    /// Its listeners.
    pub listeners: Vec<Listener>,
}

/// A port for clients.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Listener {
    /// RabbitMQ's name for its protocol: `amqp`, `amqp/ssl`, `http`, `https` or `http/prometheus`.
    pub protocol: String,
    /// The address that it is bound to.
    pub ip_address: String,
    /// Its port.
    pub port: u16,
    /// When its certificate expires.
    pub certificate_expires_at: Option<u64>,
}

/// A Raft group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Shard {
    /// Its number.
    pub number: u32,
    /// The broker that leads it with a quorum.
    pub leader: Option<String>,
    /// The brokers that hold its replicas.
    pub members: Vec<String>,
    /// Those of them that are in sync.
    pub in_sync: Vec<String>,
}

/// The sums over some virtual hosts.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ObjectTotals {
    /// Queues and logs.
    pub queues: u64,
    /// Exchanges, with the default exchange of each virtual host.
    pub exchanges: u64,
    /// The clients of the brokers that answered.
    pub clients: ClientTotals,
    /// Ready messages, without those of logs. `None` while a shard has no leader.
    pub ready: Option<u64>,
    /// Unsettled messages. `None` while a shard has no leader.
    pub unacknowledged: Option<u64>,
    /// The traffic that the brokers that answered have counted.
    pub traffic: Traffic,
    /// The last ten minutes, oldest first. Empty unless the sums are of all virtual hosts.
    pub samples: Vec<Sample>,
}
