//! The client of a connection.

use std::{sync::Arc, time::Duration};

use ferrymq_core::Memory;
use ferrymq_overseer::ConnectionRegistration;
use tokio::sync::Semaphore;

use crate::counts::OpenConnection;

/// The client's identity and the negotiated parameters.
#[derive(Debug)]
pub(crate) struct Peer {
    pub(crate) user: Arc<str>,
    pub(crate) virtual_host: String,
    pub(crate) frame_max: u32,
    pub(crate) channel_max: u16,
    /// `None` if the client has disabled heartbeats.
    pub(crate) heartbeat: Option<Duration>,
    /// The client understands `basic.cancel` from the broker.
    pub(crate) consumer_cancel_notify: bool,
    /// The client understands `connection.blocked`.
    pub(crate) blocked: bool,
    /// The part of the main budget for the client's address.
    pub(crate) memory: Memory,
    /// The address's memory for consumers.
    pub(crate) memory_of_consumers: Memory,
    /// The address's memory for channels.
    pub(crate) memory_of_channels: Memory,
    /// The address's memory for unsettled deliveries, outside the main budget.
    pub(crate) memory_of_deliveries: Memory,
    /// The address's memory for pending requests and the frames queued behind them.
    pub(crate) memory_of_waiting: Memory,
    /// A reserve on top of `memory_of_waiting`, for connections with deliveries to settle.
    pub(crate) reserve_of_waiting: Memory,
    /// The address's memory for uncommitted messages.
    pub(crate) memory_of_transactions: Memory,
    /// This connection's own bytes for uncommitted messages, used when `memory_of_transactions` is exhausted.
    pub(crate) reserve_of_transactions: Arc<Semaphore>,
    /// Lists the connection while it is open.
    pub(crate) registration: ConnectionRegistration,
    /// Counts it while it is open.
    pub(crate) counted: OpenConnection,
}
