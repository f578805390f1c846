//! Messages on their way into queues, and those whose queues were deleted before they came there.

use std::{
    collections::HashSet,
    sync::{Arc, atomic::AtomicU32},
};

use ferrymq_catalogue::Routed;
use ferrymq_core::{Confirmation, Message, Tag};
use ferrymq_queue::QueueId;

use super::{Missed, Publisher, Several, ShardClient, Waiter, complete, refuse};
use crate::metadata::find_queues;

impl ShardClient {
    /// Puts a message into queues, of which there is at least one. Each gets a copy, once there is room for it: a large message
    /// for many queues would take all memory otherwise. The partition that its publisher named is kept, as it may be routed anew.
    pub(crate) async fn put_message(
        &self,
        (message, partition): (&Message, Option<u32>),
        queues: &[(QueueId, u32)],
        publisher: &Arc<Publisher>,
        (tag, room): (Option<Tag>, u32),
    ) {
        if let [(queue, shard)] = *queues {
            let waiter = Waiter::Published { queue, publisher: publisher.clone(), tag, room, partition };
            return self.put(shard, Some(waiter), |commands| commands.enqueue(queue, message));
        }
        let numbers = queues.iter().map(|(queue, _)| *queue).collect();
        let several = Arc::new(Several::new(numbers, publisher.clone(), tag, room, partition));
        for (copy, (queue, shard)) in queues.iter().copied().enumerate() {
            self.until_room(std::iter::once(shard)).await;
            let waiter = several.waiter((queue, shard), &queues[..copy]);
            self.put(shard, Some(waiter), |commands| commands.enqueue(queue, message));
        }
    }

    /// Messages whose queues were deleted before they came there go where they are to go by now.
    pub(super) fn publish_anew(self: &Arc<Self>, missed: Vec<Missed>) {
        if missed.is_empty() {
            return;
        }
        let this = self.clone();
        self.local.spawn(async move {
            // Where that is not to be learnt, nobody is told that they are stored.
            let knows = this.catalogue.catch_up().await.is_ok();
            for Missed { several, gone, message } in missed {
                let instead = if knows { this.queues_now(&several, &gone, &message).await } else { None };
                let waiter = |queue| Waiter::PublishedToOneOf { queue, several: several.clone(), is_first: false };
                let Some(instead) = instead else {
                    refuse(gone.into_iter().map(waiter).collect(), this.consumers());
                    continue;
                };
                let instead = several.goes_to(instead);
                for (copy, (queue, shard)) in instead.iter().copied().enumerate() {
                    // The first has the room of the one that missed its queue.
                    if copy > 0 {
                        this.until_room(std::iter::once(shard)).await;
                    }
                    let waiter = several.waiter((queue, shard), &instead[..copy]);
                    this.put(shard, Some(waiter), |commands| commands.enqueue(queue, &message));
                }
                complete(gone.into_iter().map(waiter).collect(), Confirmation::Rejected, this.consumers());
            }
        });
    }

    /// The queues that a message goes to now that some are gone; nothing where it is refused. It is in one partition at most,
    /// and in no other than the one that it names.
    async fn queues_now(
        &self,
        several: &Several,
        gone: &HashSet<QueueId>,
        message: &Message,
    ) -> Option<Vec<(QueueId, u32)>> {
        // Its partition, where it had one that is gone and names none, is that of its key.
        let (key, turn, went_to) = (message.routing_key.as_str(), AtomicU32::new(0), several.went_to_beside(gone));
        let (host, exchange) = (several.publisher.virtual_host.as_str(), message.exchange.as_str());
        let named = several.partition;
        let routed = self.catalogue.read(|catalogue| match catalogue.route((host, exchange, key), named, &turn) {
            Routed::To(queues) if catalogue.has_partition_among(host, exchange, &went_to) => {
                Routed::To(queues.without_partition())
            }
            routed => routed,
        });
        match routed.ok()? {
            Routed::To(queues) => find_queues(queues, key).await,
            // As it would be refused if it came now.
            Routed::NoPartition { .. } => None,
            Routed::NoExchange | Routed::Internal => Some(Vec::new()),
        }
    }
}
