//! Purges a queue. A call whose answer is lost is repeated, so a call removes messages only if it names the last one to
//! remove.

use std::time::Duration;

use ferrymq_queue::QueueId;
use tokio::time::{Instant, timeout};

use super::Replicas;
use crate::{
    gateway::{OPEN, done},
    timeouts::PATIENCE,
};

/// How long a purge runs before it reports its progress to the caller: well within the timeout of one attempt.
const PURGED_FOR: Duration = Duration::from_secs(1);

impl Replicas {
    /// Removes the ready messages of a queue in chunks, in a shard that this node leads. Returns how many were removed
    /// and, if `numbers` limits the range, the part that it did not reach in time. If the range is open-ended, this
    /// only returns the queue's current range.
    pub(crate) async fn purge_here(
        &self,
        shard: u32,
        queue: u64,
        numbers: Option<(u64, u64)>,
    ) -> Option<(u64, Option<(u64, u64)>)> {
        let replica = self.get(shard)?;
        let mut purge = replica.group.machine().purge(queue, numbers)?;
        if !purge.goes_on() {
            // A deposed leader does not know what its successor has confirmed. This check writes no entry: programs
            // that keep purging an empty queue would use up the last disk space.
            replica.catch_up().await?;
            purge = replica.group.machine().purge(queue, numbers)?;
        }
        let Some(queue) = QueueId::new(queue) else { return Some((0, None)) };
        if purge.goes_on() {
            replica.prove_majority().await?;
            // Only after proving the quorum: a deposed leader does not know the latest messages, and they would stay.
            if numbers == Some(OPEN) {
                return Some((0, Some(purge.left())));
            }
        }
        let (begun, mut messages) = (Instant::now(), 0);
        while purge.goes_on() {
            if numbers.is_some() && begun.elapsed() > PURGED_FOR {
                return Some((messages, Some(purge.left())));
            }
            let ready = replica.group.machine().purge_next(queue, &mut purge)?;
            if ready.is_empty() {
                // All messages in this chunk are unsettled.
                tokio::task::yield_now().await;
                continue;
            }
            let (waiter, told) = done();
            self.shards.put(shard, Some(waiter), |commands| {
                #[cfg(feature = "simulation")]
                if ferrymq_replication::simulation::Flaw::PurgeKeepsCredit.is_set() {
                    // Removes unsettled messages too, without notifying their holders.
                    return commands.purge(queue, ready.last().copied().unwrap_or_default(), &[]);
                }
                commands.accept(queue, &ready);
            });
            timeout(PATIENCE, told).await.ok()?.ok()?;
            messages += ready.len() as u64;
        }
        Some((messages, None))
    }
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeSet, sync::Arc};

    use bytes::BytesMut;
    use ferrymq_queue::{CommandWriter, Request, encode_request};
    use ferrymq_replication::{Applied, Machine as _};
    use ferrymq_testkit::SimulatedDisk;
    use futures::FutureExt as _;

    use super::*;
    use crate::{
        gateway::NOT_NOW,
        metadata::QueueLocation,
        node::{
            Parts,
            fixture::{leader, leader_with, message, settings, until_put},
        },
    };

    async fn leader_with_message() -> (Arc<Parts>, QueueLocation) {
        let (node, queue, term) = leader().await;
        enqueue(&node, &queue, term);
        (node, queue)
    }

    fn enqueue(node: &Parts, queue: &QueueLocation, term: u64) {
        let (mut commands, mut entry) = (CommandWriter::default(), BytesMut::new());
        commands.enqueue(queue.id, &message());
        encode_request(&Request { node: 2, session: 1, sequence: 1, commands: commands.take() }, &mut entry);
        let replica = node.replicas.get(queue.shard).unwrap();
        replica.group.machine().apply(Applied { index: 1, term, time: 1 }, entry.freeze(), &mut Vec::new());
    }

    #[tokio::test]
    async fn a_leader_that_finds_nothing_to_purge_catches_up_and_looks_again() {
        let (node, queue, term) = leader().await;
        let mut purge = Box::pin(node.replicas.purge_here(queue.shard, queue.id.get(), Some(OPEN)));
        assert_eq!(purge.as_mut().now_or_never(), None, "it may have been replaced");
        enqueue(&node, &queue, term);
        assert_eq!(purge.await, Some((0, Some((1, 1)))));
    }

    #[tokio::test]
    async fn a_purge_that_has_waited_in_vain_for_a_node_says_so() {
        let (node, queue) = leader_with_message().await;
        node.replicas.get(queue.shard).unwrap().group.machine().not_heard(BTreeSet::from([2]));
        tokio::time::pause();
        assert_eq!(node.shards.purge(&queue).await.unwrap_err().to_string(), NOT_NOW);
        assert!(node.shards.outbox(queue.shard).is_idle());
    }

    #[tokio::test]
    async fn an_empty_queue_is_purged_on_a_disk_without_room() {
        let disk = SimulatedDisk::new(1);
        let (node, queue, _) = leader_with(settings(&disk)).await;
        disk.cut_writes(u64::MAX);
        let purged = node.replicas.purge_here(queue.shard, queue.id.get(), Some(OPEN)).await;
        disk.mend();
        assert_eq!(purged, Some((0, None)));
    }

    #[tokio::test]
    async fn a_leader_that_has_committed_nothing_since_it_was_asked_keeps_no_purge_for_later() {
        let (node, queue) = leader_with_message().await;
        assert_eq!(node.replicas.purge_here(queue.shard, queue.id.get(), None).now_or_never(), None);
        assert!(node.shards.outbox(queue.shard).is_idle());
        let counts = node.replicas.get(queue.shard).unwrap().group.machine().count(&[queue.id.get()]).unwrap();
        assert_eq!(counts[0].ready, 1);
        until_put(&node, queue.shard, node.replicas.purge_here(queue.shard, queue.id.get(), None)).await;
    }

    #[tokio::test]
    async fn a_purge_removes_nothing_before_who_asked_knows_its_last_message() {
        let (node, queue) = leader_with_message().await;
        let purge = |numbers| node.replicas.purge_here(queue.shard, queue.id.get(), Some(numbers));
        assert_eq!(purge(OPEN).now_or_never(), None, "a leader that was replaced would name too early a one");
        assert_eq!(purge(OPEN).await, Some((0, Some((1, 1)))));
        assert!(node.shards.outbox(queue.shard).is_idle());
        until_put(&node, queue.shard, purge((1, 1))).await;
    }
}
