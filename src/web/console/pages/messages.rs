//! Searches a queue's messages, and leaves them as they are.

use axum::response::Response;
use ferrymq_overseer::{Browse, Browsed, Error, QueueKind, Result, Search};
use jiff::{civil::DateTime, tz::Offset};
use maud::{Markup, html};

use super::{
    format::{bytes, count, counted, moment},
    message, queue,
    url::{Url, carried, object, parameter},
    view::{
        self,
        grid::{
            Column::{Number, Short, Text, Wide},
            Grid,
        },
    },
};
use crate::{Request, decode};

const ROWS: usize = 50;
/// The bytes of each body that are fetched for its preview.
const PREVIEW_BYTES: usize = 2048;

pub(super) async fn list(request: &Request) -> Result<Response> {
    let (vhost, name) = object(request);
    let order = parameter(request, "order");
    let live = order == "live";
    let wanted = Browse {
        from: parameter(request, "from").parse().ok(),
        newest_first: live || order == "newest",
        limit: ROWS,
        body_bytes: PREVIEW_BYTES,
        search: search(request)?,
    };
    let (queue, found) = tokio::join!(request.access.queue(vhost, name), request.access.browse(vhost, name, &wanted));
    let queue = queue?;
    let start = || Url::here(request).without("from");
    let content = html! {
        (queue::tabs(vhost, name, "/messages"))
        (form(request))
        div.toolbar {
            nav.switch aria-label="Order" {
                @for (value, label) in [("", "Oldest first"), ("newest", "Newest first"), ("live", "Live tail")] {
                    a href=(start().with("order", value)) aria-current=[(value == order).then_some("true")] { (label) }
                }
            }
            @if found.is_ok() { a.button href=(start().at("/messages/export")) { "Export as JSON Lines" } }
        }
        @match &found {
            Ok(found) => { (results(request, found, queue.kind == QueueKind::Stream)) }
            Err(error) => { (view::refusal(error)) }
        }
        p.muted { "Looking delivers and reorders nothing. It is recorded in the audit trail." }
    };
    let page = queue::frame(&queue).status(found.as_ref().err().map(super::status).unwrap_or_default());
    Ok(if live { page.live() } else { page }.show(request, content))
}

/// Parses the search in a page's address.
pub(super) fn search(request: &Request) -> Result<Search> {
    let text = |key| parameter(request, key).to_owned();
    let (since, until) = (time(parameter(request, "since"))?, time(parameter(request, "until"))?);
    Ok(Search { routing_key: text("key"), header: text("header"), text: text("text"), since, until })
}

fn time(text: &str) -> Result<Option<u64>> {
    if text.is_empty() {
        return Ok(None);
    }
    match text.parse::<DateTime>().and_then(|time| Offset::UTC.to_timestamp(time)) {
        Ok(time) => Ok(Some(time.as_millisecond().max(0).unsigned_abs())),
        Err(_) => Err(Error::Invalid("a time must be in UTC and look like 2027-01-31T14:30".to_owned())),
    }
}

fn form(request: &Request) -> Markup {
    let fields = [
        ("Body contains", "text", "search", None),
        ("Routing key contains", "key", "search", None),
        ("Header", "header", "search", Some("name or name=text")),
        ("Since (UTC)", "since", "datetime-local", None),
        ("Before (UTC)", "until", "datetime-local", None),
    ];
    html! {
        form.search role="search" aria-label="Messages" {
            (carried(request, &["vhost", "name", "order"]))
            @for (label, key, kind, hint) in fields {
                label { (label) input type=(kind) name=(key) value=(parameter(request, key)) placeholder=[hint]; }
            }
            button.primary { "Search" }
        }
    }
}

fn results(request: &Request, found: &Browsed, is_log: bool) -> Markup {
    let further = |next: u64| {
        let url = Url::here(request).with("from", &next.to_string());
        if parameter(request, "order") == "live" { url.with("order", "newest") } else { url }
    };
    html! {
        form.card action="/messages/selected" {
            (carried(request, &["vhost", "name"]))
            input type="hidden" name="incarnation" value=(found.incarnation);
            @if !found.messages.is_empty() {
                div.selection {
                    label.check.scripted { input id="all" type="checkbox"; "Select all" }
                    @if !is_log {
                        @if found.messages.iter().any(|stored| message::death(stored).is_some()) {
                            button.small name="do" value="retry" { "Retry…" }
                        }
                        button.small name="do" value="move" { "Move…" }
                    }
                    button.small name="do" value="copy" { "Copy…" }
                    @if !is_log { button.small name="do" value="delete" { "Delete…" } }
                }
                (grid(request, found))
            } @else if found.total == 0 {
                (view::empty("The queue is empty.", "A message can be seen here for as long as it is stored."))
            } @else if found.next.is_some() {
                (view::empty("Nothing matches so far.", "A search reads for a second at a time. Go on to read more."))
            } @else {
                (view::empty("No message matches.", "A search looks at bodies as they are stored, without decoding."))
            }
            div.foot {
                span { "This page read " (count(found.scanned)) " of " (counted(found.total, "message")) "." }
                @if request.query.get("from").is_some() {
                    a.button.small href=(Url::here(request).without("from")) { "Start again" }
                }
                @if let Some(next) = found.next { a.button.small href=(further(next)) { "Go on" } }
            }
        }
    }
}

fn grid(request: &Request, found: &Browsed) -> Grid {
    let (vhost, name) = object(request);
    let page = Url::of("/message", vhost, name).with("incarnation", &found.incarnation);
    let mut grid =
        Grid::new(&[Short("Message"), Short("Stored (UTC)"), Text("Routing key"), Wide("Body"), Number("Size")]);
    for stored in &found.messages {
        let number = stored.number.to_string();
        let choice = html! {
            span.check {
                input type="checkbox" name="number" value=(number) aria-label={ "Select message " (number) };
                a href=(page.clone().with("number", &number)) { "#" (number) }
            }
        };
        let body = html! {
            @match decode::preview(&stored.body, message::is_cut(stored)) {
                Some(text) => { code { (text) } }
                None => { span.muted { "Binary" } }
            }
            @if let Some(death) = message::death(stored) { small { (death) } }
        };
        let stored_at = view::known(stored.stored_at.map(moment));
        grid.row(&[&choice, &stored_at, &stored.routing_key, &body, &bytes(stored.body_bytes)]);
    }
    grid
}
