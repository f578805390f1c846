//! A session commits a transaction: it routes the messages, and repeats an attempt that was aborted through no fault of its client.

use std::{collections::BTreeSet, time::Duration};

use ferrymq_core::{Committed, Message, Refusal, Settlement, Transaction};
use ferrymq_queue::{Obstacle, QueueId, Target};
use tokio::{sync::SemaphorePermit, task::coop::consume_budget, time::sleep};

use super::{Session, capacity, replies::is_reply};
use crate::{
    counters::Count,
    metadata::QueueLocation,
    refusal::unavailable,
    transactions::{Deliveries, Failure, Plan},
};

/// Attempts after which a transaction is refused.
const ATTEMPTS: usize = 16;
/// How often a commit that waits for room checks that the shard has a leader.
const CHECK_LEADER: Duration = Duration::from_secs(1);

/// Messages, each with the partition that it names.
type Publishes = [(Message, Option<u32>)];

impl Session {
    /// Takes the deliveries at once, so that they are requeued even if the future is never polled.
    pub(super) fn commit_transaction(
        &self,
        Transaction { publishes, settlements }: Transaction,
    ) -> impl Future<Output = Result<Committed, Refusal>> + Send {
        let rejected = settlements.iter().filter(|(_, how)| matches!(how, Settlement::Discard | Settlement::Fail));
        let rejected_from: BTreeSet<(QueueId, u32)> = rejected.map(|(id, _)| (id.queue, id.shard)).collect();
        settlements.iter().for_each(|(_, settlement)| self.pace.note(*settlement));
        let deliveries = Deliveries::take(&self.node.shards, self.number, &settlements);
        async move {
            let committed = Box::pin(self.commit_with_retries(&publishes, deliveries)).await;
            let counters = self.node.shards.counters();
            match &committed {
                Ok(Committed { unroutable }) => {
                    publishes.iter().for_each(|(message, _)| self.count_published(message));
                    counters.add(Count::Routed, publishes.len().saturating_sub(unroutable.len()) as u64);
                    counters.add(Count::Unroutable, unroutable.len() as u64);
                    counters.add(Count::TransactionsCommitted, 1);
                    rejected_from.into_iter().for_each(|source| self.note_source(source));
                    Box::pin(self.send_replies_among(&publishes)).await;
                }
                Err(_) => counters.add(Count::TransactionsFailed, 1),
            }
            committed
        }
    }

    async fn commit_with_retries(
        &self,
        publishes: &Publishes,
        mut deliveries: Deliveries,
    ) -> Result<Committed, Refusal> {
        self.node.catalogue.require_queue_rules().await?;
        // A queue is deleted in its shard before the catalogue knows.
        let mut gone = BTreeSet::new();
        for _ in 0..ATTEMPTS {
            // Settlements alone do not wait: they make room.
            if !publishes.is_empty() {
                self.node.shards.until_not_blocked().await;
            }
            let planned = self.plan(publishes, &deliveries, &gone).await;
            // A message whose handling names such an exchange would come first again, and hold up its queue for ever.
            if matches!(planned, Err(Refusal::NotFound { .. } | Refusal::Forbidden { .. })) {
                deliveries.fail(self.node.local.id());
            }
            let (plan, committed, _place) = planned?;
            for shard in plan.published_to() {
                self.until_room_in(shard).await?;
            }
            deliveries = match self.node.transactions.attempt(plan, deliveries).await {
                Ok(()) => return Ok(committed),
                Err((Failure::Aborted, Some(deliveries))) => deliveries,
                Err((Failure::Refused(Obstacle::Gone(queue)), Some(deliveries))) => {
                    gone.insert(queue);
                    deliveries
                }
                Err((failure, _)) => return Err(self.refusal_of_commit(failure)),
            };
            self.node.catalogue.catch_up().await?;
        }
        Err(self.refusal_of_commit(Failure::Aborted))
    }

    /// Waits for room in a shard's outbox. Fails if the shard stays without a leader, but not if it is only busy.
    async fn until_room_in(&self, shard: u32) -> Result<(), Refusal> {
        let leaderless = async {
            loop {
                sleep(CHECK_LEADER).await;
                // The call waits for a leader as long as any request does.
                if Box::pin(self.node.shards.count(shard, Vec::new(), true)).await.is_err() {
                    break;
                }
            }
        };
        tokio::select! {
            biased;
            () = self.node.shards.until_room(std::iter::once(shard)) => Ok(()),
            () = leaderless => Err(self.refusal_of_commit(Failure::TimedOut)),
        }
    }

    /// Routes the messages. A plan with long lists of queues comes with a permit, which must be held as long as the
    /// plan: the plan can take a thousand times the memory that was counted for its messages.
    async fn plan(
        &self,
        publishes: &Publishes,
        deliveries: &Deliveries,
        gone: &BTreeSet<QueueId>,
    ) -> Result<(Plan, Committed, Option<SemaphorePermit<'_>>), Refusal> {
        if let Some(queue) = self.node.catalogue.read(|catalogue| deliveries.stale(|shard| catalogue.is_lost(shard)))? {
            return Err(self.refusal_of_commit(Failure::Refused(Obstacle::NotHeld(queue))));
        }
        let mut plan = Plan::new(deliveries, self.node.local.settings.journal.segment_bytes)?;
        let (mut committed, mut place) = (Committed::default(), None);
        for (position, (message, partition)) in publishes.iter().enumerate() {
            consume_budget().await;
            let route = |has_waited: bool| self.queues_for(message, *partition, gone, has_waited);
            let found = self.lists.keep_together(&mut place, route, capacity).await?;
            let target = |is_delayed| move |(queue, shard)| (shard, Target { queue, is_delayed });
            let all = found.queues.into_iter().map(target(false)).chain(found.delayed.into_iter().map(target(true)));
            let targets: Vec<(u32, Target)> = all.filter(|(_, target)| !gone.contains(&target.queue)).collect();
            if targets.is_empty() {
                committed.unroutable.extend((!is_reply(message)).then_some(position));
            } else {
                self.add_to_plan(&mut plan, message, targets)?;
            }
        }
        Ok((plan, committed, place))
    }

    /// Logs get a message without its time to live: their shard does not know that they are logs, and would let it expire.
    fn add_to_plan(&self, plan: &mut Plan, message: &Message, targets: Vec<(u32, Target)>) -> Result<(), Refusal> {
        if message.annotations.as_ref().is_none_or(|annotations| annotations.ttl.is_none()) {
            return plan.publish(message, targets);
        }
        let (logs, queues): (Vec<_>, Vec<_>) = self
            .node
            .catalogue
            .read(|it| targets.into_iter().partition(|(_, target)| it.log(target.queue).is_some()))?;
        if !logs.is_empty() {
            let mut lasting = message.clone();
            lasting.annotations.iter_mut().for_each(|annotations| annotations.ttl = None);
            plan.publish(&lasting, logs)?;
        }
        plan.publish(message, queues)
    }

    fn refusal_of_commit(&self, failure: Failure) -> Refusal {
        let rolled_back = |queue, what: &str| {
            let found = self.node.catalogue.read(|catalogue| QueueLocation::find(catalogue, queue)).ok().flatten();
            let queue = found.map_or_else(|| "a queue".to_owned(), |queue| format!("queue '{}'", queue.name));
            let reason = format!("the transaction was rolled back: {queue} in vhost '{}' {what}", self.host);
            Refusal::Precondition { reason }
        };
        match failure {
            Failure::Refused(Obstacle::Full(queue)) => rolled_back(queue, "is full"),
            Failure::Refused(Obstacle::NotHeld(queue)) => {
                rolled_back(queue, "has taken back a delivery that it settles")
            }
            Failure::Refused(Obstacle::Gone(_)) | Failure::Aborted => {
                unavailable("the transaction was rolled back, as its queues or their leaders kept changing; try again")
            }
            Failure::TimedOut => unavailable(
                "the transaction was rolled back, as one of its queues has no leader; wait until a majority of its brokers run",
            ),
            Failure::Unknown => unavailable(
                "the outcome of the transaction is unknown, as one of its queues has no leader; it takes effect in all or in none",
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::Ordering;

    use super::*;
    use crate::{
        node::fixture::{catalogue_of, form_with_queue, message, message_with_alternate, node, session_at},
        timeouts::PATIENCE,
    };

    #[tokio::test]
    async fn a_commit_stops_waiting_for_room_in_a_shard_without_a_leader() {
        let node = node().await;
        catalogue_of(&node).await;
        let (queue, session) = (form_with_queue(&node, None), session_at(&node));
        let large = Message { body: vec![0; 4 << 20].into(), ..message() };
        node.shards.put(queue.shard, None, |commands| commands.enqueue(queue.id, &large));
        tokio::time::pause();
        let waited = tokio::time::timeout(2 * PATIENCE, session.until_room_in(queue.shard)).await;
        assert_eq!(waited.unwrap(), Err(session.refusal_of_commit(Failure::TimedOut)));
    }

    #[tokio::test]
    async fn a_transaction_whose_queue_is_gone_takes_the_alternate_exchange_before_the_catalogue_knows() {
        let node = node().await;
        catalogue_of(&node).await;
        let gone = BTreeSet::from([form_with_queue(&node, None).id]);
        let (publishes, session) = ([(message_with_alternate(&node), None)], session_at(&node));
        // The session counts as caught up, as this catalogue has no leader to ask.
        session.heard.store(1, Ordering::Release);
        session.learnt.store(1, Ordering::Release);
        let deliveries = Deliveries::take(&session.node.shards, session.number, &[]);
        let (_, committed, _) = session.plan(&publishes, &deliveries, &gone).await.unwrap();
        assert!(committed.unroutable.is_empty());
    }
}
