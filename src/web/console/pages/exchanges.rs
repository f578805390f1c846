//! Exchanges, and where one of them routes to.

use axum::response::Response;
use ferrymq_overseer::{BindingFilter, Destination, Exchange, Result};
use maud::{Markup, html};

use super::{
    Page, Section,
    format::yes_or_no,
    url::{Url, object},
    view::{
        self,
        grid::{
            Column::{Short, Text, Wide},
            Grid,
        },
        map,
        paging::{self, Paging},
    },
};
use crate::Request;

pub(super) async fn list(request: &Request) -> Result<Response> {
    let paging = Paging::list(request);
    let (hosts, listing) = tokio::join!(paging::hosts(request), request.access.exchanges(&paging.query));
    let none = view::empty("You can see no exchange.", "Ask an administrator for permissions on a virtual host.");
    let content = paging::filter(request, "Filter by name", &hosts, paging.show(&listing, &grid, none));
    Ok(Page::new(Section::Exchanges, "Exchanges").show(request, content))
}

pub(super) fn grid(exchanges: &[Exchange]) -> Grid {
    let mut grid = Grid::new(&[Wide("Name"), Short("Type"), Short("Durable"), Text("Policy"), Text("Declared by")]);
    for Exchange { definition, policy, owner } in exchanges {
        grid.row(&[
            &view::qualified("/exchange", &definition.vhost, &definition.name),
            &definition.kind,
            &yes_or_no(definition.durable),
            &policy.as_deref().unwrap_or_default(),
            &owner.as_deref().unwrap_or_default(),
        ]);
    }
    grid
}

pub(super) async fn page(request: &Request) -> Result<Response> {
    let (vhost, name) = object(request);
    let Exchange { definition, policy, owner } = request.access.exchange(vhost, name).await?;
    let routes = routes(request, definition.internal).await.unwrap_or_else(|error| view::refusal(&error));
    let details = view::facts(&[
        ("Type", &definition.kind),
        ("Durable", &yes_or_no(definition.durable)),
        ("Auto-delete", &yes_or_no(definition.auto_delete)),
        ("Internal", &yes_or_no(definition.internal)),
        ("Policy", &policy.unwrap_or_default()),
        ("Declared by", &owner.unwrap_or_default()),
    ]);
    let content = html! {
        (view::card("Routes", routes))
        div.pair {
            (view::card("Details", details))
            (view::card("Arguments", view::entries(&definition.arguments, "It has no arguments.")))
        }
    };
    let actions =
        html! { @if !definition.internal { a.button href=(Url::of("/publish", vhost, name)) { "Publish…" } } };
    let page = Page::new(Section::Exchanges, &view::visible(name)).about(&format!("Exchange in virtual host {vhost}"));
    Ok(page.actions(actions).show(request, content))
}

async fn routes(request: &Request, internal: bool) -> Result<Markup> {
    let (access, (vhost, name)) = (&request.access, object(request));
    // Both sides turn their pages together.
    let paging = Paging::part(request, "bindings", 12).within(vhost);
    let to = BindingFilter { destination: Some(Destination::Exchange(name.to_owned())), ..BindingFilter::default() };
    let from = BindingFilter { source: Some(name.to_owned()), destination: None, implicit: name.is_empty() };
    let (to, from) = tokio::try_join!(access.bindings(&paging.query, &to), access.bindings(&paging.query, &from))?;
    let mut before = vec![map::gap(if internal { "Clients may not publish to it." } else { "Clients publish to it." })];
    before.extend(to.rows.iter().map(map::source));
    let mut after: Vec<_> = from.rows.iter().map(map::destination).collect();
    if after.is_empty() {
        after.push(map::gap(if from.matching == 0 { "Nothing is bound to it." } else { "Nothing more is bound." }));
    }
    Ok(html! { (map::routes(&before, "Exchange", name, &after)) (paging.links(to.matching.max(from.matching))) })
}
