//! The brokers and the shards of the cluster.

use ferrymq_overseer::{Cluster, Error, Node, NodeFigures, Result, Scope, Shard};
use ferrymq_replication::task;
use futures::future::join3;

use super::{
    MonitorState,
    brokers::Brokers,
    wire::{Request, Response},
};
use crate::{counters::Count, lifecycle::Phase, node::Parts};

/// The journal reports a shortage unless this many segments fit beside the one that it has allocated ahead.
const RESERVED_SEGMENTS: u64 = 2;

pub(super) async fn view(brokers: &Brokers<'_>) -> Result<Cluster> {
    let Parts { lifecycle, local, shards, .. } = brokers.parts;
    let (view, linkage, responses) =
        join3(lifecycle.cluster_view(), lifecycle.linkage(), brokers.ask_all(&Request::Node)).await;
    let view = view.map_err(Error::Unavailable)?;
    let nodes = responses.into_iter().filter_map(|(id, response)| {
        let (node, record) = (view.nodes.iter().find(|node| node.id == id)?, brokers.records.get(&id)?);
        let verdict = view.safe_to_stop(id, &linkage);
        Some(Node {
            name: brokers.name(id),
            zone: node.zone.clone(),
            version: node.version.as_ref().unwrap_or(&record.version).clone(),
            draining: node.draining,
            may_not_stop: (!verdict.safe).then_some(verdict.reason),
            figures: if let Some(Response::Node(figures)) = response { Some(figures) } else { None },
        })
    });
    let answers = |id| view.nodes.iter().any(|node| node.id == id && node.reachable);
    let groups = view.shards.iter().map(|shard| Shard {
        number: shard.id,
        leader: shard.leader.filter(|_| shard.is_led(answers)).map(|leader| brokers.name(leader)),
        members: brokers.names(&mut shard.placed_on.union(&shard.voters)),
        in_sync: brokers.names(&mut shard.in_sync.iter()),
    });
    Ok(Cluster {
        id: view.cluster_id.clone(),
        node: brokers.name_at(local.settings.ordinal),
        level: view.level,
        nodes: nodes.collect(),
        shards: groups.collect(),
        publishers_blocked: shards.blocked.borrow().clone(),
    })
}

/// Returns this broker's figures, or `None` if the process is ending.
pub(super) async fn own_figures(parts: &Parts, state: &MonitorState) -> Option<NodeFigures> {
    let permit = state.probe.clone().acquire_owned().await.ok()?;
    let (local, settings) = (parts.local.clone(), state.settings.clone());
    let mut figures = NodeFigures {
        serves: parts.lifecycle.phase().0 == Phase::Serving,
        uptime: u64::try_from(state.started.elapsed().as_millis()).unwrap_or(u64::MAX),
        memory_limit: local.settings.memory_high_water,
        disk_free_limit: local.settings.journal.segment_bytes.saturating_mul(RESERVED_SEGMENTS),
        logins: parts.shards.counters().total(Count::Logins),
        logins_refused: parts.shards.counters().total(Count::LoginsRefused),
        ..NodeFigures::default()
    };
    let probe = move || {
        let _permit = permit;
        figures.memory_used = (local.settings.memory_used)();
        figures.memory_alarm = local.is_over_high_water();
        figures.disk_alarm = local.store.is_short_of_space();
        figures.clients = settings.register.totals(&Scope::All);
        (settings.process)(&mut figures);
        figures
    };
    task::blocking(probe).await.ok()
}
