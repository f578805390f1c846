//! Reconciles the shards that this node leads: creates, deletes and clears queues, and corrects each shard's time.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use ferrymq_queue::QueueId;
use ferrymq_replication::{NodeId, task};
use tokio::sync::oneshot::{self, error::TryRecvError};

use super::{Replica, Replicas};
use crate::gateway::Outbox;

/// The maximum number of deleted queues that a shard remembers individually.
const GONE_REMEMBERED: usize = 1000;
/// Milliseconds by which a shard's time must be ahead to be set back. Clocks that count as one differ by up to ten seconds, and a
/// stamp may be ten more ahead of its clock.
const REWIND_BEYOND: u64 = 30_000;

/// The shards that have not yet applied the commands of a reconcile step. The step adds no more there, because a leader
/// may commit nothing without pausing, such as the only mirror on a full disk. The same commands would pile up with
/// each round.
#[derive(Default)]
pub(crate) struct InFlight(BTreeMap<u32, oneshot::Receiver<()>>);

impl InFlight {
    /// Tracks all commands that were put into `outbox` so far.
    fn note(&mut self, outbox: &Outbox) {
        if let Some(taken_effect) = outbox.behind_all() {
            self.0.insert(outbox.shard(), taken_effect);
        }
    }

    /// Forgets what has taken effect, or never will.
    fn forget_ended(&mut self) {
        self.0.retain(|_, taken_effect| matches!(taken_effect.try_recv(), Err(TryRecvError::Empty)));
    }

    fn goes_to(&self, shard: u32) -> bool {
        self.0.contains_key(&shard)
    }
}

impl Replicas {
    /// Keeps freeing the messages of a long deleted queue, even if its shard gets no other commands.
    pub(crate) fn clear_shards(&self, under_way: &mut InFlight) {
        under_way.forget_ended();
        for (shard, replica) in self.all() {
            if under_way.goes_to(shard) || !replica.takes_upkeep() {
                continue;
            }
            let clearing = replica.group.machine().machine().clearing();
            if let Some(queue) = clearing {
                self.shards.put(shard, None, |commands| commands.delete(queue));
                under_way.note(&self.shards.outbox(shard));
            }
        }
    }

    /// Reconciles the queues of the shards that this node leads with the catalogue. Nodes that are `reached` only by
    /// others may still have consumers. So may reachable nodes, as their reports wait behind the messages on their
    /// links.
    pub(crate) fn reconcile_queues(self: &Arc<Self>, under_way: &mut InFlight, reached: &BTreeSet<NodeId>) {
        under_way.forget_ended();
        let misses_running_node = reached.iter().any(|node| !self.peers.is_within_reach(*node));
        let mut running = reached.clone();
        running.extend(
            self.peers.links.peers().into_iter().map(|(node, _)| node).filter(|node| self.peers.is_within_reach(*node)),
        );
        for (shard, replica) in self.all() {
            if !replica.takes_upkeep() {
                continue;
            }
            let Ok(Some((wanted, next))) = self.catalogue.read(|catalogue| catalogue.wanted_in(shard)) else {
                continue;
            };
            let (there, gone, remembers): (BTreeSet<u64>, Vec<QueueId>, usize) = {
                let mut state = replica.group.machine();
                state.find_deserted_or_wait_for(&running);
                if let Some(rules) = state.rules_in(replica.serves().unwrap_or(0)) {
                    rules.misses_running_node = misses_running_node;
                }
                let machine = state.machine();
                let missing = wanted.iter().filter_map(|id| QueueId::new(*id)).filter(|id| machine.is_gone(*id));
                (machine.queues().map(|(id, _)| id.get()).collect(), missing.collect(), machine.remembers_gone())
            };
            let missing = wanted.difference(&there).filter_map(|id| QueueId::new(*id));
            let to_make: Vec<QueueId> = missing.filter(|id| !gone.contains(id)).collect();
            // A queue with a higher number is newer than this node's copy of the catalogue.
            let unwanted = there.difference(&wanted).filter(|id| **id <= next);
            let to_delete: Vec<QueueId> = unwanted.filter_map(|id| QueueId::new(*id)).collect();
            let all_made = QueueId::new(next).filter(|_| remembers > GONE_REMEMBERED);
            self.forget_gone(&replica, gone);
            self.note_consumers(shard, &replica);
            let rewind = self.rewind_for(&replica);
            let is_settled = to_make.is_empty() && to_delete.is_empty() && all_made.is_none() && rewind.is_none();
            if under_way.goes_to(shard) || is_settled {
                continue;
            }
            if let Some((term, time)) = rewind {
                tracing::warn!(shard, "a shard's time is far ahead, and is set back; check the clocks of the brokers");
                self.shards.put(shard, None, |commands| commands.rewind(term, time));
            }
            for queue in to_make {
                self.shards.put(shard, None, |commands| commands.create(queue));
            }
            for queue in to_delete {
                tracing::info!(shard, queue, "a queue that the catalogue has no more is deleted");
                self.shards.put(shard, None, |commands| commands.delete(queue));
            }
            // This must follow the creations above: every other queue with a number up to `next` then counts as
            // deleted.
            if let Some(next) = all_made {
                self.shards.put(shard, None, |commands| commands.all_made(next));
            }
            under_way.note(&self.shards.outbox(shard));
        }
    }

    /// Returns the leader's term and an upper bound of the current time, if the shard's time is far ahead of that
    /// bound.
    fn rewind_for(&self, replica: &Replica) -> Option<(u64, u64)> {
        // A catalogue that was restored or recovered may have a lower level than its shards.
        let term = replica.serves().filter(|_| self.catalogue.has_queue_rules())?;
        let stamped = replica.group.machine().machine().now(0);
        let time = task::time_of_day().saturating_add_signed(self.peers.ahead()?);
        (stamped.saturating_sub(time) > REWIND_BEYOND).then_some((term, time))
    }
}

#[cfg(test)]
mod tests {
    use bytes::{Bytes, BytesMut};
    use ferrymq_core::{ExchangeName, Message, Properties, QueueAttributes, QueueName, RoutingKey, VirtualHostName};
    use ferrymq_queue::{CommandWriter, Outcome, QueueConfig, Request, encode_request};
    use ferrymq_replication::{Applied, Machine as _};

    use super::*;
    use crate::{
        gateway::Only,
        node::{
            Parts,
            fixture::{leader, open_lanes, until},
        },
    };

    #[tokio::test]
    async fn upkeep_puts_nothing_into_a_shard_while_its_leader_has_paused() {
        let (node, queue, term) = leader().await;
        let (replica, outbox) = (node.replicas.get(queue.shard).unwrap(), node.shards.outbox(queue.shard));
        replica.group.machine().pause(term);
        node.replicas.reconcile_queues(&mut InFlight::default(), &BTreeSet::new());
        assert!(outbox.is_idle());
        replica.group.machine().resume(term);
        node.replicas.reconcile_queues(&mut InFlight::default(), &BTreeSet::new());
        assert!(!outbox.is_idle(), "the queue is to be made");
    }

    #[tokio::test]
    async fn a_node_within_reach_may_have_a_consumer_though_it_has_not_told_at_two_looks() {
        let (node, queue, _) = leader().await;
        let listening = open_lanes(&node, |_| true).await;
        node.peers.reach.connected(2, true);
        until(|| node.peers.is_within_reach(2)).await;
        let replica = node.replicas.get(queue.shard).unwrap();
        for (unheard, is_waited_for) in [(3, false), (2, true)] {
            replica.group.machine().not_heard(BTreeSet::from([unheard]));
            for _ in 0..2 {
                node.replicas.reconcile_queues(&mut InFlight::default(), &BTreeSet::new());
            }
            let closing = replica.group.machine().close(queue.id, Only { if_unused: true, if_empty: false });
            assert_eq!(closing.is_none(), is_waited_for, "node {unheard}");
        }
        node.peers.links.close();
        listening.abort();
    }

    #[tokio::test]
    async fn no_queue_expires_while_a_running_node_is_out_of_reach() {
        let (node, queue, term) = leader().await;
        let replica = node.replicas.get(queue.shard).unwrap();
        let (virtual_host, name) = (VirtualHostName::root(), QueueName::new("q").unwrap());
        let attributes = QueueAttributes { expires: Some(0), ..<_>::default() };
        let (mut commands, mut entry) = (CommandWriter::default(), BytesMut::new());
        commands.configure(queue.id, &QueueConfig { revision: 1, virtual_host, name, attributes }, None);
        encode_request(&Request { node: 2, session: 1, sequence: 1, commands: commands.take() }, &mut entry);
        replica.group.machine().apply(Applied { index: 100, term, time: 1 }, entry.freeze(), &mut Vec::new());
        for (reached, stays) in [(BTreeSet::from([3]), true), (BTreeSet::new(), false)] {
            node.replicas.reconcile_queues(&mut InFlight::default(), &reached);
            let mut state = replica.group.machine();
            state.note_use(queue.id.get());
            state.fire_timer(true);
            assert_eq!(state.count(&[queue.id.get()]).is_some(), stays);
        }
    }

    /// Runs a step that finds the same to do in a shard each time.
    fn assert_nothing_gathers(node: &Parts, shard: u32, step: fn(&Parts, &mut InFlight)) {
        let (outbox, mut under_way) = (node.shards.outbox(shard), InFlight::default());
        step(node, &mut under_way);
        let one = outbox.under_way();
        assert!(one > 0, "there is something to do");
        step(node, &mut under_way);
        assert_eq!(outbox.under_way(), one, "that has not taken effect");
        node.shards.on_outcomes(shard, node.local.run(), vec![(1, Outcome::Applied)]);
        assert!(outbox.is_idle());
        step(node, &mut under_way);
        assert_eq!(outbox.under_way(), one, "behind the answer it is looked again");
    }

    #[tokio::test]
    async fn no_commands_to_make_a_queue_gather_for_a_shard_that_does_not_take_them() {
        let (node, queue, _) = leader().await;
        assert_nothing_gathers(&node, queue.shard, |node, under_way| {
            node.replicas.reconcile_queues(under_way, &BTreeSet::new())
        });
    }

    #[tokio::test]
    async fn no_commands_to_clear_a_queue_gather_for_a_shard_that_does_not_take_them() {
        let (node, queue, _) = leader().await;
        let message = Message {
            exchange: ExchangeName::default_exchange(),
            routing_key: RoutingKey::new("q").unwrap(),
            properties: Properties::default(),
            body: Bytes::from_static(b"m"),
            annotations: None,
        };
        let replica = node.replicas.get(queue.shard).unwrap();
        // More messages than are cleared at a time, and then their deletion.
        for sequence in 1..=8 {
            let (mut commands, mut entry) = (CommandWriter::default(), BytesMut::new());
            if sequence < 8 {
                (0..10_000).for_each(|_| commands.enqueue(queue.id, &message));
            } else {
                commands.delete(queue.id);
            }
            encode_request(&Request { node: 2, session: 1, sequence, commands: commands.take() }, &mut entry);
            replica.group.propose(entry.freeze()).await.unwrap().applied().await.unwrap();
        }
        assert_nothing_gathers(&node, queue.shard, |node, under_way| node.replicas.clear_shards(under_way));
    }
}
