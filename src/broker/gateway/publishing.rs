//! Publishes messages into queues, and reroutes those whose queues were deleted before they arrived.

use std::{
    collections::{BTreeMap, HashSet},
    sync::{Arc, atomic::AtomicU32},
};

use ferrymq_catalogue::{Destinations, Routed, Routing};
use ferrymq_core::{Confirmation, Message, Refusal, Tag};
use ferrymq_queue::{QueueId, Target};

use super::{Missed, Publisher, Several, ShardClient, Waiter, complete, refuse};
use crate::metadata::{find_queues, finish_walk};

/// Queues that share one body at most, so that the command of the largest message still fits into an entry.
const SHARING_A_BODY: usize = 1024;
/// Queues that are looked up while the catalogue is locked once.
const LOOKUPS_AT_ONCE: usize = 128;

impl ShardClient {
    /// Puts a message into its destinations, of which there is at least one. Keeps the partition that its publisher
    /// named, as the message may be rerouted. Fails only if its time to live needs a level that the cluster cannot
    /// reach now.
    pub(crate) async fn put_message(
        &self,
        (message, partition): (&Message, Option<u32>),
        to: &Destinations,
        publisher: &Arc<Publisher>,
        (tag, room): (Option<Tag>, u32),
    ) -> Result<(), Refusal> {
        let has_ttl = message.annotations.as_ref().is_some_and(|it| it.ttl.is_some());
        let expires = has_ttl && to.queues.iter().any(|(queue, _)| !self.is_log(*queue));
        if expires {
            self.catalogue.require_queue_rules().await?;
        }
        if let (&[(queue, shard)], []) = (&to.queues[..], &to.delayed[..]) {
            let waiter = Waiter::Published { queue, publisher: publisher.clone(), tag, room, partition };
            if self.configure_first(queue, shard) || expires {
                self.put(shard, Some(waiter), |commands| commands.put(&[queue.into()], message));
            } else {
                self.put(shard, Some(waiter), |commands| commands.enqueue(queue, message));
            }
            return Ok(());
        }
        let numbers = to.queues.iter().chain(&to.delayed).map(|(queue, _)| *queue).collect();
        let several = Arc::new(Several::new(numbers, publisher.clone(), tag, room, partition));
        self.put_copies(message, to, &several).await;
        Ok(())
    }

    fn is_log(&self, queue: QueueId) -> bool {
        matches!(self.catalogue.read(|catalogue| catalogue.log(queue)), Ok(Some(_)))
    }

    fn has_log_among(&self, queues: &[(QueueId, u32)]) -> bool {
        self.catalogue
            .read(|catalogue| queues.iter().any(|(queue, _)| catalogue.log(*queue).is_some()))
            .unwrap_or(false)
    }

    /// Puts one body into each shard. Logs get their own, and so do all queues below level 9. The caller has waited for
    /// outbox room for the first copy. Each further copy waits here, or a large message for many queues would take all
    /// memory.
    async fn put_copies(&self, message: &Message, to: &Destinations, several: &Arc<Several>) {
        let may_share = self.catalogue.has_queue_rules();
        let mut alone = Vec::with_capacity(if may_share { 0 } else { to.queues.len() });
        let mut shared = BTreeMap::<u32, Vec<Target>>::new();
        for queues in to.queues.chunks(LOOKUPS_AT_ONCE) {
            let all_share = may_share && !self.has_log_among(queues);
            for (queue, shard) in queues.iter().copied() {
                if all_share || (may_share && !self.is_log(queue)) {
                    shared.entry(shard).or_default().push(queue.into());
                } else {
                    alone.push((queue, shard));
                }
            }
        }
        for (queue, shard) in to.delayed.iter().copied() {
            shared.entry(shard).or_default().push(Target { queue, is_delayed: true });
        }
        let mut has_room = true;
        for (copy, (queue, shard)) in alone.iter().copied().enumerate() {
            if !std::mem::take(&mut has_room) {
                self.until_room(std::iter::once(shard)).await;
            }
            let waiter = several.waiter((queue, shard), &alone[..copy]);
            self.put(shard, Some(waiter), |commands| commands.enqueue(queue, message));
        }
        for (shard, targets) in shared {
            for targets in targets.chunks(SHARING_A_BODY) {
                if !std::mem::take(&mut has_room) {
                    self.until_room(std::iter::once(shard)).await;
                }
                self.put_shared(shard, targets, message, several);
            }
        }
    }

    fn put_shared(&self, shard: u32, targets: &[Target], message: &Message, several: &Arc<Several>) {
        for target in targets {
            self.configure_first(target.queue, shard);
        }
        let waiters = targets.iter().enumerate().map(|(position, target)| Waiter::PublishedToOneOf {
            queue: target.queue,
            several: several.clone(),
            is_first: position == 0,
        });
        self.outbox(shard).push_with(self, |commands| {
            commands.put(targets, message);
            waiters
        });
    }

    /// Reroutes messages whose queues were deleted before they arrived.
    pub(super) fn publish_anew(self: &Arc<Self>, missed: Vec<Missed>) {
        if missed.is_empty() {
            return;
        }
        let this = self.clone();
        self.local.spawn(async move {
            // If the current routes cannot be learnt, the messages are not confirmed.
            let knows = this.catalogue.catch_up().await.is_ok();
            for Missed { several, gone, message } in missed {
                let reroutes = knows && several.publisher.reroutes;
                let instead = if reroutes { this.destinations_now(&several, &gone, &message).await } else { None };
                let waiter = |queue| Waiter::PublishedToOneOf { queue, several: several.clone(), is_first: false };
                let Some(Destinations { queues, delayed }) = instead else {
                    refuse(gone.into_iter().map(waiter).collect(), this.consumers());
                    continue;
                };
                // The first copy uses the outbox room of the copy that missed its queue.
                let instead = Destinations { queues: several.goes_to(queues), delayed: several.goes_to(delayed) };
                this.put_copies(&message, &instead, &several).await;
                complete(gone.into_iter().map(waiter).collect(), Confirmation::Rejected, this.consumers());
            }
        });
    }

    /// Returns where a message goes now that some queues are gone, or `None` if it is refused. It ends up in at most
    /// one partition, and never in another than the one that it names.
    async fn destinations_now(
        &self,
        several: &Several,
        gone: &HashSet<QueueId>,
        message: &Message,
    ) -> Option<Destinations> {
        // If its partition is gone and it names none, its key selects the partition.
        let (key, turn, went_to) = (message.routing_key.as_str(), AtomicU32::new(0), several.went_to_beside(gone));
        let (host, exchange) = (several.publisher.virtual_host.as_str(), message.exchange.as_str());
        let routing = self.catalogue.read(|catalogue| {
            match catalogue.route_message(host, message, several.partition, &turn, self.local.settings.header_reader) {
                Routing::Plain(Routed::To(queues)) if catalogue.has_partition_among(host, exchange, &went_to) => {
                    Routing::Plain(Routed::To(queues.without_partition()))
                }
                routing => routing,
            }
        });
        let found = match routing.ok()? {
            Routing::Plain(Routed::To(queues)) => {
                Some(Destinations { queues: find_queues(queues, key).await?, delayed: Vec::new() })
            }
            // A new publish would be refused too.
            Routing::Plain(Routed::NoPartition { .. }) => None,
            Routing::Plain(Routed::NoExchange | Routed::Internal) => Some(Destinations::default()),
            Routing::Walk(mut walk) => {
                walk.set_stored_in(went_to);
                walk.set_gone(gone.iter().copied().collect());
                finish_walk(&self.catalogue, walk).await.ok().map(|(destinations, _)| destinations)
            }
        };
        // The name may have gone to another virtual host, also during the walk. The publisher may have no permissions there.
        let oldest = *gone.iter().min()?;
        let is_foreign = self.catalogue.read(|catalogue| catalogue.predates_host(oldest, host)).ok()?;
        found.filter(|_| !is_foreign)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Weak;

    use ferrymq_catalogue::Command;
    use ferrymq_core::VirtualHostName;
    use tokio::sync::Semaphore;

    use super::*;
    use crate::node::fixture::{catalogue_of, form_with_queue, message, message_with_alternate, node};

    #[tokio::test]
    async fn a_message_that_missed_its_queue_takes_the_alternate_exchange_before_the_catalogue_knows() {
        let node = node().await;
        catalogue_of(&node).await;
        let (queue, virtual_host) = (form_with_queue(&node, None).id, VirtualHostName::root());
        let message = message_with_alternate(&node);
        let publisher =
            Arc::new(Publisher { virtual_host, events: Weak::new(), room: Semaphore::new(0), reroutes: true });
        let several = Several::new(vec![queue], publisher, None, 0, None);
        let found = node.shards.destinations_now(&several, &HashSet::from([queue]), &message).await.unwrap();
        let rest = node.catalogue.read(|catalogue| catalogue.queue("/", "rest").unwrap().id).unwrap();
        assert_eq!(found.queues.iter().map(|(queue, _)| queue.get()).collect::<Vec<_>>(), [rest]);
    }

    #[tokio::test]
    async fn a_message_that_missed_its_queue_is_not_routed_in_a_new_virtual_host_of_the_same_name() {
        let node = node().await;
        let group = catalogue_of(&node).await;
        form_with_queue(&node, None);
        let declare = || {
            let mut machine = group.machine();
            machine.catalogue.apply(Command::PutVirtualHost { name: "shop".into(), settings: <_>::default() });
            machine.catalogue.apply(Command::DeclareQueue {
                virtual_host: "shop".into(),
                name: "q".into(),
                durable: true,
                auto_delete: false,
                exclusive: None,
                mirrors: None,
            });
            QueueId::new(machine.catalogue.queue("shop", "q").unwrap().id).unwrap()
        };
        let (first, virtual_host) = (declare(), VirtualHostName::new("shop").unwrap());
        let publisher =
            Arc::new(Publisher { virtual_host, events: Weak::new(), room: Semaphore::new(0), reroutes: true });
        let (several, gone) = (Several::new(vec![first], publisher, None, 0, None), HashSet::from([first]));
        for (deletion, is_routed) in [
            (Command::DeleteQueue { virtual_host: "shop".into(), name: "q".into(), id: None }, true),
            (Command::DeleteVirtualHost { name: "shop".into() }, false),
        ] {
            group.machine().catalogue.apply(deletion);
            let new = declare();
            let found = node.shards.destinations_now(&several, &gone, &message()).await;
            assert_eq!(found.map(|to| to.queues[0].0), is_routed.then_some(new));
        }
    }
}
