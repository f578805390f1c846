//! May I restart a broker?

use axum::response::Response;
use ferrymq_overseer::{Cluster, Node, NodeFigures, Result, Role, Shard};
use maud::{Markup, html};

use super::{
    Page, Section,
    format::{bytes, count, counted, duration, moment, sentence},
    view::{
        self, chart,
        grid::{
            Column::{Short, Text, Wide},
            Grid,
        },
        paging::Paging,
    },
};
use crate::{Request, diagnosis::Severity};

pub(super) async fn page(request: &Request) -> Result<Response> {
    let mut cluster = request.access.cluster().await?;
    cluster.shards.sort_by_key(|shard| (shard.leader.is_some(), !lags(shard), shard.number));
    let (of_brokers, of_shards) = (Paging::part(request, "brokers", 12), Paging::part(request, "shards", 20));
    let table = shards(of_shards.slice(&cluster.shards));
    let none = view::empty("The cluster has not formed yet.", "");
    let content = html! {
        (trouble(&cluster).unwrap_or_else(|| restart(&cluster)))
        div.brokers { @for node in of_brokers.slice(&cluster.nodes) { (broker(&cluster, node)) } }
        (of_brokers.links(cluster.nodes.len() as u64))
        (view::card("Shards", of_shards.frame(&table, cluster.shards.len() as u64, &[], none)))
    };
    let actions = html! {
        @if request.access.principal().has(Role::Administrator) {
            a.button href="/definitions" { "Export definitions" }
        }
    };
    Ok(Page::new(Section::Cluster, "Cluster").actions(actions).live().show(request, content))
}

fn lags(shard: &Shard) -> bool {
    shard.in_sync.len() < shard.members.len()
}

fn serves(node: &Node) -> bool {
    node.figures.as_ref().is_some_and(|figures| figures.serves)
}

/// Says what is wrong with the brokers, the worst first.
pub(super) fn trouble(cluster: &Cluster) -> Option<Markup> {
    let leaderless = cluster.shards.iter().filter(|shard| shard.leader.is_none()).count() as u64;
    let lagging = cluster.shards.iter().filter(|shard| shard.leader.is_some() && lags(shard)).count() as u64;
    let away: Vec<&str> = cluster.nodes.iter().filter(|node| !serves(node)).map(|node| node.name.as_str()).collect();
    let found = [
        (leaderless > 0).then(|| format!("There is no leader for {}.", counted(leaderless, "shard"))),
        cluster.publishers_blocked.as_ref().map(|why| sentence(&format!("Publishers are held back: {why}"))),
        (!away.is_empty())
            .then(|| format!("{} {} not serving.", away.join(", "), if away.len() == 1 { "is" } else { "are" })),
        (lagging > 0).then(|| format!("A mirror is out of sync in {}.", counted(lagging, "shard"))),
    ];
    let found: Vec<String> = found.into_iter().flatten().collect();
    let (worst, others) = found.split_first()?;
    let stops_clients = leaderless > 0 || cluster.publishers_blocked.is_some();
    Some(view::banner(if stops_clients { Severity::Critical } else { Severity::Warning }, worst, &others.join(" ")))
}

fn restart(cluster: &Cluster) -> Markup {
    if cluster.nodes.len() == 1 {
        view::banner(Severity::Neutral, "This cluster has one broker.", "Clients are not served while it restarts.")
    } else if cluster.nodes.iter().any(|node| node.may_not_stop.is_some()) {
        view::banner(Severity::Warning, "Not every broker may be restarted now.", "Each of them says why below.")
    } else {
        view::banner(Severity::Good, "You may restart any one broker.", "Look here again before you restart the next.")
    }
}

fn broker(cluster: &Cluster, node: &Node) -> Markup {
    let (severity, state) = match node {
        Node { figures: None, .. } => (Severity::Critical, "No answer"),
        Node { may_not_stop: Some(_), .. } => (Severity::Warning, "Do not restart"),
        Node { draining: true, .. } => (Severity::Neutral, "Draining"),
        _ if !serves(node) => (Severity::Warning, "Not serving"),
        _ if cluster.nodes.len() == 1 => (Severity::Good, "Serving"),
        _ => (Severity::Good, "May restart"),
    };
    let led = cluster.shards.iter().filter(|shard| shard.leader.as_ref() == Some(&node.name)).count();
    let why = node.may_not_stop.as_deref().map(sentence).unwrap_or_default();
    let facts = view::facts(&[
        ("State", &view::captioned(&view::badge(severity, state), &why)),
        ("Zone", &node.zone.as_deref().unwrap_or_default()),
        ("Version", &node.version),
        ("Leads", &counted(led as u64, "shard")),
    ]);
    view::card(&node.name, html! { (facts) @if let Some(figures) = &node.figures { (load(figures)) } })
}

fn load(figures: &NodeFigures) -> Markup {
    let used = |used, all, alarm| html! { (bytes(used)) " of " (bytes(all)) (chart::bar(used, all, alarm)) };
    let disk = match figures.disk_free.zip(figures.disk_capacity) {
        Some((free, all)) => used(all.saturating_sub(free), all, figures.disk_alarm),
        None => view::known(None),
    };
    let listeners = html! { @for port in &figures.listeners { code.chip { (port.protocol) " " (port.port) } " " } };
    let expiry = figures.listeners.iter().filter_map(|listener| listener.certificate_expires_at).min();
    view::facts(&[
        ("Up for", &duration(figures.uptime)),
        ("Connections", &count(figures.clients.connections)),
        ("Memory", &used(figures.memory_used, figures.memory_limit, figures.memory_alarm)),
        ("Disk", &disk),
        ("Listeners", &listeners),
        ("Certificate ends", &expiry.map(moment).unwrap_or_default()),
    ])
}

fn shards(shards: &[Shard]) -> Grid {
    let mut grid = Grid::new(&[Short("Shard"), Short("State"), Text("Leader"), Wide("Mirrors")]);
    for shard in shards {
        let state = match shard.leader {
            None => view::badge(Severity::Critical, "No leader"),
            Some(_) if lags(shard) => view::badge(Severity::Warning, "Degraded"),
            Some(_) => view::badge(Severity::Good, "In sync"),
        };
        let mirrors = html! {
            @for name in &shard.members {
                span.chip { (name) @if shard.leader.is_some() && !shard.in_sync.contains(name) { " (behind)" } } " "
            }
        };
        let name = if shard.number == 0 { "Catalogue".to_owned() } else { format!("Shard {}", shard.number) };
        grid.row(&[&name, &state, &shard.leader.as_deref().unwrap_or("None"), &mirrors]);
    }
    grid
}
