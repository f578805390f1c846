//! Declaring queues.

use std::time::Duration;

use ferrymq_catalogue::{Answer, Command, rights::Permission};
use ferrymq_core::{ExchangeName, Kind, QueueDeclaration, QueueName, QueueState, QueueType, Refusal};
use ferrymq_queue::QueueId;
use futures::FutureExt as _;
use tokio::time::{Instant, sleep};

use super::Session;
use crate::{clients::Way, metadata::QueueLocation, refusal::unavailable, timeouts::PATIENCE};

/// While it is not known whether the owner of an exclusive queue has left, that is asked this often.
const ASK_AGAIN: Duration = Duration::from_millis(250);

impl Session {
    /// Declares a queue, by whatever name; where it has none, it gets one.
    pub(super) async fn declare(&self, mut queue: QueueDeclaration) -> Result<QueueState, Refusal> {
        if queue.log.is_some() || queue.attributes.queue_type == Some(QueueType::Quorum) {
            self.must_be_permanent(&queue)?;
        }
        // As in RabbitMQ: it ends with its connection, so it may be declared again as durable or not.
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
                // One that is in the way may be gone already, or its owner: then it is made anew.
                Err(refusal @ (Refusal::NotFound { kind: Kind::Queue, .. } | Refusal::Locked { .. })) => {
                    let way = self.node.make_way(self.host.as_str(), name.as_str()).await?;
                    // Where the one that was gone has been made anew by another client, it is that one which is declared.
                    let stays_locked = way == Way::Taken && matches!(refusal, Refusal::Locked { .. });
                    if stays_locked || Instant::now() >= until {
                        return Err(refusal);
                    }
                    // It may be this client's own, from a broker that crashed: libraries that recover declare only once.
                    if way == Way::InDoubt {
                        sleep(ASK_AGAIN).await;
                    }
                }
                // This node had not heard of the partition when it looked, and has now.
                Err(Refusal::Inequivalent { .. }) if Instant::now() < until && self.is_partition(&queue)? => {}
                // One that went with its last consumer is in the catalogue a little longer: its shard knows.
                Err(refusal @ Refusal::Inequivalent { .. }) => {
                    let stays = self.known_queue(&name).is_ok_and(|(record, _)| !record.auto_delete);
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

    async fn make_queue(&self, name: &QueueName, queue: &QueueDeclaration) -> Result<QueueState, Refusal> {
        if let Some(exchange) = &queue.attributes.dead_letter_exchange {
            self.may(Permission::Read, name)?;
            self.access.to_exchange(&self.node, Permission::Write, &ExchangeName::new(exchange.as_str())?)?;
        }
        let command = self.queue_command(queue)?;
        let no_sense = || unavailable("the catalogue gave an answer that makes no sense");
        let Answer::Queue { id, shard, made } = self.change(command).await? else { return Err(no_sense()) };
        let (virtual_host, id) = (self.host.to_string(), QueueId::new(id).ok_or_else(no_sense)?);
        let place = QueueLocation { virtual_host, name: name.to_string(), shard, id };
        // Also where it was there: a command whose answer was lost is sent again, and finds what it has made.
        if queue.exclusive {
            self.node.own(self.number, id, queue);
        }
        if !made {
            return self.declared_again(queue, &place).await;
        }
        self.node.shards.create_in_shard(shard, &[id]).await?;
        Ok(QueueState { name: name.clone(), messages: 0, consumers: 0 })
    }

    /// The queue that is there, where it is as declared; else one that is made.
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
            // Its shard knows whether it is there still, whatever this node has heard.
            return self.declared_again(queue, place).await;
        }
        if current.is_none() && name.as_str().starts_with("amq.") {
            // Also one that this node has not heard of may be declared again.
            self.node.catalogue.catch_up().await?;
            if matches!(self.known_queue(name), Err(Refusal::NotFound { .. })) {
                let reason = format!("queue name '{name}' contains reserved prefix 'amq.*'");
                return Err(Refusal::Forbidden { reason });
            }
        }
        self.make_queue(name, queue).await
    }

    /// Whether a log is declared that is there as a partition, with its topic's retention. That is not compared: the topic may
    /// have changed it, and libraries that recover declare what they did at first.
    fn is_partition(&self, queue: &QueueDeclaration) -> Result<bool, Refusal> {
        let (host, name) = (self.host.as_str(), queue.name.as_str());
        self.node.catalogue.read(|catalogue| queue.log.is_some() && catalogue.keeps_as_its_topic(host, name))
    }

    /// The queue that is there, for who declares it: what is published to it next does not go with a consumer that is lost.
    async fn declared_again(&self, queue: &QueueDeclaration, place: &QueueLocation) -> Result<QueueState, Refusal> {
        // Whoever made it may not have got as far. The count below waits for this.
        self.node.shards.configure_first(place.id, place.shard);
        // The consumers of an exclusive one are those of this session.
        if queue.auto_delete && !queue.exclusive {
            self.node.shards.renew(place).await?;
        }
        // Whether one stays that goes with its last consumer, only its leader knows.
        let counted = self.node.unless_leaderless(place, queue.auto_delete, self.state(&queue.name, place).boxed());
        // The answer has no way to say "not known", and at 0 programs take a queue for drained or abandoned, and delete it.
        Ok(counted.await?.unwrap_or_else(|| QueueState { name: queue.name.clone(), messages: 1, consumers: 1 }))
    }

    fn queue_command(&self, queue: &QueueDeclaration) -> Result<Command, Refusal> {
        let owner = self.owner();
        self.node.catalogue.read(|catalogue| catalogue.queue_command(self.host.as_str(), queue, owner))
    }

    /// Refuses a stream or a quorum queue that is transient, exclusive or auto-delete.
    fn must_be_permanent(&self, queue: &QueueDeclaration) -> Result<(), Refusal> {
        let faults =
            [("non-durable", !queue.durable), ("exclusive-owner", queue.exclusive), ("auto-delete", queue.auto_delete)];
        let Some((property, _)) = faults.into_iter().find(|(_, fault)| *fault) else { return Ok(()) };
        let reason = format!("invalid property '{property}' for queue '{}' in vhost '{}'", queue.name, self.host);
        Err(Refusal::Precondition { reason })
    }
}
