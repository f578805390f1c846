//! Finds objects of every kind by a part of their name.

use axum::response::Response;
use ferrymq_overseer::{ClientFilter, Listing, QueueOrder, Result};
use maud::{Markup, html};

use super::{
    Page, Section, connections, exchanges, queues, topics,
    url::parameter,
    view::{self, grid::Grid, paging::Paging},
};
use crate::Request;

pub(super) async fn page(request: &Request) -> Result<Response> {
    let text = parameter(request, "q").trim();
    let found = if text.is_empty() { Vec::new() } else { search(request, text).await };
    let sentence = if text.is_empty() { "Type a part of a name." } else { "Nothing has such a name." };
    let content = html! {
        form.filter { input type="search" name="q" value=(text) aria-label="Part of a name"; button { "Find" } }
        @if found.is_empty() { div.card { (view::empty(sentence, "To search messages, open their queue.")) } }
        @for card in &found { (card) }
    };
    let page = Page::new(Section::Other, "Find").about("Search queues, exchanges, topics and connections by name.");
    Ok(page.show(request, content))
}

async fn search(request: &Request, text: &str) -> Vec<Markup> {
    let [of_queues, of_exchanges, of_topics, of_clients] =
        ["queues", "exchanges", "topics", "connections"].map(|key| {
            let mut paging = Paging::part(request, key, 10);
            text.clone_into(&mut paging.query.name);
            paging
        });
    let (access, all) = (&request.access, ClientFilter::default());
    let (queues, exchanges, topics, clients) = tokio::join!(
        access.queues(&of_queues.query, QueueOrder::Name),
        access.exchanges(&of_exchanges.query),
        access.topics(&of_topics.query),
        access.connections(&of_clients.query, &all),
    );
    let cards = [
        card("Queues", &of_queues, &queues, queues::grid),
        card("Exchanges", &of_exchanges, &exchanges, exchanges::grid),
        card("Topics", &of_topics, &topics, topics::grid),
        card("Connections", &of_clients, &clients, connections::grid),
    ];
    cards.into_iter().flatten().collect()
}

fn card<T>(title: &str, paging: &Paging<'_>, found: &Result<Listing<T>>, grid: fn(&[T]) -> Grid) -> Option<Markup> {
    let nothing = found.as_ref().is_ok_and(|found| found.matching == 0 && found.silent.is_empty());
    (!nothing).then(|| view::card(title, paging.show(found, &grid, Markup::default())))
}
