//! Wakes the forwarder, and lets a client's call or a backup wait until outbound messages have arrived.

use std::sync::Arc;

use ferrymq_catalogue::Catalogue;
use ferrymq_queue::{QueueId, ShardMachine};
use tokio::time::{Instant, timeout_at};

use crate::{
    shard::{Replica, Replicas},
    timeouts::{FOR_BACKUP, FOR_DEAD_LETTERS},
};

impl Replicas {
    /// Wakes a shard's leader to check its outbound messages. The shard may be locked.
    pub(in crate::shard) fn wake_forwarding(&self, shard: u32) {
        if let Some(replica) = self.get(shard) {
            replica.outbound.notify_one();
            replica.forwarded.notify_waiters();
        }
    }

    /// Waits until the present dead letters of a queue have arrived, for at most [`FOR_DEAD_LETTERS`]. Returns none if the caller
    /// is to ask again: they may not have arrived, or this node does not lead its shard.
    pub(crate) async fn await_dead_letters(&self, shard: u32, queue: QueueId) -> Option<()> {
        let replica = self.get(shard).filter(|replica| replica.serves().is_some())?;
        // These calls must not take all requests of a link while a target is away.
        let permit = self.forwarding.waiting_calls.try_acquire();
        let died_by = replica.group.machine().machine().now(0);
        let until = permit.is_ok().then(|| Instant::now() + FOR_DEAD_LETTERS);
        wait_while(&replica, until, |machine| machine.has_dead_letters_in_flight(queue, died_by)).await
    }

    /// Waits until the messages have arrived that a restore might not forward again, for at most [`FOR_BACKUP`]. Their queue,
    /// its dead-letter exchange or their binding may have gone between the backup's cuts of this shard and of the catalogue.
    pub(crate) async fn await_forwarded(self: Arc<Self>, shard: u32) {
        let Some(replica) = self.get(shard) else { return };
        if self.drain_outbound(&replica, Instant::now() + FOR_BACKUP).await.is_none() {
            tracing::warn!(
                shard,
                "a backup goes on though dead letters or delayed messages have not reached their targets; if their queue, \
                 dead-letter exchange or binding was removed in the last seconds, it can lack them: make another backup"
            );
        }
    }

    /// Waits until every message that is due now has had one attempt. Retries are awaited only for queues that no longer
    /// dead-letter: any other queue would do so again after a restore.
    async fn drain_outbound(&self, replica: &Replica, until: Instant) -> Option<()> {
        let due_by = self.peers.time_to_trim_by().unwrap_or(0);
        let died_by = replica.group.machine().machine().now(0);
        wait_while(replica, Some(until), |machine| machine.has_unrouted(died_by, due_by)).await?;
        let last = replica.group.machine().machine().last_sequence();
        wait_while(replica, Some(until), |machine| machine.has_pending_upto(last)).await?;

        let mut orphans: Vec<QueueId> = replica.group.machine().machine().dead_letter_sources().collect();
        if orphans.is_empty() {
            return Some(());
        }
        // The catalogue decides what is restored, and the shard may not have heard of a change yet.
        timeout_at(until, self.catalogue.catch_up()).await.ok()?.ok()?;
        orphans.retain(|queue| !self.catalogue.read(|it| has_dead_letter_exchange(it, *queue)).unwrap_or(false));
        let has_orphans =
            |machine: &ShardMachine| orphans.iter().any(|queue| machine.outbound_dead_letters(*queue) > 0);
        wait_while(replica, Some(until), has_orphans).await
    }
}

fn has_dead_letter_exchange(catalogue: &Catalogue, queue: QueueId) -> bool {
    catalogue.configuration(queue).is_some_and(|it| it.attributes.dead_letter_exchange.is_some())
}

/// Waits while a condition on outbound messages holds. Returns none if it still holds at `until`, or at once without that.
async fn wait_while(replica: &Replica, until: Option<Instant>, holds: impl Fn(&ShardMachine) -> bool) -> Option<()> {
    loop {
        let changed = replica.forwarded.notified();
        let is_waiting = holds(replica.group.machine().machine());
        if !is_waiting {
            return Some(());
        }
        timeout_at(until?, changed).await.ok()?;
    }
}
