//! Declaring queues.

use std::time::Duration;

use ferrymq_catalogue::{Answer, Command, rights::Permission};
use ferrymq_core::{ExchangeName, Kind, QueueDeclaration, QueueName, QueueState, QueueType, Refusal};
use ferrymq_queue::QueueId;
use futures::FutureExt as _;
use tokio::time::{Instant, sleep, timeout};

use super::Session;
use crate::{
    clients::Way, counters::Count, link::Call, metadata::QueueLocation, refusal::unavailable, timeouts::PATIENCE,
};

/// The retry interval while it is unknown whether the owner of an exclusive queue has left.
const ASK_AGAIN: Duration = Duration::from_millis(250);
/// How long a conflicting declaration waits to learn whether the queue has expired.
const ANSWERS_WITHIN: Duration = Duration::from_secs(2);

impl Session {
    /// Declares a queue, and generates a name if it has none.
    pub(super) async fn declare(&self, mut queue: QueueDeclaration) -> Result<QueueState, Refusal> {
        check_permanence(self.host.as_str(), &queue)?;
        // As in RabbitMQ: an exclusive queue ends with its connection, so it may be redeclared as durable or not.
        queue.durable &= !queue.exclusive;
        if queue.name.is_empty() {
            queue.name = QueueName::new(format!("amq.gen-{}", uuid::Uuid::new_v4().simple()))?;
            let name = queue.name.clone();
            self.may(Permission::Configure, &name)?;
            return self.make_queue(&name, &queue).await;
        }
        let name = queue.name.clone();
        self.may(Permission::Configure, &name)?;
        let until = Instant::now() + PATIENCE;
        loop {
            match self.declared_queue(&name, &queue).await {
                // The conflicting queue or its owner may be gone already. The queue is then created again.
                Err(refusal @ (Refusal::NotFound { kind: Kind::Queue, .. } | Refusal::Locked { .. })) => {
                    let way = self.node.make_way(self.host.as_str(), name.as_str()).await?;
                    // If another client has recreated the deleted queue, the declaration applies to the new one.
                    let stays_locked = way == Way::Taken && matches!(refusal, Refusal::Locked { .. });
                    if stays_locked || Instant::now() >= until {
                        return Err(refusal);
                    }
                    // The queue may be this client's own, from a broker that crashed. Client libraries declare only
                    // once when they recover.
                    if way == Way::InDoubt {
                        sleep(ASK_AGAIN).await;
                    }
                }
                // This node did not know the partition at the first check, but does now.
                Err(Refusal::Inequivalent { .. }) if Instant::now() < until && self.is_partition(&queue)? => {}
                // An auto-deleted or expired queue stays in the catalogue a little longer than in its shard.
                Err(refusal @ Refusal::Inequivalent { .. }) => {
                    let stays = match self.known_queue(&name) {
                        Ok((record, place)) => !record.auto_delete && !self.has_expired(&place).boxed().await,
                        Err(_) => false,
                    };
                    if stays
                        || Instant::now() >= until
                        || self.node.make_way(self.host.as_str(), name.as_str()).await? != Way::Free
                    {
                        return Err(refusal);
                    }
                }
                declared => return declared,
            }
        }
    }

    /// Whether a queue has the attribute `expires`, and its leader says that it is gone.
    async fn has_expired(&self, place: &QueueLocation) -> bool {
        let expires = self.node.catalogue.read(|catalogue| catalogue.configuration(place.id)?.attributes.expires);
        if !matches!(expires, Ok(Some(_))) {
            return false;
        }
        // A count for a client is a use, so a client that retries its refused declaration would keep the queue forever.
        let call = Call::Count { shard: place.shard, queues: vec![place.id.get()], for_client: false };
        let answer = timeout(ANSWERS_WITHIN, self.node.shards.ask_about(place, &call)).await;
        matches!(answer, Ok(Err(Refusal::NotFound { .. })))
    }

    async fn make_queue(&self, name: &QueueName, queue: &QueueDeclaration) -> Result<QueueState, Refusal> {
        if let Some(exchange) = &queue.attributes.dead_letter_exchange {
            self.may(Permission::Read, name)?;
            self.access.to_exchange(&self.node, Permission::Write, &ExchangeName::new(exchange.as_str())?)?;
        }
        let command = self.queue_command(queue)?;
        let no_sense = || unavailable("the catalogue gave an answer that makes no sense");
        let Answer::Queue { id, shard, made } = self.change(command).await? else { return Err(no_sense()) };
        self.node.shards.counters().add(Count::QueuesCreated, made.into());
        let (virtual_host, id) = (self.host.to_string(), QueueId::new(id).ok_or_else(no_sense)?);
        let place = QueueLocation { virtual_host, name: name.to_string(), shard, id };
        // Even if the queue existed: a command whose answer was lost is resent, and finds the queue that it created.
        if queue.exclusive {
            self.node.own(self.number, id, queue);
        }
        if !made {
            return self.declared_again(queue, &place).await;
        }
        self.node.shards.create_in_shard(shard, &[id]).await?;
        Ok(QueueState { name: name.clone(), messages: 0, consumers: 0 })
    }

    /// Returns the existing queue if it matches the declaration, and otherwise tries to create it.
    async fn declared_queue(&self, name: &QueueName, queue: &QueueDeclaration) -> Result<QueueState, Refusal> {
        let current = match self.known_queue(name) {
            Ok(found) => Some(found),
            Err(Refusal::NotFound { .. }) => None,
            Err(refusal) => return Err(refusal),
        };
        let command = self.queue_command(queue)?;
        let answer = self.node.catalogue.read(|catalogue| catalogue.answer_if_unchanged(&command))?;
        if let Some((record, place)) = &current
            && (matches!(answer, Some(Answer::Queue { id, .. }) if id == record.id) || self.is_partition(queue)?)
        {
            #[cfg(feature = "simulation")]
            if ferrymq_replication::simulation::Flaw::ConfirmIntoDeleted.is_set() {
                return Ok(QueueState { name: name.clone(), messages: 0, consumers: 0 });
            }
            // The shard knows whether the queue still exists, even if this node's catalogue is stale.
            return self.declared_again(queue, place).await;
        }
        if current.is_none() && name.as_str().starts_with("amq.") {
            // The queue may exist without this node knowing yet, and may then be redeclared.
            self.node.catalogue.catch_up().await?;
            if matches!(self.known_queue(name), Err(Refusal::NotFound { .. })) {
                let reason = format!("queue name '{name}' contains reserved prefix 'amq.*'");
                return Err(Refusal::Forbidden { reason });
            }
        }
        self.make_queue(name, queue).await
    }

    /// Whether `queue` declares a log that exists as a partition with its topic's retention. The retention is not
    /// compared: the topic may have changed it, and client libraries repeat their original declaration when they
    /// recover.
    fn is_partition(&self, queue: &QueueDeclaration) -> Result<bool, Refusal> {
        let (host, name) = (self.host.as_str(), queue.name.as_str());
        self.node.catalogue.read(|catalogue| queue.log.is_some() && catalogue.keeps_as_its_topic(host, name))
    }

    /// Handles the redeclaration of an existing queue. Messages published next are not auto-deleted because of a lost
    /// consumer.
    async fn declared_again(&self, queue: &QueueDeclaration, place: &QueueLocation) -> Result<QueueState, Refusal> {
        // The queue's creator may not have configured it yet. The count below waits for this.
        self.node.shards.configure_first(place.id, place.shard);
        // All consumers of an exclusive queue belong to this session.
        if queue.auto_delete && !queue.exclusive {
            self.node.shards.renew(place).await?;
        }
        // Only the leader knows whether an auto-delete queue stays.
        let counted = self.node.unless_leaderless(place, queue.auto_delete, self.state(&queue.name, place).boxed());
        // The answer cannot say "unknown", and at 0 programs consider a queue drained or abandoned, and delete it.
        Ok(counted.await?.unwrap_or_else(|| QueueState { name: queue.name.clone(), messages: 1, consumers: 1 }))
    }

    fn queue_command(&self, queue: &QueueDeclaration) -> Result<Command, Refusal> {
        let owner = self.owner();
        self.node.catalogue.read(|catalogue| catalogue.queue_command(self.host.as_str(), queue, owner))
    }
}

/// Refuses a stream or a quorum queue that is transient, exclusive or auto-delete.
pub(crate) fn check_permanence(host: &str, queue: &QueueDeclaration) -> Result<(), Refusal> {
    if queue.log.is_none() && queue.attributes.queue_type != Some(QueueType::Quorum) {
        return Ok(());
    }
    let faults =
        [("non-durable", !queue.durable), ("exclusive-owner", queue.exclusive), ("auto-delete", queue.auto_delete)];
    let Some((property, _)) = faults.into_iter().find(|(_, fault)| *fault) else { return Ok(()) };
    let reason = format!("invalid property '{property}' for queue '{}' in vhost '{host}'", queue.name);
    Err(Refusal::Precondition { reason })
}
