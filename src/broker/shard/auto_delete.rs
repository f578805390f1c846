//! How a shard learns that an auto-delete queue has had a consumer, and how the queue survives if it is redeclared
//! after its last consumer was lost with its broker: docs/decisions/0030-a-queue-that-is-declared-again.md.

use std::sync::Arc;

use ferrymq_queue::QueueId;
use ferrymq_replication::NodeId;
use tokio::time::timeout;

use super::{Renewal, Replica, Replicas};
use crate::{gateway::done, link::QueueCounts, metadata::LEVEL_OF_RENEWAL, timeouts::PATIENCE};

impl Replicas {
    /// Records that an auto-delete queue has a consumer. Returns `None` if the caller must retry at the current leader.
    pub(crate) async fn note_consumer_here(&self, shard: u32, queue: u64) -> Option<()> {
        let (replica, queue) = (self.get(shard)?, QueueId::new(queue)?);
        // Consumers that keep resubscribing would use up the last disk space with redundant entries.
        let is_noted = || replica.group.machine().is_noted(queue, |node| self.peers.is_within_reach(node));
        if self.shards.spares_disks() && is_noted() {
            replica.catch_up().await?;
            if is_noted() {
                return Some(());
            }
        }
        let term = replica.prove_majority().await?;
        // The consumer may have been lost meanwhile, and the queue redeclared. This command would then come after the
        // renewal.
        if !replica.group.machine().has_consumer(queue, |node| self.peers.is_within_reach(node)) {
            return None;
        }
        let noted = self.shards.put_and_wait(shard, |commands| {
            commands.create(queue);
            // The command is resent until it is answered, even to a later leader and long after the consumer was
            // refused.
            commands.passing_in(queue, term);
        });
        noted.await.ok()?;
        let is_passing = replica.group.machine().machine().is_passing(queue);
        is_passing.then_some(())
    }

    /// Keeps a redeclared auto-delete queue. Returns `None` if the caller must retry at the current leader.
    pub(crate) async fn renew_here(&self, shard: u32, queue: u64) -> Option<()> {
        // Without a quorum nothing is applied, and a waiting call occupies one of its link's request slots.
        let replica = self.get(shard).filter(|replica| replica.takes_upkeep())?;
        let queue = QueueId::new(queue)?;
        // This leader's earlier commands that record a consumer must not be applied after the renewal.
        self.shards.until_taken_effect(shard).await.ok()?;
        let renewal = replica.group.machine().renew(queue, |node| self.peers.is_within_reach(node))?;
        let Renewal::Begun { term } = renewal else { return Some(()) };
        let (waiter, told) = done();
        self.shards.put(shard, Some(waiter), |commands| commands.renew(queue, term));
        timeout(PATIENCE, told).await.ok()?.ok()?;
        let is_passing = replica.group.machine().machine().is_passing(queue);
        (!is_passing).then_some(())
    }

    /// Returns the counts of queues for node `from`, if this node leads the shard. `None` means retry at the current
    /// leader.
    ///
    /// A declaration never renews an exclusive queue. So its owner gets no counts for one that is about to be
    /// auto-deleted, for example because its last consumer left during a leader change: the next publishes would be
    /// deleted with it.
    pub(crate) fn count_here(
        &self,
        from: NodeId,
        shard: u32,
        queues: &[u64],
        for_client: bool,
    ) -> Option<Vec<QueueCounts>> {
        let replica = self.get(shard)?;
        let is_to_go = |queue: QueueId| self.is_owned_at(from, queue) && replica.group.machine().is_to_go(queue);
        if for_client && queues.iter().copied().filter_map(QueueId::new).any(is_to_go) {
            return None;
        }
        let mut state = replica.group.machine();
        if for_client && let [queue] = queues {
            state.note_use(*queue);
        }
        if for_client && state.is_paused() { None } else { state.count(queues) }
    }

    /// Whether a queue is exclusive to a session of `node`.
    fn is_owned_at(&self, node: NodeId, queue: QueueId) -> bool {
        let owner = self.catalogue.read(|catalogue| catalogue.queue_by_id(queue)?.2.exclusive);
        matches!(owner, Ok(Some(owner)) if owner.node == node)
    }

    /// Marks renewed queues for auto-deletion again if a consumer that seemed lost is back. That consumer does not
    /// resubscribe, so it does not set the mark itself.
    pub(super) fn note_consumers(self: &Arc<Self>, shard: u32, replica: &Arc<Replica>) {
        if self.catalogue.level() < LEVEL_OF_RENEWAL || self.not_noted(replica).is_empty() {
            return;
        }
        let this = self.clone();
        let replica = replica.clone();
        self.local.spawn(async move {
            // A consumer whose subscription waits for a quorum also counts as attached, until it is refused.
            let Some(term) = replica.prove_majority().await else { return };
            for queue in this.not_noted(&replica) {
                this.shards.put(shard, None, |commands| commands.passing_in(queue, term));
            }
        });
    }

    /// Returns the auto-delete queues that have a consumer but are not marked for auto-deletion.
    fn not_noted(&self, replica: &Replica) -> Vec<QueueId> {
        let mut queues = replica.group.machine().consumed_and_staying(|node| self.peers.is_within_reach(node));
        let passing = self.catalogue.read(|catalogue| {
            queues.retain(|queue| catalogue.queue_by_id(*queue).is_some_and(|(_, _, record)| record.auto_delete));
            queues
        });
        passing.unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use ferrymq_catalogue::Owner;
    use ferrymq_core::Session as _;
    use ferrymq_queue::{CommandWriter, Request, Window, encode_request};
    use futures::FutureExt as _;

    use super::*;
    use crate::{
        link::Attachment,
        metadata::QueueLocation,
        node::{
            Parts,
            fixture::{consumer_of, first_request, leader, session_at, until_put},
        },
    };

    fn attach(node: &Parts, queue: &QueueLocation) {
        let (id, window) = (queue.id.get(), Window::default());
        let attachment = Attachment { queue: id, consumer: 1, prefetch: None, window, priority: 0, exclusive: false };
        assert_eq!(
            node.replicas.get(queue.shard).unwrap().group.machine().attach(node.local.id(), &attachment),
            Some(true)
        );
    }

    fn raise(node: &Parts) {
        node.catalogue.replica.get().unwrap().group.machine().catalogue.level = LEVEL_OF_RENEWAL;
    }

    #[tokio::test]
    async fn a_consumer_that_was_given_up_counts_for_no_later_leader() {
        let (node, queue, term) = leader().await;
        raise(&node);
        attach(&node, &queue);
        until_put(&node, queue.shard, node.shards.note_consumer(&queue)).await;
        let applied_in = first_request(&node, queue.shard);
        assert!(applied_in(term).is_passing(queue.id));
        assert!(!applied_in(term + 1).is_passing(queue.id));
    }

    #[tokio::test]
    async fn a_leader_that_has_committed_nothing_since_a_consumer_came_keeps_no_note_of_it_for_later() {
        let (node, queue, _) = leader().await;
        raise(&node);
        attach(&node, &queue);
        assert!(node.shards.note_consumer(&queue).now_or_never().is_none());
        assert!(node.shards.outbox(queue.shard).is_idle());

        {
            let mut machine = node.catalogue.replica.get().unwrap().group.machine();
            let host = machine.catalogue.records.virtual_hosts.get_mut("/").unwrap();
            host.queues.get_mut("q").unwrap().auto_delete = true;
        }
        let replica = node.replicas.get(queue.shard).unwrap();
        assert_eq!(node.replicas.not_noted(&replica), [queue.id]);
        node.replicas.note_consumers(queue.shard, &replica);
        assert!(node.shards.outbox(queue.shard).is_idle(), "nor does its upkeep");
    }

    #[tokio::test]
    async fn a_consumer_that_is_gone_when_a_majority_has_answered_is_not_noted() {
        let (node, queue, _) = leader().await;
        assert_eq!(node.replicas.note_consumer_here(queue.shard, queue.id.get()).await, None);
        assert!(node.shards.outbox(queue.shard).is_idle());
    }

    #[tokio::test]
    async fn a_leader_that_has_paused_keeps_no_note_of_a_consumer_for_later() {
        let (node, queue, term) = leader().await;
        raise(&node);
        node.replicas.get(queue.shard).unwrap().group.machine().pause(term);
        assert!(node.shards.note_consumer(&queue).now_or_never().is_none());
        assert!(node.shards.outbox(queue.shard).is_idle());
    }

    #[tokio::test]
    async fn a_leader_that_has_paused_lets_no_renewal_wait_for_what_it_has_to_write() {
        let (node, queue, term) = leader().await;
        node.shards.put(queue.shard, None, |commands| commands.create(queue.id));
        node.replicas.get(queue.shard).unwrap().group.machine().pause(term);
        assert_eq!(node.replicas.renew_here(queue.shard, queue.id.get()).now_or_never(), Some(None));
    }

    #[tokio::test]
    async fn an_owner_is_not_told_of_its_exclusive_queue_whose_last_consumer_no_leader_saw_leave() {
        let (node, queue, _) = leader().await;
        let (mut commands, mut entry) = (CommandWriter::default(), BytesMut::new());
        commands.create(queue.id);
        commands.passing(queue.id);
        encode_request(&Request { node: 2, session: 1, sequence: 1, commands: commands.take() }, &mut entry);
        let replica = node.replicas.get(queue.shard).unwrap();
        replica.group.propose(entry.freeze()).await.unwrap().applied().await.unwrap();
        let is_told =
            |from, for_client| node.replicas.count_here(from, queue.shard, &[queue.id.get()], for_client).is_some();
        assert!(is_told(1, true), "one that is not exclusive is renewed");
        {
            let mut machine = node.catalogue.replica.get().unwrap().group.machine();
            let host = machine.catalogue.records.virtual_hosts.get_mut("/").unwrap();
            let record = host.queues.get_mut("q").unwrap();
            (record.auto_delete, record.exclusive) = (true, Some(Owner { node: 1, run: 1, session: 1 }));
        }
        assert!(!is_told(1, true), "it would lose what it publishes next");
        assert!(is_told(2, true) && is_told(1, false), "nobody else waits");

        let session = session_at(&node);
        let unseen = consumer_of(&node, &queue, 1);
        assert!(session.cancel(unseen).now_or_never().is_some(), "nor does its cancel");
        attach(&node, &queue);
        assert!(is_told(1, true));
    }

    #[tokio::test]
    async fn below_level_3_a_consumer_is_noted_by_the_command_that_earlier_versions_know() {
        let (node, queue, term) = leader().await;
        assert!(node.shards.note_consumer(&queue).now_or_never().is_none());
        assert!(first_request(&node, queue.shard)(term + 1).is_passing(queue.id), "it names no term");
    }
}
