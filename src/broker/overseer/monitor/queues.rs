//! Builds the rows of queues: first what the catalogue knows, then what their replicas report.

use std::collections::HashMap;

use ferrymq_catalogue::Catalogue;
use ferrymq_overseer::{MAX_ROWS, Queue, QueueKind, Result};
use ferrymq_queue::QueueId;
use ferrymq_replication::NodeId;
use futures::StreamExt as _;

use super::{
    brokers::Brokers,
    shards::QueueReport,
    time_slice::TimeSlice,
    wire::{Request, Response},
};
use crate::{majority::is_majority, overseer::describe};

pub(super) type Row = (QueueId, Queue);

pub(super) fn without_ids(rows: Vec<Row>) -> Vec<Queue> {
    rows.into_iter().map(|(_, queue)| queue).collect()
}

/// Returns those of the named queues that exist, with their figures.
pub(super) async fn named(
    brokers: &Brokers<'_>,
    vhost: &str,
    names: &[String],
    with_samples: bool,
) -> Result<Vec<Queue>> {
    let (mut ids, mut slice) = (Vec::new(), TimeSlice::begin());
    for name in names {
        ids.extend(brokers.parts.catalogue.read(|catalogue| Some(catalogue.client_queue(vhost, name)?.id))?);
        if ids.len() == MAX_ROWS {
            break;
        }
        slice.yield_if_over().await;
    }
    let mut rows = describe_all(brokers, &ids).await?;
    measure(brokers, &mut rows, with_samples).await;
    Ok(without_ids(rows))
}

/// Describes the queues that still exist. It locks the catalogue for one at a time, because policies are matched under
/// that lock.
pub(super) async fn describe_all(brokers: &Brokers<'_>, ids: &[u64]) -> Result<Vec<Row>> {
    let (mut rows, mut slice, peers) = (Vec::with_capacity(ids.len()), TimeSlice::begin(), &brokers.parts.peers);
    let (reached, _) = peers.split_by_reach();
    for id in ids {
        let find = |catalogue: &Catalogue| {
            let id = QueueId::new(*id)?;
            let (vhost, name, record) = catalogue.queue_by_id(id)?;
            let queue = describe::queue(catalogue, &*brokers.state.settings.translator, vhost, name)?;
            let members = catalogue.records.shards.get(&record.shard).map(|shard| shard.placed_on.clone());
            Some((id, queue, members.unwrap_or_default()))
        };
        let Some((id, mut queue, members)) = brokers.parts.catalogue.read(find)? else { continue };
        queue.members = brokers.names(&mut members.iter());
        queue.online = brokers.names(&mut members.intersection(&reached));
        let has_quorum = is_majority(queue.online.len(), queue.members.len());
        let leader = peers.leaders.of(queue.shard).filter(|leader| has_quorum && reached.contains(leader));
        queue.leader = leader.map(|leader| brokers.name(leader));
        rows.push((id, queue));
        slice.yield_if_over().await;
    }
    Ok(rows)
}

/// Fills in what the replicas report.
pub(super) async fn measure(brokers: &Brokers<'_>, rows: &mut [Row], with_samples: bool) {
    let wanted = rows.iter().map(|(id, queue)| (queue.shard, *id)).collect();
    let reports = gather(brokers, wanted, with_samples).await;
    for (id, queue) in rows {
        let Some((node, report)) = reports.get(id) else { continue };
        queue.messages = Some(report.messages);
        let Some(mut figures) = report.figures.as_deref().cloned() else { continue };
        if queue.kind == QueueKind::Stream {
            // Numbers count from 1 and offsets from 0. A leader does not know the readers of a log.
            (figures.first, figures.last) = (figures.first.saturating_sub(1), figures.last.saturating_sub(1));
            figures.unconsumed_since = None;
        }
        queue.leader = Some(brokers.name(*node));
        queue.figures = Some(figures);
    }
}

/// Returns the best report on each queue, and its sender: the leader, or else the replica that has applied the most.
///
/// All brokers are asked at once, so a leader that has moved or is silent costs no second round. The others are not
/// waited for once the leaders have answered.
pub(super) async fn gather(
    brokers: &Brokers<'_>,
    queues: Vec<(u32, QueueId)>,
    with_samples: bool,
) -> HashMap<QueueId, (NodeId, QueueReport)> {
    let mut unled: Vec<QueueId> = queues.iter().map(|(_, queue)| *queue).collect();
    let request = Request::Queues { queues, with_samples };
    let (mut pending, mut best) = (brokers.ask_each(&request), HashMap::new());
    let rank = |report: &QueueReport| (report.figures.is_some(), report.applied);
    while !unled.is_empty()
        && let Some((node, response)) = pending.next().await
    {
        let Some(Response::Queues(reports)) = response else { continue };
        for report in reports {
            if best.get(&report.queue).is_none_or(|(_, known)| rank(known) < rank(&report)) {
                best.insert(report.queue, (node, report));
            }
        }
        unled.retain(|queue| best.get(queue).is_none_or(|(_, report)| report.figures.is_none()));
    }
    best
}
