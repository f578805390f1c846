//! Finds the destinations of a message by this node's copy of the catalogue, which may be behind.

use std::{collections::BTreeSet, sync::atomic::Ordering};

use ferrymq_catalogue::{Destinations, Routed, Routing, rights::Permission};
use ferrymq_core::{Kind, Message, Refusal};
use ferrymq_queue::QueueId;
use tokio::task::yield_now;

use super::{Session, replies::is_reply};
use crate::{
    metadata::{find_queues, finish_walk},
    refusal::unavailable,
};

impl Session {
    /// Checks that the user may publish a message, and returns where it goes. Both lists are empty if it is unroutable,
    /// or a direct reply without copies. Queues that are `gone` in their shards do not keep it from an alternate exchange.
    ///
    /// The node catches up before it concludes anything from a binding, queue or exchange that it lacks. It also does so for a
    /// delayed message: the queue of a deleted exchange stays in its shard for a while, and would confirm the message.
    pub(crate) async fn destinations(
        &self,
        message: &Message,
        partition: Option<u32>,
        gone: &BTreeSet<QueueId>,
    ) -> Result<Destinations, Refusal> {
        match self.route(message, partition, gone).await {
            Ok((found, has_missed)) if !has_missed && !found.queues.is_empty() && found.delayed.is_empty() => {
                return Ok(found);
            }
            Ok((found, false)) if is_reply(message) => return Ok(found),
            Ok(_) | Err(Refusal::NotFound { .. } | Refusal::NoPartition { .. }) => {}
            Err(refusal) => return Err(refusal),
        }
        self.learn().await?;
        self.require_built_in(&message.exchange).await?;
        Ok(self.route(message, partition, gone).await?.0)
    }

    /// Catches up, unless this node has done so since the client's last input: unroutable messages come in bursts.
    async fn learn(&self) -> Result<(), Refusal> {
        #[cfg(feature = "simulation")]
        if ferrymq_replication::simulation::Flaw::UnroutableByOwnCopy.is_set() {
            return Ok(());
        }
        let heard = self.heard.load(Ordering::Acquire);
        if heard == 0 || self.learnt.load(Ordering::Acquire) != heard {
            // Boxed: the future of every publish is allocated and moved, and would have room for these timers.
            Box::pin(self.node.catalogue.catch_up()).await?;
            self.learnt.store(heard, Ordering::Release);
        }
        Ok(())
    }

    /// Returns the destinations as far as this node knows, and whether the walk has missed something.
    async fn route(
        &self,
        message: &Message,
        partition: Option<u32>,
        gone: &BTreeSet<QueueId>,
    ) -> Result<(Destinations, bool), Refusal> {
        let (host, reader) = (self.host.as_str(), self.node.local.settings.header_reader);
        let (routing, users) = self.node.catalogue.read(|catalogue| {
            (catalogue.route_message(host, message, partition, &self.turn, reader), catalogue.users_version())
        })?;
        if self.access.to_publish(&self.node, users, &message.exchange)? {
            self.may_write_keys(message).await?;
        }
        let routed = match routing {
            Routing::Plain(routed) => routed,
            Routing::Walk(mut walk) => {
                walk.set_gone(gone.clone());
                // Boxed, so that the future of a plain publish does not grow.
                let (destinations, walk) = Box::pin(finish_walk(&self.node.catalogue, walk)).await?;
                return Ok((destinations, walk.has_missed()));
            }
        };
        let names = || (message.exchange.to_string(), self.host.to_string());
        match routed {
            Routed::To(queues) => {
                let queues = find_queues(queues, message.routing_key.as_str()).await;
                let queues = queues.ok_or_else(|| unavailable("the broker is stopping"))?;
                Ok((Destinations { queues, delayed: Vec::new() }, false))
            }
            Routed::NoExchange => {
                let (name, virtual_host) = names();
                Err(Refusal::NotFound { kind: Kind::Exchange, name, virtual_host })
            }
            Routed::Internal => {
                let reason = format!("cannot publish to internal exchange '{}' in vhost '{host}'", message.exchange);
                Err(Refusal::Forbidden { reason })
            }
            Routed::NoPartition { partitions } => {
                let ((name, virtual_host), partition) = (names(), partition.unwrap_or_default());
                Err(Refusal::NoPartition { name, virtual_host, partition, partitions })
            }
        }
    }

    /// Checks the routing key, CC and BCC against the user's topic permissions.
    async fn may_write_keys(&self, message: &Message) -> Result<(), Refusal> {
        self.access.to_topic(&self.node, Permission::Write, &message.exchange, &message.routing_key)?;
        let Some(annotations) = &message.annotations else { return Ok(()) };
        for key in annotations.cc.iter().chain(&annotations.bcc) {
            // There may be thousands of keys, and a pattern may backtrack.
            yield_now().await;
            self.access.to_topic(&self.node, Permission::Write, &message.exchange, key)?;
        }
        Ok(())
    }
}
