//! The settings of the AMQP front end.

use std::{sync::Arc, time::Duration};

use ferrymq_core::Memory;
use ferrymq_overseer::Register;

use crate::{Complaints, Counts, Pace};

/// [`Settings::frame_max`] of a broker.
pub(crate) const FRAME_MAX: u32 = 131_072;
/// [`Settings::max_message_bytes`] of a broker.
pub(crate) const MAX_MESSAGE_BYTES: u64 = 16 * 1024 * 1024;

/// The limits and names that apply to connections.
#[derive(Debug, Clone)]
pub struct Settings {
    /// The maximum frame size in bytes. A client may ask for less, but not below 4096.
    pub frame_max: u32,
    /// The highest number that a channel may have.
    pub channel_max: u16,
    /// The heartbeat interval. A client may ask for another interval, or for none.
    pub heartbeat: Duration,
    /// How long a client may take from its first byte to its opened virtual host.
    pub handshake_timeout: Duration,
    /// The maximum size of a message body, in bytes.
    pub max_message_bytes: u64,
    /// The broker's own version, for humans. Clients are also sent the RabbitMQ version that it emulates, and act on
    /// that one.
    pub version: String,
    /// The cluster that it belongs to.
    pub cluster_name: String,
    /// The main budget, for what clients have in flight. Each address has a part of it.
    pub memory: Memory,
    /// The pool for the fixed overhead and filters of consumers. Each address has a part of it. It is separate from the
    /// main budget, which clients wait on, because consumers stay for as long as their clients like.
    pub memory_of_consumers: Memory,
    /// The pool for channels beyond the first few per connection. It is separate from the consumers' pool, because
    /// opening a channel needs no permission.
    pub memory_of_channels: Memory,
    /// The pool for each channel's first thousand unsettled deliveries. It is separate from the main budget, so that
    /// consumers continue while that is exhausted.
    pub memory_of_deliveries: Memory,
    /// The pool for input buffers beyond a few KiB. Nobody waits on it: a connection that gets nothing reads less at a
    /// time, and its large frames use the main budget.
    pub memory_of_input: Memory,
    /// The pool for pending single-frame publishes and for frames queued behind pending requests, beyond a few KiB per
    /// connection. A connection that gets nothing pauses reading until its request is answered or memory is available.
    pub memory_of_waiting: Memory,
    /// A reserve for when `memory_of_waiting` is exhausted. It is only for connections with deliveries to settle on a
    /// channel without a pending request, because their acknowledgements may be what ends the wait.
    pub reserve_of_waiting: Memory,
    /// The pool for messages in open transactions. Each address has a part of it. Nobody waits on it: if a transaction
    /// gets no memory, its channel is closed.
    pub memory_of_transactions: Memory,
    /// Rate-limits changes of shared prefetches, over all connections.
    pub prefetch_pace: Pace,
    /// The counters that connections update.
    pub counts: Arc<Counts>,
    /// Lists the open connections, their channels and their consumers.
    pub register: Arc<Register>,
    /// Rate-limits the logging of failed handshakes, because anybody can cause any number of them.
    pub failed_handshakes: Arc<Complaints>,
    /// Rate-limits the logging of refused logins. Separate, so that a port scan does not hide password guessing.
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
            register: Arc::default(),
            failed_handshakes: Arc::default(),
            refused_logins: Arc::default(),
        }
    }
}
