//! Reads the replicas on this broker. A shard and the catalogue are never locked together.

use std::{collections::BTreeMap, time::Duration};

use ferrymq_catalogue::Catalogue;
use ferrymq_overseer::{MAX_ROWS, QueueFigures, now};
use ferrymq_queue::QueueId;
use ferrymq_replication::NodeId;
use serde::{Deserialize, Serialize};

use super::{MonitorState, time_slice::TimeSlice};
use crate::{
    majority::is_majority,
    node::Parts,
    shard::{Reading, Replica},
};

/// What a replica knows about a queue.
#[derive(Serialize, Deserialize)]
pub(super) struct QueueReport {
    pub(super) queue: QueueId,
    /// The last entry that the replica has applied.
    pub(super) applied: u64,
    pub(super) messages: u64,
    /// Only the leader has them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) figures: Option<Box<QueueFigures>>,
    /// The node and the number of its single active consumer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) active: Option<(NodeId, u64)>,
}

/// Which queues a walk visits.
#[derive(Clone, Copy)]
pub(super) enum Pass {
    /// All that were ever used.
    Survey,
    /// Those with messages or traffic. Their rates are updated for the time since the last sample.
    Sample(Duration),
}

/// Returns the term in which a replica leads, if it reaches a quorum. A leader pauses only some time after it has lost
/// its quorum.
pub(super) fn led_term(parts: &Parts, replica: &Replica) -> Option<u64> {
    let term = replica.serves()?;
    let has_quorum = replica.group.view().sides.iter().all(|side| {
        let reached = side.iter().filter(|node| parts.peers.reaches(**node));
        is_majority(reached.count(), side.len())
    });
    has_quorum.then_some(term)
}

pub(super) fn is_log(catalogue: &Catalogue, queue: QueueId) -> bool {
    catalogue.logs.queues.contains_key(&queue.get())
}

/// Visits the queues that this broker leads and that clients can see, each with its shard. Returns the shards that it
/// has read to their end.
pub(super) async fn walk(
    parts: &Parts,
    pass: Pass,
    visit: &mut (dyn FnMut(&Catalogue, u32, &Reading) + Send),
) -> Vec<u32> {
    let (mut complete, mut slice, now) = (Vec::new(), TimeSlice::begin(), now());
    'shards: for (shard, replica) in parts.replicas.all() {
        let Some(term) = led_term(parts, &replica) else { continue };
        let mut cursor = Some(QueueId::MIN);
        while let Some(from) = cursor {
            let chunk = match pass {
                Pass::Survey => replica.group.machine().survey(term, from, now),
                Pass::Sample(elapsed) => replica.group.machine().sample(term, from, now, elapsed),
            };
            let Some((readings, next)) = chunk else { continue 'shards };
            let visit_all = |catalogue: &Catalogue| {
                let visible = readings.iter().filter(|reading| !catalogue.is_internal_queue(reading.queue.get()));
                visible.for_each(|reading| visit(catalogue, shard, reading));
            };
            if parts.catalogue.read(visit_all).is_err() {
                continue 'shards;
            }
            cursor = next;
            slice.yield_if_over().await;
        }
        complete.push(shard);
    }
    complete
}

/// Reports on those of `queues` that the replicas on this broker know.
pub(super) async fn report(
    parts: &Parts,
    state: &MonitorState,
    queues: &[(u32, QueueId)],
    with_samples: bool,
) -> Vec<QueueReport> {
    let mut by_shard: BTreeMap<u32, Vec<QueueId>> = BTreeMap::new();
    for (shard, queue) in queues.iter().take(MAX_ROWS) {
        by_shard.entry(*shard).or_default().push(*queue);
    }
    let (mut reports, mut slice, now) = (Vec::new(), TimeSlice::begin(), now());
    for (shard, queues) in by_shard {
        let Some(replica) = parts.replicas.get(shard) else { continue };
        let (term, applied) = (led_term(parts, &replica), replica.group.applied());
        // A replica that has known no leader since its start cannot tell how much of its log is committed.
        let may_count = parts.peers.leaders.last_of(shard).is_some() && !replica.group.is_behind();
        for queue in queues {
            let led = term.and_then(|term| replica.group.machine().figures(term, queue, now));
            if let Some((mut figures, active)) = led {
                if with_samples {
                    figures.samples = state.history().view((shard, queue), now);
                }
                let messages = figures.ready + figures.unacknowledged;
                let active = active.map(|key| (key.node, key.consumer));
                reports.push(QueueReport { queue, applied, messages, figures: Some(Box::new(figures)), active });
            } else if may_count && let Some(stored) = replica.group.machine().machine().queue(queue) {
                reports.push(QueueReport { queue, applied, messages: stored.len(), figures: None, active: None });
            }
            slice.yield_if_over().await;
        }
    }
    reports
}
