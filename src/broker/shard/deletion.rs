//! The leader deletes a queue. `gateway/deletion.rs` describes the whole procedure.

use std::sync::Arc;

use ferrymq_queue::{DeleteIf, QueueId};
use futures::future::join_all;
use tokio::time::timeout;

use super::{Closing, Replica, Replicas};
use crate::{
    gateway::{Deletion, Only, done},
    link::Call,
    metadata::QueueLocation,
    timeouts::{PATIENCE, TO_FLUSH},
};

/// Deletions that wait for the settlements of other nodes at a time.
pub(super) const FLUSHES_AT_ONCE: usize = 128;

impl Replicas {
    /// Deletes a queue in its shard, if this node is the leader.
    pub(crate) async fn delete_here(&self, shard: u32, queue: u64, only: Only) -> Option<Deletion> {
        let (replica, queue) = (self.get(shard)?, QueueId::new(queue)?);
        // A refusal destroys nothing and needs no entry. Clients that keep retrying would otherwise use up the last
        // disk space.
        if self.shards.spares_disks() && why_it_stays(&replica, queue, only).is_some() {
            replica.catch_up().await?;
            if let Some(refusal) = why_it_stays(&replica, queue, only) {
                return Some(refusal);
            }
        }
        self.await_rejections(shard, queue).await;
        replica.prove_majority().await?;
        let (term, messages) = match replica.group.machine().close(queue, only)? {
            Closing::InUse => return Some(Deletion::InUse),
            Closing::Begun { term, messages } => (term, messages),
        };
        let (waiter, told) = done();
        // The command is resent until it is answered, even to a later leader and long after the caller was refused.
        let only_if = DeleteIf { empty: only.if_empty, term: Some(term) };
        self.shards.put(shard, Some(waiter), |commands| commands.delete_if(queue, only_if));
        timeout(PATIENCE, told).await.ok()?.ok()?;
        // If the leader has changed, the caller retries there: this replica may be behind by now.
        match replica.group.machine().left_in(queue, term)? {
            None => Some(Deletion::Done { messages }),
            Some(messages) if only.if_empty => Some(Deletion::NotEmpty { messages }),
            Some(_) => None,
        }
    }

    /// Deletes a queue that has expired, or an auto-delete queue without consumers. The leader of `term` lets no
    /// consumer attach to it.
    pub(super) async fn delete_deserted(&self, shard: u32, queue: QueueId, term: u64) {
        #[cfg(feature = "simulation")]
        if ferrymq_replication::simulation::Flaw::DeleteWithoutLooking.is_set() {
            tokio::time::sleep(std::time::Duration::from_millis(30)).await;
        }
        self.await_rejections(shard, queue).await;
        let (waiter, told) = done();
        self.shards.put(shard, Some(waiter), |commands| {
            commands.delete_if(queue, DeleteIf { empty: false, term: Some(term) })
        });
        let place = self.catalogue.read(|catalogue| QueueLocation::find(catalogue, queue));
        if let (Ok(Ok(())), Ok(Some(place))) = (timeout(PATIENCE, told).await, place)
            && self.is_gone(shard, queue)
            && let Err(error) = self.shards.forget_queue(&place).await
        {
            tracing::debug!(queue = place.name, %error, "a queue that went with its last consumer is not forgotten yet");
        }
    }

    /// Waits for the rejections that other nodes still have in their outboxes, which would make no dead letters behind a deletion.
    /// Those of this node are ahead of it in the same outbox.
    async fn await_rejections(&self, shard: u32, queue: QueueId) {
        let Some(replica) = self.get(shard) else { return };
        let mut nodes = replica.group.machine().nodes_that_may_dead_letter(queue);
        nodes.remove(&self.local.id());
        if nodes.is_empty() {
            return;
        }
        let Ok(Ok(_turn)) = timeout(TO_FLUSH, self.flushes.acquire()).await else { return };
        let calls = nodes.into_iter().map(|node| self.peers.call(node, Call::Flush { shard }, TO_FLUSH));
        join_all(calls).await;
    }

    /// Finishes interrupted deletions: removes queues from the catalogue that their shard has deleted. One round runs
    /// at a time.
    pub(crate) fn forget_gone(self: &Arc<Self>, replica: &Arc<Replica>, gone: Vec<QueueId>) {
        if gone.is_empty() {
            return;
        }
        let this = self.clone();
        let replica = replica.clone();
        self.local.spawn(async move {
            let Ok(_one_at_a_time) = replica.noting_gone.try_lock() else { return };
            for queue in gone {
                let place = this.catalogue.read(|catalogue| QueueLocation::find(catalogue, queue));
                let Ok(Some(place)) = place else { continue };
                match this.shards.forget_queue(&place).await {
                    Ok(()) => tracing::info!(queue = place.name, "the deletion of a queue was finished"),
                    Err(error) => return tracing::debug!(%error, "queues that are gone are not forgotten yet"),
                }
            }
        });
    }

    /// Whether this node's replica of the shard knows a queue as deleted. A deletion is final.
    pub(crate) fn is_gone(&self, shard: u32, queue: QueueId) -> bool {
        self.get(shard).is_some_and(|replica| replica.group.machine().machine().is_gone(queue))
    }
}

/// Returns why a queue must not be deleted, by the leader's current state. Also returns `None` while an earlier
/// deletion is being decided.
fn why_it_stays(replica: &Replica, queue: QueueId, only: Only) -> Option<Deletion> {
    let counts = replica.group.machine().count(&[queue.get()])?.pop()?;
    if only.if_unused && counts.consumers > 0 {
        return Some(Deletion::InUse);
    }
    let messages = replica.group.machine().machine().remaining_in(queue);
    (only.if_empty && messages > 0).then_some(Deletion::NotEmpty { messages })
}
