//! The deliveries that a transaction settles.

use std::{collections::BTreeMap, mem, sync::Arc};

use ferrymq_core::{DeliveryId, Settlement};
use ferrymq_queue::{QueueId, Settle, Unsettled};
use ferrymq_replication::NodeId;

use crate::gateway::{SETTLED_TOGETHER, ShardClient, Waiter};

/// Deliveries that a transaction has taken over from their session, whose end no longer requeues them. Dropping this does.
///
/// A new leader is told that they are being given back. So it takes them for held until their shard has settled or requeued them,
/// which is right for either outcome.
pub(crate) struct Deliveries {
    shards: Arc<ShardClient>,
    /// By shard and queue.
    held: BTreeMap<(u32, QueueId), Vec<(Unsettled, Settlement)>>,
    /// The queues of deliveries that were to be removed, and that the session holds no more.
    stale: Vec<QueueId>,
}

impl Deliveries {
    pub(crate) fn take(shards: &Arc<ShardClient>, session: u64, settlements: &[(DeliveryId, Settlement)]) -> Self {
        let mut this = Self { shards: shards.clone(), held: BTreeMap::new(), stale: Vec::new() };
        let key = |(id, settlement): &(DeliveryId, Settlement)| ((id.shard, id.queue), *settlement);
        let runs = settlements.chunk_by(|one, next| key(one) == key(next));
        for run in runs.flat_map(|run| run.chunks(SETTLED_TOGETHER)) {
            let Some((from, settlement)) = run.first().map(key) else { continue };
            shards.configure_before_settling(from, settlement);
            let handed = run.iter().map(|(id, _)| Unsettled { message: id.message, returns: id.returns });
            let held =
                shards.telling.of_one(|| shards.consumers().settling(session, from, handed, Settlement::Requeue));
            let held = held.map(|(_, held)| held).unwrap_or_default();
            // One that was to go back has done so.
            if held.len() < run.len() && !settlement.requeues() {
                this.stale.push(from.1);
            }
            this.held.entry(from).or_default().extend(held.into_iter().map(|held| (held, settlement)));
        }
        this
    }

    /// Returns the queue of a delivery that cannot be settled any more, as far as this node knows.
    pub(crate) fn stale(&self, is_lost: impl Fn(u32) -> bool) -> Option<QueueId> {
        let lost = self.held.keys().find(|(shard, _)| is_lost(*shard));
        self.stale.first().or(lost.map(|(_, queue)| queue)).copied()
    }

    /// Returns the settlements, each with its shard.
    pub(super) fn settlements(&self) -> impl Iterator<Item = (u32, Settle)> {
        self.held.iter().flat_map(|(&(shard, queue), all)| {
            all.iter().map(move |&(held, settlement)| (shard, Settle { queue, held, settlement }))
        })
    }

    /// Requeues them from this node, and counts that against their delivery limit.
    pub(crate) fn fail(&mut self, node: NodeId) {
        for ((shard, queue), all) in mem::take(&mut self.held) {
            self.shards.configure_before_settling((shard, queue), Settlement::Fail);
            self.shards.counters().add(Settlement::Fail.into(), all.len() as u64);
            for held in batches(&all) {
                let waiter = Waiter::Settled { queue, messages: held.clone() };
                self.shards.put(shard, Some(waiter), |commands| commands.fail(queue, node, &held, None));
            }
        }
    }

    /// Ends their holds, as the transaction has taken effect.
    pub(super) fn release(mut self) {
        for ((_, queue), all) in mem::take(&mut self.held) {
            all.iter().for_each(|(_, settlement)| self.shards.counters().add((*settlement).into(), 1));
            batches(&all).for_each(|held| self.shards.consumers().release(queue, &held));
        }
    }
}

impl Drop for Deliveries {
    /// This is safe also where the outcome is unknown: nobody gets a locked message, and a commit removes it all the same.
    fn drop(&mut self) {
        for ((shard, queue), all) in &self.held {
            self.shards.counters().add(Settlement::Requeue.into(), all.len() as u64);
            batches(all).for_each(|held| self.shards.give_back(*shard, *queue, &held));
        }
    }
}

fn batches(all: &[(Unsettled, Settlement)]) -> impl Iterator<Item = Vec<Unsettled>> {
    all.chunks(SETTLED_TOGETHER).map(|batch| batch.iter().map(|(held, _)| *held).collect())
}

#[cfg(test)]
mod tests {
    use ferrymq_catalogue::{ApplyTo, Command, Policy, PolicyKind};
    use ferrymq_core::QueueAttributes;
    use ferrymq_queue::Queue;
    use ferrymq_replication::{Applied, Machine};

    use super::*;
    use crate::{
        metadata::CatalogueMachine,
        node::fixture::{first_request, leader},
    };

    #[tokio::test]
    async fn a_new_dead_letter_exchange_reaches_the_shard_before_a_rejection_with_or_without_a_transaction() {
        let attributes = QueueAttributes { dead_letter_exchange: Some("dlx".into()), ..<_>::default() };
        let policy = Command::PutPolicy(Box::new(Policy {
            virtual_host: "/".into(),
            kind: PolicyKind::Regular,
            name: "p".into(),
            pattern: "q".into(),
            apply_to: ApplyTo::Queues,
            priority: 0,
            attributes: attributes.clone(),
            alternate_exchange: None,
        }));
        for (how, in_transaction) in
            [(Settlement::Discard, false), (Settlement::Fail, false), (Settlement::Discard, true)]
        {
            let (node, queue, term) = leader().await;
            let (consumers, held) = (node.shards.consumers(), Unsettled { message: 1, returns: 0 });
            assert!(consumers.took(consumers.get_begins(queue.shard), term, queue.id, held, 1));
            let (at, command) = (Applied { index: 1, term: 1, time: 1 }, CatalogueMachine::encode(&policy).unwrap());
            Machine::apply(&mut *node.catalogue.replica.get().unwrap().group.machine(), at, command, &mut Vec::new());

            let id = DeliveryId { shard: queue.shard, queue: queue.id, message: 1, returns: 0, reader: None };
            if in_transaction {
                drop(Deliveries::take(&node.shards, 1, &[(id, how)]));
            } else {
                node.shards.settle(1, (queue.shard, queue.id), &[id], how);
            }
            let shard = first_request(&node, queue.shard)(term);
            let config = shard.queue(queue.id).and_then(Queue::config);
            assert_eq!(config.map(|it| &it.attributes), Some(&attributes), "{how:?}, {in_transaction}");
        }
    }
}
