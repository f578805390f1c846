//! The current state of queues: their counts, leaders and effective attributes.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use ferrymq_catalogue::{Catalogue, PolicyKind};
use ferrymq_core::{QueueAttributes, Refusal};
use futures::future::try_join_all;

use super::Admin;
use crate::{
    lifecycle::{Led, ShardView, shard_view},
    link::QueueCounts,
    metadata::QueueLocation,
};

/// The current state of a queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueueView {
    /// Its name.
    pub name: String,
    /// Its messages.
    pub messages: u64,
    /// Its consumers.
    pub consumers: u32,
    /// The leader of its shard. Without one, the message and consumer counts are unknown and reported as 0.
    pub leader: Option<u64>,
    /// Its shard has no leader, or one whose majority is out of reach.
    pub waits: bool,
    /// Its effective settings; `None` if it has neither attributes nor a policy.
    pub effective: Option<Box<Effective>>,
}

/// The attributes that are in force for a queue, and the policies that apply to it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Effective {
    /// The result of its arguments, its topic, both policies and the defaults of its type.
    pub attributes: QueueAttributes,
    /// The name of its policy.
    pub policy: Option<String>,
    /// The name of its operator policy.
    pub operator_policy: Option<String>,
    /// Its attributes name a dead-letter exchange that does not exist.
    pub dead_letter_exchange_missing: bool,
}

impl Effective {
    fn of(catalogue: &Catalogue, queue: &QueueLocation) -> Option<Box<Self>> {
        let attributes = catalogue.configuration(queue.id)?.attributes.clone();
        let (host, ..) = catalogue.queue_by_id(queue.id)?;
        let policy = |kind| catalogue.policy_of_queue(queue.id, kind).map(|policy| policy.name.clone());
        let is_missing = |exchange: &str| !exchange.is_empty() && catalogue.exchange(host, exchange).is_none();
        let effective = Self {
            policy: policy(PolicyKind::Regular),
            operator_policy: policy(PolicyKind::Operator),
            dead_letter_exchange_missing: attributes.dead_letter_exchange.as_deref().is_some_and(is_missing),
            attributes,
        };
        (effective != Self::default()).then(|| Box::new(effective))
    }
}

/// What the nodes report about some queues and their shards.
pub(super) struct QueueReports {
    shards: BTreeMap<u32, ShardView>,
    counts: HashMap<u64, QueueCounts>,
    reachable: BTreeSet<u64>,
}

impl QueueReports {
    /// Returns whether a queue's shard has a leader and all of its mirrors.
    pub(super) fn is_replicated(&self, queue: &QueueLocation) -> bool {
        self.shards.get(&queue.shard).is_some_and(ShardView::is_healthy)
    }
}

impl Admin {
    /// Returns any queue that clients can see, if it exists.
    pub(crate) async fn queue(&self, host: &str, name: &str) -> Result<Option<QueueView>, Refusal> {
        self.catalogue.catch_up_unless_cut_off().await?;
        let found =
            self.catalogue.read(|catalogue| QueueLocation::of(host, name, catalogue.client_queue(host, name)?))?;
        let Some(queue) = found else { return Ok(None) };
        let reports = self.queue_reports(BTreeMap::from([(queue.shard, vec![queue.id.get()])])).await?;
        Ok(Some(self.queue_view(queue, &reports)))
    }

    /// Asks each node and each shard once, however many the queues are.
    pub(super) async fn queue_reports(&self, by_shard: BTreeMap<u32, Vec<u64>>) -> Result<QueueReports, Refusal> {
        let reports = self.replicas.gather_reports().await;
        let led = Led::by_shard(&reports);
        let shards: BTreeMap<u32, ShardView> = self.catalogue.read(|catalogue| {
            let placed = by_shard.keys().filter_map(|shard| Some((*shard, catalogue.records.shards.get(shard)?)));
            placed.map(|(id, record)| (id, shard_view(id, record.placed_on.clone(), led.get(&id)))).collect()
        })?;
        let mut counted = Vec::new();
        for (shard, ids) in by_shard {
            // A leaderless shard cannot be counted, and must not block the report on the others.
            if shards.get(&shard).is_some_and(|view| view.leader.is_some()) {
                counted.push(async move {
                    let counts = self.shards.count(shard, ids.clone(), false).await?;
                    Ok::<_, Refusal>(ids.into_iter().zip(counts).collect::<Vec<_>>())
                });
            }
        }
        let counts = try_join_all(counted).await?.into_iter().flatten().collect();
        Ok(QueueReports { shards, counts, reachable: reports.keys().copied().collect() })
    }

    /// Locks the catalogue for one queue at a time, because the patterns of policies are matched under that lock.
    pub(super) fn queue_view(&self, queue: QueueLocation, reports: &QueueReports) -> QueueView {
        let QueueCounts { messages, consumers, .. } = reports.counts.get(&queue.id.get()).copied().unwrap_or_default();
        let shard = reports.shards.get(&queue.shard);
        QueueView {
            effective: self.catalogue.read(|catalogue| Effective::of(catalogue, &queue)).ok().flatten(),
            name: queue.name,
            messages,
            consumers,
            leader: shard.and_then(|shard| shard.leader),
            waits: shard.is_none_or(|shard| !shard.is_led(|node| reports.reachable.contains(&node))),
        }
    }
}
