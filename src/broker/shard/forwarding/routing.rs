//! Finds the target queues of messages that are due, and records them in the source's log.

use std::{sync::atomic::Ordering, time::Duration};

use ferrymq_catalogue::Destinations;
use ferrymq_core::{Message, Refusal};
use ferrymq_queue::{Batch, Due, QueueConfig, QueueId, Routes, Target};
use tokio::{
    task::coop::consume_budget,
    time::{Instant, sleep_until},
};

use super::{Forwarder, QUEUES_AT_ONCE, shared::Warning};
use crate::metadata::finish_walk;

/// A round takes no further queue once it has listed this many messages.
const MESSAGES_AT_ONCE: usize = 4096;
/// A batch ends once its matches have taken this long, as other queues wait for it. The turns of other tasks in between do not
/// count: a busy node needs full batches most.
const LONGEST_BATCH: Duration = Duration::from_millis(200);
/// After a job that has found this many messages and left none behind, the next one lingers for a larger batch. Each
/// batch costs three commits, however small it is. A single dead letter never waits.
const BUSY_FROM: usize = 32;
/// The time from the start of such a job to the start of the next.
const LINGER: Duration = Duration::from_millis(20);

/// The targets that were found for a message. Most messages of a batch go the same way as the one before them.
struct Found {
    message: Message,
    targets: Vec<Target>,
    has_read_headers: bool,
}

impl Found {
    /// Returns whether another message of the same queue has the same targets. Those without a key take turns among partitions.
    fn holds_for(&self, other: &Message) -> bool {
        let Message { exchange, routing_key, properties, annotations, body: _ } = &self.message;
        !routing_key.is_empty()
            && (exchange, routing_key, annotations) == (&other.exchange, &other.routing_key, &other.annotations)
            && (!self.has_read_headers || *properties == other.properties)
    }
}

impl Forwarder {
    /// Routes one batch of each of these queues. Returns whether anything was recorded.
    pub(super) async fn route(&self, mut origins: &[QueueId]) -> bool {
        let (begun, mut has_progressed, mut messages, mut has_backlog) = (Instant::now(), false, 0, false);
        while !origins.is_empty() && self.may_forward() {
            let batches = self.list_due(&mut origins);
            // After the listing: a binding that was answered before one of these messages died must count for it.
            if self.node.catalogue.catch_up().await.is_err() {
                break;
            }
            let mut last = None;
            for (origin, batch) in batches {
                messages += batch.messages();
                has_backlog |= batch.is_full();
                if let Some(routes) = self.routes_of(origin, batch).await {
                    last = Some(self.node.shards.put_for_results(self.shard, |commands| {
                        commands.skip_sequences();
                        commands.route(routes);
                    }));
                }
            }
            if let Some(recorded) = last {
                has_progressed |= recorded.await.is_ok();
            }
        }
        if messages >= BUSY_FROM && !has_backlog {
            sleep_until(begun + LINGER).await;
        }
        has_progressed
    }

    /// Takes some queues from the front of `origins`, and returns their due messages.
    fn list_due(&self, origins: &mut &[QueueId]) -> Vec<(QueueId, Batch<Due>)> {
        let (mut batches, mut messages, wall) = (Vec::new(), 0, self.time_of_day());
        while batches.len() < QUEUES_AT_ONCE
            && messages < MESSAGES_AT_ONCE
            && let Some(&origin) = origins.split_off_first()
        {
            if let Some(batch) = self.replica.group.machine().machine().due(origin, wall) {
                messages += batch.messages();
                batches.push((origin, batch));
            }
        }
        batches
    }

    async fn routes_of(&self, origin: QueueId, mut batch: Batch<Due>) -> Option<Routes> {
        let _permit = self.node.forwarding.batches.acquire().await.ok()?;
        self.read(&mut batch).await?;
        let mut router = batch.into_router(self.node.catalogue.read(|it| it.incarnation(self.shard)).ok()?);
        let (mut matching, spares_disks) = (Duration::ZERO, self.node.shards.spares_disks());
        let is_kept = self.replica.group.machine().machine().kept_dead_letters(origin) > 0;
        let mut last: Option<Found> = None;
        while let Some((message, died_in)) = router.next_message() {
            let found = match last.take().filter(|last| last.holds_for(&message)) {
                Some(found) => found,
                None => {
                    let begun = Instant::now();
                    let found = self.targets_of(origin, &message, died_in).await?;
                    matching += begun.elapsed();
                    found
                }
            };
            let targets = last.insert(found).targets.clone();
            if targets.is_empty() {
                self.warn_of_unroutable(&message, died_in, is_kept);
            }
            #[cfg(feature = "simulation")]
            self.route_twice(&message, &targets);
            router.assign(targets);
            consume_budget().await;
            if matching > LONGEST_BATCH {
                break;
            }
        }
        let routes = router.finish()?;
        if routes.unreadable() > 0 {
            self.warn_of_unreadable();
        }
        // An attempt that only postpones its letters takes space and frees none.
        let is_wasted = spares_disks && is_kept && !routes.has_targets();
        (!is_wasted).then_some(routes)
    }

    /// Returns a message's targets, or `None` if they cannot be determined now.
    async fn targets_of(&self, origin: QueueId, message: &Message, died_in: Option<&QueueConfig>) -> Option<Found> {
        let nowhere = || Some(Found { message: message.clone(), targets: Vec::new(), has_read_headers: true });
        let (catalogue, reader) = (&self.node.catalogue, self.node.local.settings.header_reader);
        let turn = self.node.forwarding.turn.fetch_add(message.routing_key.is_empty().into(), Ordering::Relaxed);
        let walk = catalogue.read(|catalogue| match died_in {
            Some(queue) => Some(catalogue.route_dead_letter(queue.virtual_host.as_str(), message, turn, reader)),
            None => catalogue.route_due(origin, message, turn, reader),
        });
        let Some(walk) = walk.ok()? else { return nowhere() };
        let (Destinations { mut queues, delayed }, walk) = match finish_walk(catalogue, walk).await {
            Ok(finished) => finished,
            // It has too many keys for its exchanges, and must not hold up those behind it.
            Err(Refusal::Precondition { .. }) => return nowhere(),
            Err(_) => return None,
        };
        if let Some(config) = died_in {
            let is_foreign = catalogue.read(|catalogue| {
                catalogue.end_cycles(config.virtual_host.as_str(), message, &mut queues);
                // The name may have gone to another virtual host, also during the walk.
                catalogue.predates_host(origin, config.virtual_host.as_str())
            });
            if is_foreign.ok()? {
                return nowhere();
            }
        }
        let delayed = delayed.into_iter().map(|(queue, _)| Target { queue, is_delayed: true });
        let targets = queues.into_iter().map(|(queue, _)| Target::from(queue)).chain(delayed).collect();
        Some(Found { message: message.clone(), targets, has_read_headers: walk.has_read_headers() })
    }

    fn warn_of_unroutable(&self, message: &Message, died_in: Option<&QueueConfig>, is_kept: bool) {
        if !self.node.forwarding.may_warn(Warning::Unroutable) {
            return;
        }
        let (exchange, routing_key) = (message.exchange.as_str(), message.routing_key.as_str());
        let Some(config) = died_in else {
            tracing::warn!(
                exchange,
                routing_key,
                "a delayed message is dropped, as it has no route; bind a queue for it"
            );
            return;
        };
        let (virtual_host, queue) = (config.virtual_host.as_str(), config.name.as_str());
        let fate = if is_kept { "kept and tried again" } else { "dropped" };
        tracing::warn!(
            virtual_host,
            queue,
            exchange,
            routing_key,
            "a dead letter is {fate}, as it has no route or only a cycle; bind a queue for it"
        );
    }

    /// A simulated flaw: now and then a message goes to its queues once more, bypassing their guards.
    #[cfg(feature = "simulation")]
    fn route_twice(&self, message: &Message, targets: &[Target]) {
        if ferrymq_replication::simulation::Flaw::RouteTwice.strikes(10) {
            for target in targets {
                if let Some(shard) = self.shard_of(target.queue) {
                    self.node.shards.put(shard, None, |commands| commands.put(&[*target], message));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use ferrymq_core::{Annotations, ExchangeName, RoutingKey};

    use super::*;
    use crate::node::fixture::message;

    #[test]
    fn targets_are_reused_only_if_all_that_routing_has_read_is_equal() {
        let key = |key| RoutingKey::new(key).unwrap();
        let keyed = |name| Message { routing_key: key(name), ..message() };
        let found = |name, has_read_headers| Found { message: keyed(name), targets: Vec::new(), has_read_headers };
        let mut other = Message { body: "other".into(), ..keyed("a") };
        assert!(found("a", true).holds_for(&other));
        other.properties.bytes = "other".into();
        assert!(found("a", false).holds_for(&other) && !found("a", true).holds_for(&other));

        assert!(!found("", false).holds_for(&keyed("")));
        for other in [
            keyed("b"),
            Message { exchange: ExchangeName::new("other").unwrap(), ..keyed("a") },
            Message { annotations: Annotations { bcc: vec![key("b")], ..Default::default() }.boxed(), ..keyed("a") },
        ] {
            assert!(!found("a", false).holds_for(&other), "{other:?}");
        }
    }
}
