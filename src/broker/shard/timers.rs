//! Timers that make a leader check an idle queue again, and the task that fires them.

use std::{
    collections::{BTreeMap, BTreeSet},
    future::pending,
    sync::Weak,
    time::Duration,
};

use ferrymq_queue::QueueId;
use tokio::{
    sync::watch,
    time::{Instant, sleep_until},
};

use super::Replicas;

/// No timer runs for longer: the time of day may be corrected meanwhile.
const LONGEST: Duration = Duration::from_secs(60);
/// How often a shard with timers checks whether clients can connect: an outage may end just before a queue would expire.
const OUTAGE_CHECK: Duration = Duration::from_secs(1);

/// At most one timer for each queue.
#[derive(Default)]
pub(super) struct Timers {
    by_queue: BTreeMap<QueueId, Instant>,
    by_time: BTreeSet<(Instant, QueueId)>,
    /// Changes when the first timer becomes an earlier one, and closes when the leadership ends.
    pub(super) earlier: watch::Sender<()>,
}

impl Timers {
    /// Schedules a check of `queue` after at most `within`. An earlier timer stays, so that a busy queue does not move
    /// it with each message.
    pub(super) fn set(&mut self, queue: QueueId, within: Duration) {
        let at = Instant::now() + within.min(LONGEST);
        if self.by_queue.get(&queue).is_some_and(|known| *known <= at) {
            return;
        }
        if self.first().is_none_or(|first| at < first) {
            self.earlier.send_replace(());
        }
        self.remove(queue);
        self.by_queue.insert(queue, at);
        self.by_time.insert((at, queue));
    }

    pub(super) fn remove(&mut self, queue: QueueId) {
        if let Some(at) = self.by_queue.remove(&queue) {
            self.by_time.remove(&(at, queue));
        }
    }

    pub(super) fn first(&self) -> Option<Instant> {
        self.by_time.first().map(|(at, _)| *at)
    }

    /// Removes the first timer if it has run out, and returns its queue.
    pub(super) fn take_due(&mut self) -> Option<QueueId> {
        let (_, queue) = self.by_time.first().copied().filter(|(at, _)| *at <= Instant::now())?;
        self.remove(queue);
        Some(queue)
    }
}

/// Fires the timers of a shard until the leadership ends that `earlier` belongs to. The shard is locked for one queue at a time.
pub(super) async fn run_timers(replicas: Weak<Replicas>, shard: u32, mut earlier: watch::Receiver<()>) {
    loop {
        let next = {
            let Some(replicas) = replicas.upgrade() else { return };
            let Some(replica) = replicas.get(shard) else { return };
            let takes_clients = replicas.takes_clients();
            replica.group.machine().fire_timer(takes_clients)
        };
        let due = async {
            match next {
                Some(at) if at <= Instant::now() => tokio::task::yield_now().await,
                Some(at) => sleep_until(at.min(Instant::now() + OUTAGE_CHECK)).await,
                None => pending().await,
            }
        };
        tokio::select! {
            biased;
            changed = earlier.changed() => if changed.is_err() {
                return;
            },
            () = due => {}
        }
    }
}

impl Replicas {
    /// Whether clients can connect, as far as this node knows. While they cannot, no queue counts as unused.
    fn takes_clients(&self) -> bool {
        self.catalogue.replica.get().is_some_and(|open| open.currency.is_current())
            && matches!(self.catalogue.read(|catalogue| catalogue.is_restoring()), Ok(false))
    }
}
