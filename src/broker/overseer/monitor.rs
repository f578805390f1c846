//! The figures of a cluster. There is no statistics database: leaders measure their queues, each broker knows its own
//! clients, and the broker that is asked merges what the others report.
//!
//! | file | what is in it |
//! |---|---|
//! | `monitor/wire.rs` | the requests between brokers, and the one place that answers them |
//! | `monitor/brokers.rs` | names the brokers, and asks them |
//! | `monitor/cluster.rs` | brokers and shards |
//! | `monitor/totals.rs` | sums over virtual hosts |
//! | `monitor/selection.rs` | picks the queues of a page, by name or by a figure |
//! | `monitor/queues.rs` | completes those rows with their figures |
//! | `monitor/clients.rs`, `monitor/audit.rs` | merge the brokers' lists of clients, and of audit events |
//! | `monitor/shards.rs` | reads the replicas on this broker |
//! | `monitor/sampler.rs`, `monitor/history.rs` | the sample every five seconds, and the last ten minutes |
//! | `monitor/unconsumed.rs` | tells abandoned queues from dead-letter queues |
//! | `monitor/cache.rs`, `monitor/time_slice.rs` | bound the cost of walks over all queues |

mod audit;
mod brokers;
mod cache;
mod clients;
mod cluster;
mod history;
mod queues;
mod sampler;
mod selection;
mod shards;
pub(super) mod time_slice;
mod totals;
mod unconsumed;
mod wire;

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use ferrymq_catalogue::Catalogue;
use ferrymq_overseer::{
    Answer, AuditEvent, AuditTrail, Channel, ClientFilter, Cluster, Connection, Consumer, Error, Listing, Monitor,
    ObjectTotals, Query, Queue, QueueOrder, Result, Scope,
};
use tokio::{
    sync::Semaphore,
    time::{Instant, timeout},
};

pub use self::sampler::Attention;
pub(crate) use self::wire::answer_peer;
use self::{brokers::Brokers, cache::Cache, history::History, selection::Column, totals::HostSums};
use super::OverseerSettings;
use crate::node::Parts;

/// How long a read waits for the catalogue's latest changes, before it uses this broker's copy as it is.
const CATCH_UP_WITHIN: Duration = Duration::from_secs(1);

/// What a node keeps for the monitor. The node owns it, so it has no reference to the node.
pub(crate) struct MonitorState {
    pub(crate) settings: OverseerSettings,
    pub(super) audit: Arc<AuditTrail>,
    started: Instant,
    history: Mutex<History>,
    columns: Cache<QueueOrder, Column>,
    sums: Cache<(), HostSums>,
    /// Lets one thread at a time ask the operating system, so that a disk that hangs does not take them all.
    probe: Arc<Semaphore>,
}

impl MonitorState {
    /// Creates the state, and starts the sampler.
    pub(super) fn start(parts: &Arc<Parts>, settings: OverseerSettings) -> Arc<Self> {
        let state = Arc::new(Self {
            settings,
            audit: Arc::default(),
            started: Instant::now(),
            history: Mutex::default(),
            columns: Cache::new(),
            sums: Cache::new(),
            probe: Arc::new(Semaphore::new(1)),
        });
        parts.local.spawn(sampler::run(Arc::downgrade(parts), state.clone()));
        state
    }

    pub(super) fn attention(&self) -> Attention {
        self.history().attention
    }

    fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Implements [`Monitor`].
pub(super) struct MonitorPort {
    parts: Arc<Parts>,
    state: Arc<MonitorState>,
}

impl MonitorPort {
    pub(super) fn new(parts: Arc<Parts>, state: Arc<MonitorState>) -> Self {
        Self { parts, state }
    }

    fn brokers(&self) -> Result<Brokers<'_>> {
        Brokers::new(&self.parts, &self.state)
    }

    /// Returns whether this broker knows every confirmed change of the catalogue.
    async fn catch_up(&self) -> bool {
        let caught_up = Box::pin(self.parts.catalogue.catch_up_unless_cut_off());
        matches!(timeout(CATCH_UP_WITHIN, caught_up).await, Ok(Ok(())))
    }

    /// Lists queues without their figures.
    async fn select(&self, query: &Query, order: QueueOrder) -> Result<(Brokers<'_>, Listing<queues::Row>)> {
        // The first page has caught up for those that follow it.
        if query.after.is_none() {
            self.catch_up().await;
        }
        let brokers = self.brokers()?;
        let selected = selection::select(&brokers, query, order).await?;
        let rows = queues::describe_all(&brokers, &selected.rows).await?;
        Ok((brokers, map_rows(selected, |_| rows)))
    }
}

impl Monitor for MonitorPort {
    fn cluster(&self) -> Answer<'_, Cluster> {
        Box::pin(async move { cluster::view(&self.brokers()?).await })
    }

    fn totals<'a>(&'a self, hosts: &'a Scope) -> Answer<'a, ObjectTotals> {
        Box::pin(async move {
            self.catch_up().await;
            totals::gather(&self.brokers()?, hosts).await
        })
    }

    fn queues<'a>(&'a self, query: &'a Query, order: QueueOrder) -> Answer<'a, Listing<Queue>> {
        Box::pin(async move {
            let (brokers, mut listing) = self.select(query, order).await?;
            queues::measure(&brokers, &mut listing.rows, false).await;
            Ok(map_rows(listing, queues::without_ids))
        })
    }

    fn declared_queues<'a>(&'a self, query: &'a Query) -> Answer<'a, Listing<Queue>> {
        Box::pin(async move { Ok(map_rows(self.select(query, QueueOrder::Name).await?.1, queues::without_ids)) })
    }

    fn named_queues<'a>(&'a self, vhost: &'a str, names: &'a [String]) -> Answer<'a, Vec<Queue>> {
        Box::pin(async move {
            self.catch_up().await;
            queues::named(&self.brokers()?, vhost, names, false).await
        })
    }

    fn queue<'a>(&'a self, vhost: &'a str, name: &'a str) -> Answer<'a, Queue> {
        Box::pin(async move {
            let is_current = self.catch_up().await;
            match queues::named(&self.brokers()?, vhost, &[name.to_owned()], true).await?.pop() {
                Some(queue) => Ok(queue),
                None if is_current => Err(Error::NotFound(format!("no queue '{name}' in vhost '{vhost}'"))),
                // Tools conclude from "not found" that the queue was deleted.
                None => Err(Error::Unavailable(format!(
                    "this broker knows no queue '{name}' in vhost '{vhost}', but it reaches no quorum; ask another broker"
                ))),
            }
        })
    }

    fn connections<'a>(&'a self, query: &'a Query, filter: &'a ClientFilter) -> Answer<'a, Listing<Connection>> {
        Box::pin(async move { clients::connections(&self.brokers()?, query, filter).await })
    }

    fn channels<'a>(&'a self, query: &'a Query, filter: &'a ClientFilter) -> Answer<'a, Listing<Channel>> {
        Box::pin(async move { clients::channels(&self.brokers()?, query, filter).await })
    }

    fn consumers<'a>(&'a self, query: &'a Query, filter: &'a ClientFilter) -> Answer<'a, Listing<Consumer>> {
        Box::pin(async move { clients::consumers(&self.brokers()?, query, filter).await })
    }

    fn close<'a>(&'a self, filter: &'a ClientFilter, reason: &'a str) -> Answer<'a, u64> {
        Box::pin(async move { clients::close(&self.brokers()?, filter, reason).await })
    }

    fn audit<'a>(&'a self, query: &'a Query) -> Answer<'a, Listing<AuditEvent>> {
        Box::pin(async move { audit::list(&self.brokers()?, query).await })
    }
}

fn map_rows<T, U>(listing: Listing<T>, map: impl FnOnce(Vec<T>) -> Vec<U>) -> Listing<U> {
    let Listing { rows, total, matching, next, silent } = listing;
    Listing { rows: map(rows), total, matching, next, silent }
}

/// Splits a cursor, which is a number, a colon and any text.
fn split_cursor(cursor: &str) -> Result<(u64, &str)> {
    cursor.split_once(':').and_then(|(number, rest)| Some((number.parse().ok()?, rest))).ok_or_else(foreign_cursor)
}

/// Parses a cursor of two numbers.
fn numeric_cursor(cursor: &str) -> Result<(u64, u64)> {
    let (first, second) = split_cursor(cursor)?;
    Ok((first, second.parse().map_err(|_| foreign_cursor())?))
}

fn foreign_cursor() -> Error {
    Error::Invalid("the cursor is not from this list; begin at the first page".to_owned())
}

/// Returns how long the result of a walk over all queues is used again. A small cluster always shows fresh figures.
fn cache_lifetime(parts: &Parts) -> Duration {
    const MANY_QUEUES: usize = 2000;
    let count = |it: &Catalogue| it.records.virtual_hosts.values().map(|host| host.queues.len()).sum::<usize>();
    let has_many = parts.catalogue.read(count).is_ok_and(|queues| queues >= MANY_QUEUES);
    if has_many { Duration::from_secs(2) } else { Duration::ZERO }
}
