//! Attaches consumers of queues and logs, and gets single messages.

use std::sync::Arc;

use ferrymq_catalogue::QueueRecord;
use ferrymq_core::{
    ConsumerId, Delivery, DeliveryId, EventSender, Gotten, LogPosition, QueueName, Refusal, Subscription,
};
use ferrymq_queue::{QueueId, Unsettled, decode_message};
use futures::FutureExt as _;

use super::Session;
use crate::{clients::NewLogConsumer, gateway::NewConsumer, metadata::QueueLocation, refusal::unavailable};

impl Session {
    async fn read_log(&self, wanted: &Subscription, place: &QueueLocation) -> Result<ConsumerId, Refusal> {
        let named = || format!("stream queue '{}' in vhost '{}'", wanted.queue, self.host);
        if wanted.no_ack {
            let reason = format!("automatic acknowledgement not supported by {}", named());
            return Err(Refusal::NotSupported { reason });
        }
        if wanted.exclusive {
            let reason = format!("exclusive consumers are not supported by {}: its consumers do not share it", named());
            return Err(Refusal::NotSupported { reason });
        }
        let Some(prefetch) = wanted.prefetch else {
            let reason = format!("consumer prefetch count is not set for {}", named());
            return Err(Refusal::Precondition { reason });
        };
        // The position must account for what this session has just published.
        self.read_your_writes(place).await?;
        let from = self.node.find_in_log(place, wanted.position.unwrap_or(LogPosition::Next)).await?;
        let consumer = ConsumerId(self.node.shards.consumers().next_number());
        let (channel, filter, events) = (wanted.channel, wanted.filter.clone(), EventSender::clone(&self.events));
        let (shard, queue, memory) = (place.shard, place.id, self.memory.clone());
        let new = NewLogConsumer { consumer, shard, queue, from, filter, prefetch, channel, events, memory };
        self.logs.add(&self.node, new);
        Ok(consumer)
    }

    pub(super) async fn consume(
        &self,
        subscription: &Subscription,
        record: QueueRecord,
        place: QueueLocation,
    ) -> Result<ConsumerId, Refusal> {
        if self.log(place.id)?.is_some() {
            return self.read_log(subscription, &place).await;
        }
        if subscription.position.is_some() || subscription.filter.is_some() {
            let (name, host) = (&subscription.queue, &self.host);
            let reason = format!(
                "queue '{name}' in vhost '{host}' is no stream: it has no offset to begin at, and its messages are not to be \
                 passed over"
            );
            return Err(Refusal::Precondition { reason });
        }
        // Only a leader can tell that a consumer is the only one, or mark a queue for deletion after its last consumer.
        let needs_leader = subscription.exclusive || record.auto_delete;
        // Messages that this session requeued must come before those that others have published since.
        let seen = self.node.unless_leaderless(&place, needs_leader, self.read_your_writes(&place).boxed()).await?;
        let attachment = self.node.shards.consumers().add(NewConsumer {
            session: self.number,
            channel: subscription.channel,
            events: EventSender::clone(&self.events),
            shard: place.shard,
            queue: place.id,
            prefetch: subscription.prefetch.map(Into::into),
            priority: subscription.priority,
            exclusive: subscription.exclusive,
            memory: self.memory.clone(),
        });
        let consumer = attachment.consumer;
        let attaching =
            self.node.unless_leaderless(&place, needs_leader, self.node.shards.consume(&place, attachment).boxed());
        let answer = if seen.is_some() { attaching.await } else { Ok(None) };
        let attached = match answer {
            // Once the queue has had a consumer, it is deleted when the last one leaves.
            Ok(Some(true)) if record.auto_delete => self.node.shards.note_consumer(&place).await,
            Ok(Some(true)) => Ok(()),
            Ok(None) => {
                self.node.attach_later(&place, consumer);
                Ok(())
            }
            Ok(Some(false)) => {
                let (name, virtual_host) = (subscription.queue.to_string(), self.host.to_string());
                Err(Refusal::ConsumedExclusively { name, virtual_host })
            }
            Err(refusal) => Err(refusal),
        };
        if let Err(refusal) = attached {
            self.node.end_consumer(self.number, consumer);
            return Err(refusal);
        }
        self.node.own_consumer(self.number, place.id, consumer);
        Ok(ConsumerId(consumer))
    }

    /// Waits for the decision whether a queue is auto-deleted, so that a client that declares it next gets a new queue
    /// if so. Without a leader, the queue is deleted later.
    pub(super) async fn until_decided(&self, queue: QueueId) {
        let found = self.node.catalogue.read(|catalogue| {
            let (_, _, record) = catalogue.queue_by_id(queue)?;
            record.auto_delete.then_some((record.shard, record.exclusive.is_some()))
        });
        if let Ok(Some((shard, is_exclusive))) = found {
            // The leader answers only after the decision. For an exclusive queue it answers no client until the queue
            // is gone, which takes seconds if it has not seen the consumer leave. Only a redeclaration should wait for
            // that.
            let _ = self.node.shards.count(shard, vec![queue.get()], !is_exclusive).await;
        }
    }

    pub(super) async fn get_from(&self, name: &QueueName, place: QueueLocation) -> Result<Option<Gotten>, Refusal> {
        self.not_of_a_log(place.id, name, "basic.get")?;
        self.may_get_from(&place)?;
        self.read_your_writes(&place).await?;
        let get = || self.node.shards.get(&place, self.number, &self.memory);
        let mut found = get().await?;
        if found.is_none() && self.await_own_dead_letters().await {
            found = get().await?;
        }
        let Some((got, memory)) = found else { return Ok(None) };
        let message = decode_message(got.bytes.into()).map_err(|error| unavailable(&error.to_string()))?;
        let Unsettled { message: number, returns } = got.holding;
        let id = DeliveryId { shard: place.shard, queue: place.id, message: number, returns, reader: None };
        let memory = Some(Arc::new(memory));
        let delivery = Delivery { id, redelivered: returns > 0, message, memory };
        self.node.shards.counters().delivered(std::slice::from_ref(&delivery));
        Ok(Some(Gotten { delivery, remaining: got.remaining }))
    }
}
