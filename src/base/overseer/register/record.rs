//! What the register keeps of a connection, a channel and a consumer, and the rows that it makes of them.

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU16, AtomicU64, Ordering::Relaxed},
    },
};

use ferrymq_core::{ByteString, EventSender, QueueName};

use super::lock;
use crate::{Channel, ClientFilter, Connection, Consumer, Matcher, Origin, Scope, Table};

/// A table in its protocol's encoding. A decoded one takes dozens of times the memory, and few are ever looked at.
#[derive(Debug, Clone)]
pub struct EncodedTable {
    /// The encoding. The protocol limits its size.
    pub bytes: Box<[u8]>,
    /// Decodes it.
    pub decode: fn(&[u8]) -> Table,
}

impl EncodedTable {
    fn decoded(&self) -> Table {
        (self.decode)(&self.bytes)
    }
}

/// What does not change while a connection is open.
#[derive(Debug, Clone)]
pub struct ConnectionDetails {
    /// Its protocol, such as `AMQP 0-9-1`.
    pub protocol: &'static str,
    /// The client's address.
    pub peer: SocketAddr,
    /// The address at which the client reached the broker.
    pub local: SocketAddr,
    /// It is encrypted.
    pub tls: bool,
    /// Its virtual host.
    pub vhost: Box<str>,
    /// Its user.
    pub user: Arc<str>,
    /// The name that the client gave it.
    pub client_name: Option<Box<str>>,
    /// What the client says about itself.
    pub client_properties: EncodedTable,
    /// Seconds between heartbeats; 0 for none.
    pub heartbeat: u16,
    /// The largest frame, in bytes.
    pub frame_max: u32,
    /// The highest channel number.
    pub channel_max: u16,
}

/// What changes while a channel is open.
#[derive(Debug, Clone, Copy, Default)]
pub struct ChannelFigures {
    /// It uses publisher confirms.
    pub confirm: bool,
    /// It uses transactions.
    pub transactional: bool,
    /// The prefetch of its new consumers; 0 for no limit.
    pub prefetch: u16,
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

/// What does not change while a consumer exists.
#[derive(Debug, Clone)]
pub struct ConsumerDetails {
    /// Its [`ConsumerId`](ferrymq_core::ConsumerId).
    pub id: u64,
    /// Its channel.
    pub channel: u16,
    /// Its name on that channel.
    pub tag: ByteString,
    /// Its queue.
    pub queue: QueueName,
    /// It acknowledges.
    pub ack_required: bool,
    /// It must be the only consumer.
    pub exclusive: bool,
    /// Its prefetch; 0 for no limit.
    pub prefetch: u16,
    /// Its own consumer timeout in milliseconds, which replaces that of its queue.
    pub timeout: Option<u64>,
    /// Its arguments.
    pub arguments: EncodedTable,
}

#[derive(Debug)]
pub(super) struct ConnectionRecord {
    pub(super) id: u64,
    pub(super) name: Box<str>,
    details: ConnectionDetails,
    connected_at: u64,
    pub(super) events: EventSender,
    pub(super) blocked: AtomicBool,
    pub(super) received_bytes: AtomicU64,
    pub(super) sent_bytes: AtomicU64,
    pub(super) channels: Mutex<BTreeMap<u16, Arc<ChannelRecord>>>,
    /// The consumers by channel and ID.
    pub(super) consumers: Mutex<BTreeMap<(u16, u64), Arc<ConsumerRecord>>>,
}

impl ConnectionRecord {
    pub(super) fn new(id: u64, mut details: ConnectionDetails, events: EventSender) -> Self {
        // A dual-stack listener reports an IPv4 address as `::ffff:10.0.3.9`.
        for address in [&mut details.peer, &mut details.local] {
            address.set_ip(address.ip().to_canonical());
        }
        Self {
            id,
            name: format!("{} -> {}", details.peer, details.local).into(),
            details,
            connected_at: crate::now(),
            events,
            blocked: AtomicBool::default(),
            received_bytes: AtomicU64::default(),
            sent_bytes: AtomicU64::default(),
            channels: Mutex::default(),
            consumers: Mutex::default(),
        }
    }

    pub(super) fn passes(&self, hosts: &Scope, filter: &ClientFilter) -> bool {
        hosts.contains(&self.details.vhost)
            && filter.user.as_deref().is_none_or(|user| user == &*self.details.user)
            && filter.connection.as_deref().is_none_or(|name| name == &*self.name)
    }

    pub(super) fn matches(&self, matcher: &Matcher) -> bool {
        matcher.matches(&self.name)
            || matcher.matches(&self.details.user)
            || self.details.client_name.as_deref().is_some_and(|name| matcher.matches(name))
    }

    pub(super) fn select_channels(&self, filter: &ClientFilter) -> Vec<Arc<ChannelRecord>> {
        let passes = |channel: &ChannelRecord| filter.channel.is_none_or(|number| number == channel.number);
        lock(&self.channels).values().filter(|channel| passes(channel)).cloned().collect()
    }

    pub(super) fn select_consumers(&self, filter: &ClientFilter) -> Vec<Arc<ConsumerRecord>> {
        let passes = |consumer: &ConsumerDetails| {
            filter.channel.is_none_or(|number| number == consumer.channel)
                && filter.queue.as_deref().is_none_or(|queue| queue == consumer.queue.as_str())
        };
        lock(&self.consumers).values().filter(|consumer| passes(&consumer.details)).cloned().collect()
    }

    fn origin(&self) -> Origin {
        Origin {
            name: self.name.to_string(),
            node: String::new(),
            vhost: self.details.vhost.to_string(),
            user: self.details.user.to_string(),
            peer_host: self.details.peer.ip().to_string(),
            peer_port: self.details.peer.port(),
            client_name: self.details.client_name.as_deref().map(str::to_owned),
        }
    }

    pub(super) fn row(&self) -> Connection {
        let details = &self.details;
        let channels = lock(&self.channels).len();
        Connection {
            origin: self.origin(),
            protocol: details.protocol.to_owned(),
            host: details.local.ip().to_string(),
            port: details.local.port(),
            tls: details.tls,
            connected_at: self.connected_at,
            client_properties: details.client_properties.decoded(),
            heartbeat: details.heartbeat,
            frame_max: details.frame_max,
            channel_max: details.channel_max,
            channels: u32::try_from(channels).unwrap_or(u32::MAX),
            blocked: self.blocked.load(Relaxed),
            received_bytes: self.received_bytes.load(Relaxed),
            sent_bytes: self.sent_bytes.load(Relaxed),
        }
    }
}

/// A number that may be absent. It is stored as its successor, so that 0 stands for `None`.
#[derive(Debug, Default)]
pub(super) struct AtomicOption(AtomicU64);

impl AtomicOption {
    #[inline]
    pub(super) fn store(&self, value: Option<u64>) {
        self.0.store(value.map_or(0, |value| value.saturating_add(1)), Relaxed);
    }

    fn load(&self) -> Option<u64> {
        self.0.load(Relaxed).checked_sub(1)
    }
}

#[derive(Debug, Default)]
pub(super) struct ChannelRecord {
    pub(super) number: u16,
    confirm: AtomicBool,
    transactional: AtomicBool,
    prefetch: AtomicU16,
    unacknowledged: AtomicU64,
    oldest_delivery_at: AtomicOption,
    unconfirmed: AtomicU64,
    published: AtomicU64,
    delivered: AtomicU64,
}

impl ChannelRecord {
    pub(super) fn new(number: u16) -> Self {
        Self { number, ..Self::default() }
    }

    pub(super) fn store(&self, figures: &ChannelFigures) {
        self.confirm.store(figures.confirm, Relaxed);
        self.transactional.store(figures.transactional, Relaxed);
        self.prefetch.store(figures.prefetch, Relaxed);
        self.unacknowledged.store(figures.unacknowledged, Relaxed);
        self.oldest_delivery_at.store(figures.oldest_delivery_at);
        self.unconfirmed.store(figures.unconfirmed, Relaxed);
        self.published.store(figures.published, Relaxed);
        self.delivered.store(figures.delivered, Relaxed);
    }

    pub(super) fn row(&self, connection: &ConnectionRecord) -> Channel {
        let consumers = lock(&connection.consumers).range((self.number, 0)..=(self.number, u64::MAX)).count();
        Channel {
            origin: connection.origin(),
            number: self.number,
            confirm: self.confirm.load(Relaxed),
            transactional: self.transactional.load(Relaxed),
            prefetch: self.prefetch.load(Relaxed),
            consumers: u32::try_from(consumers).unwrap_or(u32::MAX),
            unacknowledged: self.unacknowledged.load(Relaxed),
            oldest_delivery_at: self.oldest_delivery_at.load(),
            unconfirmed: self.unconfirmed.load(Relaxed),
            published: self.published.load(Relaxed),
            delivered: self.delivered.load(Relaxed),
        }
    }
}

#[derive(Debug)]
pub(super) struct ConsumerRecord {
    pub(super) details: ConsumerDetails,
    pub(super) offset: AtomicOption,
}

impl ConsumerRecord {
    pub(super) fn key(&self) -> (u16, u64) {
        (self.details.channel, self.details.id)
    }

    pub(super) fn row(&self, connection: &ConnectionRecord) -> Consumer {
        let details = &self.details;
        Consumer {
            origin: connection.origin(),
            channel: details.channel,
            tag: details.tag.to_string(),
            queue: details.queue.as_str().to_owned(),
            ack_required: details.ack_required,
            exclusive: details.exclusive,
            prefetch: details.prefetch,
            arguments: details.arguments.decoded(),
            offset: self.offset.load(),
            id: details.id,
            active: true,
            timeout: details.timeout,
        }
    }
}
