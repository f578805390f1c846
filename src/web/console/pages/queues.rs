//! The list of queues.

use axum::response::Response;
use ferrymq_overseer::{Queue, QueueKind, QueueOrder, Result, now};
use maud::Markup;

use super::{
    Page, Section,
    format::{bytes, count, rate},
    url::{Url, parameter},
    view::{
        self,
        grid::{
            Column::{Number, Short, Wide},
            Grid, SortLink,
        },
        known,
        paging::{self, Paging},
    },
};
use crate::{
    Request,
    diagnosis::{Evidence, diagnose},
};

/// The columns that sort. The address has their label in lower case.
const ORDERS: [(&str, QueueOrder); 8] = [
    ("Name", QueueOrder::Name),
    ("State", QueueOrder::Unattended),
    ("Ready", QueueOrder::Ready),
    ("Unacked", QueueOrder::Unacknowledged),
    ("Consumers", QueueOrder::Consumers),
    ("In", QueueOrder::PublishRate),
    ("Out", QueueOrder::DeliverRate),
    ("Size", QueueOrder::Bytes),
];

pub(super) async fn list(request: &Request) -> Result<Response> {
    let chosen = ORDERS.iter().find(|(label, _)| label.eq_ignore_ascii_case(parameter(request, "sort")));
    let order = chosen.map_or(QueueOrder::Name, |(_, order)| *order);
    let reversed = parameter(request, "reverse") == "1";
    let mut paging = Paging::list(request);
    // Whoever sorts by a figure looks for the largest.
    paging.query.reverse = (order != QueueOrder::Name) != reversed;
    let (hosts, listing) = tokio::join!(paging::hosts(request), request.access.queues(&paging.query, order));
    let direction = if paging.query.reverse { "descending" } else { "ascending" };
    let sortable = |rows: &[Queue]| {
        let mut grid = grid(rows);
        for (label, by) in ORDERS {
            let url = Url::here(request).without("page").with("sort", &label.to_lowercase());
            let url = if by == order && !reversed { url.with("reverse", "1") } else { url.without("reverse") };
            grid.sort_links.push(SortLink { label, url, direction: (by == order).then_some(direction) });
        }
        grid
    };
    let content = paging::filter(request, "Filter by name", &hosts, paging.show(&listing, &sortable, none()));
    Ok(Page::new(Section::Queues, "Queues").live().show(request, content))
}

pub(super) fn none() -> Markup {
    view::empty("There are no queues yet.", "A queue appears here when a program or a Topic resource declares it.")
}

pub(super) fn kind(queue: &Queue) -> &'static str {
    match queue.kind {
        QueueKind::Classic => "Classic",
        QueueKind::Quorum => "Quorum",
        QueueKind::Stream => "Stream",
    }
}

pub(super) fn grid(queues: &[Queue]) -> Grid {
    let mut grid = Grid::new(&[
        Wide("Name"),
        Short("State"),
        Short("Type"),
        Number("Ready"),
        Number("Unacked"),
        Number("Consumers"),
        Number("In"),
        Number("Out"),
        Number("Size"),
    ]);
    let evidence = Evidence { now: now(), ..Evidence::default() };
    for queue in queues {
        let (figures, diagnosis) = (queue.figures.as_ref(), diagnose(queue, evidence));
        // The leader of a log does not know its readers.
        let consumed = figures.filter(|_| queue.kind != QueueKind::Stream);
        grid.row(&[
            &view::qualified("/queue", &queue.definition.vhost, &queue.definition.name),
            &view::badge(diagnosis.severity, diagnosis.label),
            &kind(queue),
            &known(figures.map(|f| count(f.ready))),
            &known(consumed.map(|f| count(f.unacknowledged))),
            &known(consumed.map(|f| count(f.consumers.into()))),
            &known(figures.map(|f| rate(f.traffic.published.rate))),
            &known(consumed.map(|f| rate(f.traffic.delivered.rate))),
            &known(figures.map(|f| bytes(f.bytes))),
        ]);
    }
    grid
}
