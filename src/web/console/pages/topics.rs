//! Topics, and who is behind in one of them.

use axum::response::Response;
use ferrymq_overseer::{ClientFilter, Consumer, Error, Query, Queue, Result, Scope, Topic};
use futures::future::join_all;
use maud::{Markup, html};

use super::{
    Page, Section, connections,
    format::{bytes, count, counted, rate},
    queue, queues,
    url::{Url, object},
    view::{
        self, chart,
        grid::{
            Column::{Number, Short, Text, Wide},
            Grid,
        },
        known,
        paging::{self, Paging},
    },
};
use crate::Request;

/// The partitions on a page. Each costs one question to every broker.
const PARTITIONS: usize = 12;
/// The readers that are shown of each partition. Its own page has the rest.
const READERS: usize = 10;

pub(super) async fn list(request: &Request) -> Result<Response> {
    let paging = Paging::list(request);
    let (hosts, listing) = tokio::join!(paging::hosts(request), request.access.topics(&paging.query));
    let advice = "A Topic resource in Kubernetes declares an exchange together with its queues and partitions.";
    let list = paging.show(&listing, &grid, view::empty("There are no topics yet.", advice));
    Ok(Page::new(Section::Topics, "Topics").show(request, paging::filter(request, "Filter by name", &hosts, list)))
}

pub(super) fn grid(topics: &[Topic]) -> Grid {
    let mut grid =
        Grid::new(&[Wide("Name"), Short("Type"), Text("Declared by"), Number("Queues"), Number("Partitions")]);
    for topic in topics {
        let name = view::qualified("/topic", &topic.vhost, &topic.name);
        grid.row(&[&name, &topic.kind, &topic.owner, &topic.queues.len(), &topic.partitions.len()]);
    }
    grid
}

async fn find(request: &Request) -> Result<Topic> {
    let (vhost, name) = object(request);
    let mut query = Query { hosts: Scope::one(vhost), name: name.to_owned(), ..Query::default() };
    loop {
        let listing = request.access.topics(&query).await?;
        if let Some(topic) = listing.rows.into_iter().find(|topic| topic.name == name) {
            return Ok(topic);
        }
        query.after = Some(listing.next.ok_or_else(|| Error::NotFound("this topic does not exist".to_owned()))?);
    }
}

pub(super) async fn page(request: &Request) -> Result<Response> {
    let topic = find(request).await?;
    let (vhost, name) = object(request);
    let paging = Paging::part(request, "queues", 25);
    let (bound, logs) =
        tokio::join!(request.access.named_queues(vhost, paging.slice(&topic.queues)), partitions(request, &topic));
    let none = view::empty("The topic declares no queue.", "Its exchange shows what programs have bound to it.");
    let bound = match bound {
        Ok(bound) => paging.frame(&queues::grid(&bound), topic.queues.len() as u64, &[], none),
        Err(error) => view::refusal(&error),
    };
    let content = html! {
        @if !topic.partitions.is_empty() { (logs.unwrap_or_else(|error| view::refusal(&error))) }
        @if topic.partitions.is_empty() || !topic.queues.is_empty() { (view::card("Queues", bound)) }
    };
    let actions = html! {
        a.button href=(Url::of("/exchange", vhost, name)) { "Show its exchange" }
        a.button href=(Url::of("/publish", vhost, name)) { "Publish…" }
    };
    let page = Page::new(Section::Topics, name).about(&format!("Declared by {} in virtual host {vhost}", topic.owner));
    Ok(page.actions(actions).live().show(request, content))
}

async fn partitions(request: &Request, topic: &Topic) -> Result<Markup> {
    let paging = Paging::part(request, "partitions", PARTITIONS);
    let names = paging.slice(&topic.partitions);
    let query = Query { hosts: Scope::one(&topic.vhost), limit: READERS, ..Query::default() };
    let filters: Vec<_> =
        names.iter().map(|name| ClientFilter { queue: Some(name.clone()), ..ClientFilter::default() }).collect();
    let asked: Vec<_> = filters.iter().map(|filter| request.access.consumers(&query, filter)).collect();
    let (logs, listings) = tokio::join!(request.access.named_queues(&topic.vhost, names), join_all(asked));
    let logs = logs?;
    let (mut rows, mut all, mut missing) = (Vec::new(), 0, None);
    for listing in listings {
        match listing {
            Ok(listing) => {
                all += listing.matching;
                rows.extend(listing.rows);
                missing = missing.or(connections::silence(&listing.silent));
            }
            Err(error) => missing = Some(error),
        }
    }
    rows.sort_by_key(|reader| std::cmp::Reverse(lag(reader, &logs)));
    let behind = html! {
        @if let Some(error) = &missing { (view::refusal(error)) } @else if all == 0 { (queue::nobody()) }
        @if !rows.is_empty() { (readers(&rows, &logs)) }
        @if all > rows.len() as u64 || names.len() < topic.partitions.len() {
            div.foot {
                "The partitions on this page have " (counted(all, "reader")) ". Open one to see all of its own."
            }
        }
    };
    let table = paging.frame(&partition_grid(&logs), topic.partitions.len() as u64, &[], Markup::default());
    Ok(html! { (view::card("Who is behind", behind)) (view::card("Partitions", table)) })
}

fn partition_grid(logs: &[Queue]) -> Grid {
    let mut grid = Grid::new(&[
        Wide("Partition"),
        Text("Leader"),
        Text("Offsets"),
        Number("In"),
        Number("Size"),
        Number("Messages"),
    ]);
    for log in logs {
        let (vhost, name, figures) = (&log.definition.vhost, &log.definition.name, log.figures.as_ref());
        let offsets = match log.messages {
            Some(0) => Some("Empty".to_owned()),
            _ => figures.map(|f| format!("{}–{}", count(f.first), count(f.last))),
        };
        let messages = Url::of("/messages", vhost, name);
        let links = html! {
            a.button.small href=(messages) { "Search" } " "
            a.button.small href=(messages.with("order", "live")) { "Live tail" }
        };
        grid.row(&[
            &view::link("/queue", vhost, name),
            &log.leader.as_deref().unwrap_or("None"),
            &known(offsets),
            &known(figures.map(|f| rate(f.traffic.published.rate))),
            &known(figures.map(|f| bytes(f.bytes))),
            &links,
        ]);
    }
    grid
}

/// Returns how many messages a reader has yet to get, and how many its log has.
fn lag(reader: &Consumer, logs: &[Queue]) -> Option<(u64, u64)> {
    let log = logs.iter().find(|log| log.definition.name == reader.queue)?;
    let messages = log.messages?;
    // A log is trimmed, and skips offsets after a loss, so the difference may exceed what there is to read.
    Some((log.figures.as_ref()?.last.saturating_sub(reader.offset?).min(messages), messages))
}

/// Lists the readers of `logs`.
pub(super) fn readers(readers: &[Consumer], logs: &[Queue]) -> Grid {
    let mut grid = Grid::new(&[Wide("Reader"), Text("Log"), Number("Offset"), Number("Behind")]);
    for reader in readers {
        let behind = match lag(reader, logs) {
            Some((behind, all)) => html! { (count(behind)) (chart::bar(behind, all, false)) },
            None => known(None),
        };
        grid.row(&[
            &view::captioned(&view::client(&reader.origin), &reader.tag),
            &view::link("/queue", &reader.origin.vhost, &reader.queue),
            &known(reader.offset.map(count)),
            &behind,
        ]);
    }
    grid
}
