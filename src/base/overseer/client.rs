//! Connections, channels and consumers.

use serde::{Deserialize, Serialize};

use crate::Table;

/// Identifies a connection.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Origin {
    /// Its name, unique in the cluster: `10.0.3.9:51234 -> 10.0.1.4:5672`.
    pub name: String,
    /// Its broker.
    pub node: String,
    /// Its virtual host.
    pub vhost: String,
    /// Its user.
    pub user: String,
    /// The client's address.
    pub peer_host: String,
    /// The client's port.
    pub peer_port: u16,
    /// The name that the client gave it.
    pub client_name: Option<String>,
}

/// A client's connection.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Connection {
    /// Who it is.
    pub origin: Origin,
    /// Its protocol, such as `AMQP 0-9-1`.
    pub protocol: String,
    /// The broker's address.
    pub host: String,
    /// The broker's port.
    pub port: u16,
    /// It is encrypted.
    pub tls: bool,
    /// When it was opened.
    pub connected_at: u64,
    /// What the client says about itself, cut short if that is large.
    pub client_properties: Table,
    /// Seconds between heartbeats; 0 for none.
    pub heartbeat: u16,
    /// The largest frame, in bytes.
    pub frame_max: u32,
    /// The highest channel number.
    pub channel_max: u16,
    /// Its open channels.
    pub channels: u32,
    /// It has published during an alarm, and waits.
    pub blocked: bool,
    /// Bytes from the client.
    pub received_bytes: u64,
    /// Bytes to the client.
    pub sent_bytes: u64,
}

/// A channel. Its name is that of its connection, followed by ` (number)`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Channel {
    /// Its connection.
    pub origin: Origin,
    /// Its number.
    pub number: u16,
    /// It uses publisher confirms.
    pub confirm: bool,
    /// It uses transactions.
    pub transactional: bool,
    /// The prefetch of its new consumers; 0 for no limit.
    pub prefetch: u16,
    /// Its consumers.
    pub consumers: u32,
    /// Its unsettled deliveries.
    pub unacknowledged: u64,
    /// About when the oldest of them was delivered.
    pub oldest_delivery_at: Option<u64>,
    /// Publishes that wait for their confirm.
    pub unconfirmed: u64,
    /// Messages that it has published.
    pub published: u64,
    /// Messages that it has received.
    pub delivered: u64,
}

/// A consumer of a queue, or a reader of a log.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Consumer {
    /// Its connection.
    pub origin: Origin,
    /// Its channel.
    pub channel: u16,
    /// Its name on that channel.
    pub tag: String,
    /// Its queue.
    pub queue: String,
    /// It acknowledges.
    pub ack_required: bool,
    /// It must be the only consumer.
    pub exclusive: bool,
    /// Its prefetch; 0 for no limit.
    pub prefetch: u16,
    /// Its arguments, cut short if they are large.
    pub arguments: Table,
    /// For the reader of a log, the offset that it got last.
    pub offset: Option<u64>,
    /// Its [`ConsumerId`](ferrymq_core::ConsumerId) on its broker.
    pub id: u64,
    /// It is not waiting behind a single active consumer.
    pub active: bool,
    /// Milliseconds for which it may leave a delivery unsettled.
    pub timeout: Option<u64>,
}

/// Selects connections, channels or consumers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClientFilter {
    /// Only those of this user.
    pub user: Option<String>,
    /// Only those of the connection with this name.
    pub connection: Option<String>,
    /// Only channels and consumers with this channel number.
    pub channel: Option<u16>,
    /// Only consumers of this queue.
    pub queue: Option<String>,
}

/// Counts of clients.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClientTotals {
    /// Connections.
    pub connections: u64,
    /// Channels.
    pub channels: u64,
    /// Consumers.
    pub consumers: u64,
}
