//! The client of a connection.

use std::{sync::Arc, time::Duration};

use ferrymq_core::Memory;
use tokio::sync::Semaphore;

/// Who is at the other end, and what was agreed upon.
#[derive(Debug, Clone)]
pub(crate) struct Peer {
    pub(crate) user: Arc<str>,
    pub(crate) virtual_host: String,
    pub(crate) frame_max: u32,
    pub(crate) channel_max: u16,
    /// None where the client wants none.
    pub(crate) heartbeat: Option<Duration>,
    /// The client understands `basic.cancel` from the broker.
    pub(crate) consumer_cancel_notify: bool,
    /// The client understands `connection.blocked`.
    pub(crate) blocked: bool,
    /// What there is for clients of its address.
    pub(crate) memory: Memory,
    /// And for their consumers.
    pub(crate) memory_of_consumers: Memory,
    /// And for their channels.
    pub(crate) memory_of_channels: Memory,
    /// And for what these have unsettled beside the budget.
    pub(crate) memory_of_deliveries: Memory,
    /// And for what waits in their requests, and behind these.
    pub(crate) memory_of_waiting: Memory,
    /// And for more of that, where they have something to settle.
    pub(crate) reserve_of_waiting: Memory,
    /// And for their uncommitted messages.
    pub(crate) memory_of_transactions: Memory,
    /// The bytes that this connection has for uncommitted messages where that is used up.
    pub(crate) reserve_of_transactions: Arc<Semaphore>,
}
