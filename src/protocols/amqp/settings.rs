//! What an operator may set of this protocol.

use std::{sync::Arc, time::Duration};

use ferrymq_core::Memory;

use crate::{Complaints, Counts, Pace};

/// [`Settings::frame_max`] of a broker.
pub(crate) const FRAME_MAX: u32 = 131_072;
/// [`Settings::max_message_bytes`] of a broker.
pub(crate) const MAX_MESSAGE_BYTES: u64 = 16 * 1024 * 1024;

/// Limits and names that a connection is served by.
#[derive(Debug, Clone)]
pub struct Settings {
    /// Bytes that a frame may have; a client may ask for less, not below 4096.
    pub frame_max: u32,
    /// The highest number that a channel may have.
    pub channel_max: u16,
    /// How often each side says that it is there; a client may ask for another interval, or for none.
    pub heartbeat: Duration,
    /// How long a client may take from its first byte to its opened virtual host.
    pub handshake_timeout: Duration,
    /// Bytes that the body of a message may have.
    pub max_message_bytes: u64,
    /// The version of the broker that runs, for people to read. Clients are told the level of RabbitMQ that it behaves like
    /// besides, and go by that.
    pub version: String,
    /// The cluster that it belongs to.
    pub cluster_name: String,
    /// What clients have under way; each address has a part of it.
    pub memory: Memory,
    /// What consumers take by being there, with their filters; each address has a part of it. Apart from what is under way,
    /// which is waited for: consumers stay for as long as their clients like.
    pub memory_of_consumers: Memory,
    /// The same for channels, beyond a few a connection. Apart from that of consumers: it takes no permission to open one.
    pub memory_of_channels: Memory,
    /// The same for the first thousand deliveries that a channel has unsettled. Apart from what is under way: consumers go on
    /// while that is short.
    pub memory_of_deliveries: Memory,
    /// The same for what is read of a connection at a time, beyond a few KiB. Never waited for: who gets none reads less at a
    /// time, and a large frame is among what is under way then.
    pub memory_of_input: Memory,
    /// The same for messages in one frame that wait to be published, and for what came behind requests that wait, beyond a few
    /// KiB a connection. Who gets none is not read from until its request is answered, or there is some.
    pub memory_of_waiting: Memory,
    /// More of that where it is used up, only for connections with deliveries to settle on a channel where no request waits:
    /// their acknowledgements may be what ends the wait.
    pub reserve_of_waiting: Memory,
    /// What messages take until their transactions end; each address has a part of it. Nobody waits for it: the channel of a
    /// transaction that gets none is closed.
    pub memory_of_transactions: Memory,
    /// Of the changes of shared prefetches, over all connections.
    pub prefetch_pace: Pace,
    /// Where its connections are counted.
    pub counts: Arc<Counts>,
    /// What was logged lately of connections that ended before they were open: anybody can make those, without end.
    pub failed_handshakes: Arc<Complaints>,
    /// The same for logins that were refused. Apart, so that a scan of ports does not hide who guesses passwords.
    pub refused_logins: Arc<Complaints>,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            frame_max: FRAME_MAX,
            channel_max: 2047,
            heartbeat: Duration::from_secs(60),
            handshake_timeout: Duration::from_secs(10),
            max_message_bytes: MAX_MESSAGE_BYTES,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            cluster_name: "ferrymq".to_owned(),
            memory: Memory::default(),
            memory_of_consumers: Memory::default(),
            memory_of_channels: Memory::default(),
            memory_of_deliveries: Memory::default(),
            memory_of_input: Memory::default(),
            memory_of_waiting: Memory::default(),
            reserve_of_waiting: Memory::default(),
            memory_of_transactions: Memory::default(),
            prefetch_pace: Pace::default(),
            counts: Arc::default(),
            failed_handshakes: Arc::default(),
            refused_logins: Arc::default(),
        }
    }
}
