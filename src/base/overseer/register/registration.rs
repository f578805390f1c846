//! The protocols' side of the register: guards that keep something listed until they are dropped.
//!
//! Their `report` methods take no lock, allocate nothing and read no clock.

use std::sync::{Arc, atomic::Ordering::Relaxed};

use super::{
    Register, lock,
    record::{AtomicOption, ChannelFigures, ChannelRecord, ConnectionRecord, ConsumerDetails, ConsumerRecord},
};

/// Keeps a connection listed.
#[derive(Debug)]
#[must_use]
pub struct ConnectionRegistration {
    pub(super) register: Arc<Register>,
    pub(super) record: Arc<ConnectionRecord>,
}

impl ConnectionRegistration {
    /// Stores the connection's totals of bytes, and whether an alarm holds back one of its publishes.
    #[inline]
    pub fn report(&self, received_bytes: u64, sent_bytes: u64, blocked: bool) {
        self.record.received_bytes.store(received_bytes, Relaxed);
        self.record.sent_bytes.store(sent_bytes, Relaxed);
        self.record.blocked.store(blocked, Relaxed);
    }

    /// Lists a channel. The registration of an earlier channel with this number must have been dropped.
    pub fn add_channel(&self, number: u16) -> ChannelRegistration {
        let record = Arc::new(ChannelRecord::new(number));
        lock(&self.record.channels).insert(number, record.clone());
        ChannelRegistration { connection: self.record.clone(), record }
    }

    /// Lists a consumer.
    pub fn add_consumer(&self, details: ConsumerDetails) -> ConsumerRegistration {
        let record = Arc::new(ConsumerRecord { details, offset: AtomicOption::default() });
        lock(&self.record.consumers).insert(record.key(), record.clone());
        ConsumerRegistration { connection: self.record.clone(), record }
    }
}

impl Drop for ConnectionRegistration {
    fn drop(&mut self) {
        self.register.remove(self.record.id);
    }
}

/// Keeps a channel listed.
#[derive(Debug)]
#[must_use]
pub struct ChannelRegistration {
    connection: Arc<ConnectionRecord>,
    record: Arc<ChannelRecord>,
}

impl ChannelRegistration {
    /// Stores the channel's figures.
    pub fn report(&self, figures: &ChannelFigures) {
        self.record.store(figures);
    }
}

impl Drop for ChannelRegistration {
    fn drop(&mut self) {
        lock(&self.connection.channels).remove(&self.record.number);
    }
}

/// Keeps a consumer listed.
#[derive(Debug)]
#[must_use]
pub struct ConsumerRegistration {
    connection: Arc<ConnectionRecord>,
    record: Arc<ConsumerRecord>,
}

impl ConsumerRegistration {
    /// Stores the offset that the reader of a log got last.
    #[inline]
    pub fn report(&self, offset: u64) {
        self.record.offset.store(Some(offset));
    }
}

impl Drop for ConsumerRegistration {
    fn drop(&mut self) {
        lock(&self.connection.consumers).remove(&self.record.key());
    }
}
