//! The connections of one broker. Protocols fill the register, and the broker answers from it.
//!
//! A listing never waits for a connection's task, so it also shows clients that are stuck. A task takes a lock only
//! when something opens or closes, and stores its counters in atomics that nobody else writes.
//!
//! | file | what is in it |
//! |---|---|
//! | `register/record.rs` | what is kept of a connection, a channel and a consumer, and their rows |
//! | `register/registration.rs` | the protocols' side: guards that keep something listed until they are dropped |
//! | `register/pager.rs` | picks the rows of one page |

mod pager;
mod record;
mod registration;
#[cfg(test)]
mod tests;

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
};

use ferrymq_core::{Event, EventSender};
use pager::Pager;
use record::ConnectionRecord;
pub use record::{ChannelFigures, ConnectionDetails, ConsumerDetails, EncodedTable};
pub use registration::{ChannelRegistration, ConnectionRegistration, ConsumerRegistration};

use crate::{Channel, ClientFilter, ClientTotals, Connection, Consumer, Listing, Query, Result, Scope};

/// The number of connections that are visited under the lock at a time. Logins wait for that lock.
const BATCH: usize = 512;
/// The longest reason for a close, in characters. Each closed connection gets a copy.
const MAX_REASON: usize = 255;

/// The connections of one broker, oldest first.
#[derive(Debug, Default)]
pub struct Register {
    connections: Mutex<BTreeMap<u64, Arc<ConnectionRecord>>>,
    next_id: AtomicU64,
}

impl Register {
    /// Lists a connection until the result is dropped. To close it, [`Event::Closing`] is sent to `events`.
    pub fn add(self: &Arc<Self>, details: ConnectionDetails, events: EventSender) -> ConnectionRegistration {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let record = Arc::new(ConnectionRecord::new(id, details, events));
        lock(&self.connections).insert(id, record.clone());
        ConnectionRegistration { register: self.clone(), record }
    }

    /// Counts the clients of some virtual hosts.
    pub fn totals(&self, hosts: &Scope) -> ClientTotals {
        let mut totals = ClientTotals::default();
        for connection in self.select(hosts, &ClientFilter::default()) {
            totals.connections += 1;
            totals.channels += lock(&connection.channels).len() as u64;
            totals.consumers += lock(&connection.consumers).len() as u64;
        }
        totals
    }

    /// Lists connections. `Origin::node` is left empty. With a limit of 0, it only counts.
    ///
    /// # Errors
    ///
    /// The name filter or the cursor is malformed.
    pub async fn connections(&self, query: &Query, filter: &ClientFilter) -> Result<Listing<Connection>> {
        let (matcher, mut pager, mut rows) = (query.matcher()?, Pager::new(query)?, Vec::new());
        for connection in ordered(self.select(&query.hosts, filter), query) {
            if pager.takes([connection.id, 0, 0], connection.matches(&matcher)) {
                rows.push(connection.row());
            }
            pager.cooperate().await;
        }
        Ok(pager.finish(rows))
    }

    /// Lists channels. The name filter matches a channel's name or its connection.
    ///
    /// # Errors
    ///
    /// The name filter or the cursor is malformed.
    pub async fn channels(&self, query: &Query, filter: &ClientFilter) -> Result<Listing<Channel>> {
        let (matcher, mut pager, mut rows) = (query.matcher()?, Pager::new(query)?, Vec::new());
        for connection in ordered(self.select(&query.hosts, filter), query) {
            let all_match = connection.matches(&matcher);
            for channel in ordered(connection.select_channels(filter), query) {
                let matches = all_match || matcher.matches(&format!("{} ({})", connection.name, channel.number));
                if pager.takes([connection.id, channel.number.into(), 0], matches) {
                    rows.push(channel.row(&connection));
                }
                pager.cooperate().await;
            }
            pager.cooperate().await;
        }
        Ok(pager.finish(rows))
    }

    /// Lists consumers. The name filter matches a consumer's tag, its queue or its connection. `active` is left to the
    /// broker, and so is `timeout` unless the consumer has its own.
    ///
    /// # Errors
    ///
    /// The name filter or the cursor is malformed.
    pub async fn consumers(&self, query: &Query, filter: &ClientFilter) -> Result<Listing<Consumer>> {
        let (matcher, mut pager, mut rows) = (query.matcher()?, Pager::new(query)?, Vec::new());
        for connection in ordered(self.select(&query.hosts, filter), query) {
            let all_match = connection.matches(&matcher);
            for consumer in ordered(connection.select_consumers(filter), query) {
                let ConsumerDetails { id, channel, tag, queue, .. } = &consumer.details;
                let matches = all_match || matcher.matches(tag) || matcher.matches(queue.as_str());
                if pager.takes([connection.id, (*channel).into(), *id], matches) {
                    rows.push(consumer.row(&connection));
                }
                pager.cooperate().await;
            }
            pager.cooperate().await;
        }
        Ok(pager.finish(rows))
    }

    /// Closes connections, and returns their number. They are no longer listed when it returns.
    pub fn close(&self, filter: &ClientFilter, reason: &str) -> u64 {
        // The reason is logged, and must not forge a line there.
        let reason: String = reason.chars().take(MAX_REASON).map(|c| if c.is_control() { ' ' } else { c }).collect();
        let mut closed = 0;
        for connection in self.select(&Scope::All, filter) {
            if self.remove(connection.id) {
                // This fails only if the connection is ending anyway.
                let _ = connection.events.send(Event::Closing(reason.clone()));
                closed += 1;
            }
        }
        closed
    }

    /// Returns whether the connection was still listed.
    fn remove(&self, id: u64) -> bool {
        lock(&self.connections).remove(&id).is_some()
    }

    /// Returns the connections that pass the filters, oldest first.
    fn select(&self, hosts: &Scope, filter: &ClientFilter) -> Vec<Arc<ConnectionRecord>> {
        let (mut selected, mut from) = (Vec::new(), 0);
        let end = self.next_id.load(Ordering::Relaxed);
        loop {
            let batch: Vec<_> =
                lock(&self.connections).range(from..end).take(BATCH).map(|(_, record)| record.clone()).collect();
            let Some(last) = batch.last() else { return selected };
            from = last.id + 1;
            selected.extend(batch.into_iter().filter(|connection| connection.passes(hosts, filter)));
        }
    }
}

fn ordered<T>(mut records: Vec<T>, query: &Query) -> Vec<T> {
    if query.reverse {
        records.reverse();
    }
    records
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
