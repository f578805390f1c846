//! Consumers attach, get deliveries and credit, settle, and detach.

use ferrymq_core::{DeliveryId, Refusal, Settlement};
use ferrymq_queue::{QueueId, Unsettled};
use tokio::sync::{Mutex, mpsc};

use super::{Late, ShardClient, Waiter};
use crate::{
    link::{Attachment, Call, Notice, Reply},
    metadata::QueueLocation,
    refusal::unavailable,
    shard::UnsettledMessages,
};

/// The maximum number of messages that one command settles.
pub(crate) const SETTLED_TOGETHER: usize = 50_000;

/// A deferred message, with its shard and queue.
type PutOff = (u32, QueueId, Late);

/// Deferred messages that no task is reading yet. They may come from a thread that does not spawn tasks.
pub(crate) struct AllPutOff {
    put: mpsc::UnboundedSender<PutOff>,
    pub(crate) take: Mutex<mpsc::UnboundedReceiver<PutOff>>,
}

impl Default for AllPutOff {
    fn default() -> Self {
        let (put, take) = mpsc::unbounded_channel();
        Self { put, take: Mutex::new(take) }
    }
}

impl ShardClient {
    /// Settles those of `ids` that the session can still settle. Works in chunks, so that requests stay small however
    /// much a client holds.
    pub(crate) fn settle(&self, session: u64, from: (u32, QueueId), ids: &[DeliveryId], settlement: Settlement) {
        self.configure_before_settling(from, settlement);
        for ids in ids.chunks(SETTLED_TOGETHER) {
            // Without the lock, a leader could see a message requeued and then reported as held, and would never
            // redeliver it.
            self.telling.of_one(|| self.settle_together(session, from, ids, settlement));
        }
    }

    /// Requeues messages that arrived for a consumer that is gone. The shard may be locked, so this does not take the
    /// `telling` lock: the messages were marked as being requeued on arrival.
    pub(crate) fn give_back(&self, shard: u32, queue: QueueId, held: &[Unsettled]) {
        self.put(shard, Some(Waiter::Settled { queue, messages: held.to_vec() }), |commands| {
            commands.requeue(queue, self.local.id(), held);
        });
    }

    fn settle_together(&self, session: u64, (shard, queue): (u32, QueueId), ids: &[DeliveryId], how: Settlement) {
        let handed = ids.iter().map(|id| Unsettled { message: id.message, returns: id.returns });
        let Some((messages, held)) = self.consumers().settling(session, (shard, queue), handed, how) else { return };
        tracing::trace!(node = self.local.id(), shard, queue = queue.get(), ?messages, settlement = ?how, "settles");
        #[cfg(feature = "simulation")]
        if ferrymq_replication::simulation::Flaw::DropSettlement.strikes(20) {
            let settled = vec![Waiter::Settled { queue, messages: held }];
            return super::complete(settled, ferrymq_core::Confirmation::Stored, self.consumers());
        }
        let counts_failure = how == Settlement::Fail && self.catalogue.has_queue_rules();
        self.outbox(shard).push_with(self, |commands| {
            match how {
                Settlement::Accept => commands.accept(queue, &messages),
                Settlement::Fail if counts_failure => commands.fail(queue, self.local.id(), &held, None),
                Settlement::Requeue | Settlement::Fail => commands.requeue(queue, self.local.id(), &held),
                Settlement::Discard => commands.discard(queue, &messages),
            }
            Some(Waiter::Settled { queue, messages: held })
        });
    }

    /// Attaches a consumer at its queue's leader. Returns false if another consumer has the queue exclusively.
    pub(crate) async fn consume(&self, queue: &QueueLocation, attachment: Attachment) -> Result<bool, Refusal> {
        let (shard, consumer) = (queue.shard, attachment.consumer);
        let call = Call::Attach { shard, attachment };
        loop {
            // Read under the lock, so that this resync report precedes the request below.
            let told = self.telling.of_one(|| self.consumers().told(shard));
            match self.ask_about(queue, &call).await? {
                Reply::Attached(true) if !self.consumers().is_attached(consumer, told) => {}
                Reply::Attached(attached) => return Ok(attached),
                _ => return Err(unavailable("the queue's leader gave an answer that makes no sense")),
            }
        }
    }

    /// Stops all consumers of logs, and detaches those of queues. Deliveries in flight still arrive. There may be new
    /// leaders that this node does not know yet; the consumers are not reported to them.
    pub(crate) fn stop_deliveries(&self) {
        self.telling.of_one(|| {
            for (consumer, shard, queue) in self.consumers().stop() {
                self.notify_leader(shard, Notice::Detach { shard, queue, consumer });
            }
        });
    }

    /// Detaches a consumer, and returns its queue's id.
    pub(crate) fn detach(&self, consumer: u64) -> Option<QueueId> {
        self.telling.of_one(|| {
            let (shard, queue, back) = self.consumers().remove(consumer)?;
            self.notify_leader(shard, Notice::Detach { shard, queue, consumer });
            let queue = QueueId::new(queue)?;
            if !back.is_empty() {
                self.give_back(shard, queue, &back);
            }
            Some(queue)
        })
    }

    /// Handles another node's cancellation of a consumer. That node may no longer lead, and the consumer may have been
    /// reported to the current leader.
    pub(crate) fn on_gone(&self, consumer: u64) {
        self.telling.of_one(|| {
            if let Some((shard, queue)) = self.consumers().gone(consumer) {
                self.notify_leader(shard, Notice::Detach { shard, queue, consumer });
            }
        });
    }

    /// Grants credit for `deliveries` messages that a consumer has passed on.
    pub(crate) fn grant(&self, consumer: u64, deliveries: u32) {
        self.telling.of_one(|| {
            if let Some((shard, queue, deliveries)) = self.consumers().passed_on(consumer, deliveries) {
                self.notify_leader(shard, Notice::Grant { shard, queue, consumer, deliveries });
            }
        });
    }

    /// Sets a consumer's prefetch.
    pub(crate) fn limit(&self, consumer: u64, prefetch: Option<u16>) {
        self.telling.of_one(|| {
            if let Some((shard, queue)) = self.consumers().limit(consumer, prefetch) {
                self.notify_leader(shard, Notice::Limit { shard, queue, consumer, prefetch });
            }
        });
    }

    pub(crate) fn notify_leader(&self, shard: u32, notice: Notice) {
        // If the leader changes, the next one gets the full state in a resync.
        if let Some(leader) = self.peers.leaders.of(shard) {
            self.peers.notify(leader, notice);
        }
    }

    /// Schedules a deferred delivery.
    fn put_off(&self, shard: u32, queue: QueueId, late: Late) {
        // The receiver lives as long as `self`.
        let _ = self.all_put_off.put.send((shard, queue, late));
    }

    /// Delivers messages to a consumer of this node. If the consumer is gone, requeues them and returns false.
    pub(crate) fn deliver(
        &self,
        shard: u32,
        term: u64,
        consumer: u64,
        queue: QueueId,
        messages: UnsettledMessages,
    ) -> bool {
        let (back, late) = self.consumers().deliver(shard, term, consumer, queue, messages);
        if let Some(late) = late {
            self.put_off(shard, queue, late);
        }
        if back.is_empty() {
            return true;
        }
        self.give_back(shard, queue, &back);
        false
    }
}
