//! Publishes and settlements that take effect together or not at all.

use crate::{DeliveryId, Message, Settlement};

/// What a client did since its last commit or rollback. The front end keeps it until then.
#[derive(Debug, Clone, Default)]
pub struct Transaction {
    /// Messages in their order, each with the partition that it names.
    pub publishes: Vec<(Message, Option<u32>)>,
    /// Settlements in their order.
    pub settlements: Vec<(DeliveryId, Settlement)>,
}

/// A transaction has taken effect in all of its queues.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Committed {
    /// The positions of the publishes that went to no queue, ascending.
    pub unroutable: Vec<usize>,
}
