//! Is anything wrong?

use axum::response::Response;
use ferrymq_overseer::{Cluster, ObjectTotals, Query, Queue, QueueOrder, Result, now};
use maud::{Markup, html};

use super::{
    Page, Section, cluster,
    format::{count, counted, rate},
    queues,
    view::{
        self, chart,
        grid::{
            Column::{Short, Wide},
            Grid,
        },
    },
};
use crate::{
    Request,
    diagnosis::{Diagnosis, Evidence, Severity, diagnose},
};

/// The number of queues that each list looks at.
const ROWS: usize = 8;

pub(super) async fn page(request: &Request) -> Result<Response> {
    let (access, top) = (&request.access, Query { reverse: true, limit: ROWS, ..Query::default() });
    let (health, totals, unattended, busiest) = tokio::join!(
        access.health(),
        access.totals(&top.hosts),
        access.queues(&top, QueueOrder::Unattended),
        access.queues(&top, QueueOrder::PublishRate),
    );
    let mut ailing: Vec<(&Queue, Diagnosis)> = Vec::new();
    for queue in unattended.iter().chain(&busiest).flat_map(|listing| &listing.rows) {
        let diagnosis = diagnose(queue, Evidence { now: now(), ..Evidence::default() });
        if diagnosis.severity >= Severity::Warning && !ailing.iter().any(|(q, _)| q.definition == queue.definition) {
            ailing.push((queue, diagnosis));
        }
    }
    let content = html! {
        @match &health {
            Ok(health) => { (verdict(health, unattended.is_ok().then_some(ailing.len()))) }
            Err(error) => { (view::refusal(error)) }
        }
        (totals.as_ref().map_or_else(view::refusal, figures))
        @if let Err(error) = &unattended { (view::card("Needs a look", view::refusal(error))) }
        @else if !ailing.is_empty() { (view::card("Needs a look", attention(&ailing))) }
        @if let Ok(totals) = &totals { @if !totals.samples.is_empty() { (chart::history(&totals.samples)) } }
        (view::card("Busiest queues", match &busiest {
            Ok(listing) if listing.rows.is_empty() => queues::none(),
            Ok(listing) => html! {
                (queues::grid(&listing.rows))
                div.foot { span { (counted(listing.total, "queue")) } a.button.small href="/queues" { "All queues" } }
            },
            Err(error) => view::refusal(error),
        }))
    };
    Ok(Page::new(Section::Overview, "Overview").live().show(request, content))
}

fn verdict(health: &Cluster, ailing: Option<usize>) -> Markup {
    const BROKERS: &str = "Every broker serves, and every mirror is in sync.";
    cluster::trouble(health).unwrap_or_else(|| match ailing {
        Some(0) => view::banner(Severity::Good, "All is well.", BROKERS),
        Some(1) => view::banner(Severity::Warning, "A queue needs a look.", BROKERS),
        Some(_) => view::banner(Severity::Warning, "Some queues need a look.", BROKERS),
        None => view::banner(Severity::Neutral, "The state of the queues is not known.", BROKERS),
    })
}

fn figures(totals: &ObjectTotals) -> Markup {
    view::figures(&[
        ("In", Some(rate(totals.traffic.published.rate))),
        ("Out", Some(rate(totals.traffic.delivered.rate))),
        ("Ready", totals.ready.map(count)),
        ("Unacknowledged", totals.unacknowledged.map(count)),
        ("Connections", Some(count(totals.clients.connections))),
        ("Consumers", Some(count(totals.clients.consumers))),
    ])
}

fn attention(ailing: &[(&Queue, Diagnosis)]) -> Markup {
    let mut grid = Grid::new(&[Wide("Queue"), Short("State"), Wide("Why")]);
    for (Queue { definition, .. }, diagnosis) in ailing {
        let name = view::qualified("/queue", &definition.vhost, &definition.name);
        grid.row(&[&name, &view::badge(diagnosis.severity, diagnosis.label), &diagnosis.sentence]);
    }
    html! {
        (grid)
        @if ailing.len() >= ROWS {
            div.foot { span { "There may be more." } a.button.small href="/queues?sort=state" { "Queues by state" } }
        }
    }
}
