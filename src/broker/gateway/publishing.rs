//! Messages on their way into queues, and those whose queues were deleted before they came there.

use std::{
    collections::HashSet,
    sync::{Arc, atomic::AtomicU32},
};

use ferrymq_catalogue::{Destinations, Routed, Routing};
use ferrymq_core::{Confirmation, Message, Tag};
use ferrymq_queue::{CommandWriter, QueueId, Target};

use super::{Missed, Publisher, Several, ShardClient, Waiter, complete, refuse};
use crate::metadata::{find_queues, finish_walk};

/// Writes the copy for one queue, which may be that of a delayed exchange.
fn write_copy(commands: &mut CommandWriter, queue: QueueId, to: &Destinations, message: &Message) {
    if to.delayed.iter().any(|(delayed, _)| *delayed == queue) {
        commands.put(&[Target { queue, is_delayed: true }], message);
    } else {
        commands.enqueue(queue, message);
    }
}

impl ShardClient {
    /// Puts a message into queues, of which there is at least one. Each gets a copy, once there is room for it: a large message
    /// for many queues would take all memory otherwise. The partition that its publisher named is kept, as it may be routed anew.
    pub(crate) async fn put_message(
        &self,
        (message, partition): (&Message, Option<u32>),
        to: &Destinations,
        publisher: &Arc<Publisher>,
        (tag, room): (Option<Tag>, u32),
    ) {
        if let [(queue, shard)] = to.queues[..]
            && to.delayed.is_empty()
        {
            let waiter = Waiter::Published { queue, publisher: publisher.clone(), tag, room, partition };
            return self.put(shard, Some(waiter), |commands| commands.enqueue(queue, message));
        }
        let queues = [&to.queues[..], &to.delayed[..]].concat();
        let numbers = queues.iter().map(|(queue, _)| *queue).collect();
        let several = Arc::new(Several::new(numbers, publisher.clone(), tag, room, partition));
        for (copy, (queue, shard)) in queues.iter().copied().enumerate() {
            self.until_room(std::iter::once(shard)).await;
            let waiter = several.waiter((queue, shard), &queues[..copy]);
            self.put(shard, Some(waiter), |commands| write_copy(commands, queue, to, message));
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
                let Some(to) = instead else {
                    refuse(gone.into_iter().map(waiter).collect(), this.consumers());
                    continue;
                };
                let instead = several.goes_to([&to.queues[..], &to.delayed[..]].concat());
                for (copy, (queue, shard)) in instead.iter().copied().enumerate() {
                    // The first has the room of the one that missed its queue.
                    if copy > 0 {
                        this.until_room(std::iter::once(shard)).await;
                    }
                    let waiter = several.waiter((queue, shard), &instead[..copy]);
                    this.put(shard, Some(waiter), |commands| write_copy(commands, queue, &to, &message));
                }
                complete(gone.into_iter().map(waiter).collect(), Confirmation::Rejected, this.consumers());
            }
        });
    }

    /// The queues that a message goes to now that some are gone; nothing where it is refused. It is in one partition at most,
    /// and in no other than the one that it names.
    async fn queues_now(&self, several: &Several, gone: &HashSet<QueueId>, message: &Message) -> Option<Destinations> {
        // Its partition, where it had one that is gone and names none, is that of its key.
        let (key, turn, went_to) = (message.routing_key.as_str(), AtomicU32::new(0), several.went_to_beside(gone));
        let (host, exchange) = (several.publisher.virtual_host.as_str(), message.exchange.as_str());
        let reader = self.local.settings.header_reader;
        let routing = self.catalogue.read(|catalogue| {
            match catalogue.route_message(host, message, several.partition, &turn, reader) {
                Routing::Plain(Routed::To(queues)) if catalogue.has_partition_among(host, exchange, &went_to) => {
                    Routing::Plain(Routed::To(queues.without_partition()))
                }
                routing => routing,
            }
        });
        match routing.ok()? {
            Routing::Walk(mut walk) => {
                walk.set_stored_in(went_to);
                finish_walk(&self.catalogue, walk).await.ok()
            }
            Routing::Plain(Routed::To(queues)) => {
                Some(Destinations { queues: find_queues(queues, key).await?, delayed: Vec::new() })
            }
            // As it would be refused if it came now.
            Routing::Plain(Routed::NoPartition { .. }) => None,
            Routing::Plain(Routed::NoExchange | Routed::Internal) => Some(Destinations::default()),
        }
    }
}
