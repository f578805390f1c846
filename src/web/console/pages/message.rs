//! One message.

use axum::response::Response;
use ferrymq_overseer::{Browse, Error, Result, StoredMessage, Table};
use maud::{Markup, html};
use serde_json::Value;

use super::{
    Page, Section,
    format::{bytes, moment, yes_or_no},
    url::{Url, object, parameter},
    view,
};
use crate::{
    Request,
    decode::{self, Decoded},
    diagnosis::Severity,
};

/// Reads the message that the address names, with at most `body_bytes` of its body.
pub(super) async fn read(request: &Request, body_bytes: usize) -> Result<StoredMessage> {
    let (vhost, name) = object(request);
    let Ok(number) = parameter(request, "number").parse() else {
        return Err(Error::Invalid("the address lacks the number of a message".to_owned()));
    };
    let wanted = Browse { from: Some(number), limit: 1, body_bytes, ..Browse::default() };
    let mut found = request.access.browse(vhost, name, &wanted).await?;
    let same_queue = request.query.get("incarnation").is_none_or(|incarnation| incarnation == found.incarnation);
    let message = found.messages.pop().filter(|message| same_queue && message.number == number);
    message.ok_or_else(|| Error::NotFound(format!("message {number} is no longer in the queue")))
}

pub(super) fn is_cut(message: &StoredMessage) -> bool {
    (message.body.len() as u64) < message.body_bytes
}

/// Says where and why a dead letter died last.
pub(super) fn death(message: &StoredMessage) -> Option<String> {
    let last = message.properties.get("headers")?.get("x-death")?.get(0)?;
    let why = match last.get("reason").and_then(Value::as_str) {
        Some("rejected") => "was rejected in",
        Some("expired") => "expired in",
        Some("maxlen") => "found no room in",
        Some("delivery_limit") => "reached the delivery limit of",
        _ => "was dead-lettered by",
    };
    Some(format!("It {why} {:.255}.", last.get("queue")?.as_str()?))
}

pub(super) async fn page(request: &Request) -> Result<Response> {
    let (vhost, name) = object(request);
    let mut message = read(request, decode::MAX_INPUT).await?;
    let (body, cut, raw) = (message.body.clone(), is_cut(&message), parameter(request, "view") == "hex");
    // A megabyte takes milliseconds, for which no client's task should wait.
    let decoding = move || if raw { decode::hex(&body, cut) } else { decode::decode(&body, cut) };
    let Ok(decoded) = tokio::task::spawn_blocking(decoding).await else {
        return Err(Error::Unavailable("the broker is stopping; load the page again".to_owned()));
    };
    let death = death(&message);
    let headers = match message.properties.remove("headers") {
        Some(Value::Object(headers)) => headers,
        _ => Table::new(),
    };
    let delivery = view::facts(&[
        ("Exchange", &view::link("/exchange", vhost, &message.exchange)),
        ("Routing key", &message.routing_key),
        ("Stored (UTC)", &view::known(message.stored_at.map(moment))),
        ("Size", &bytes(message.body_bytes)),
        ("Redelivered", &yes_or_no(message.redelivered)),
    ]);
    let content = html! {
        @if let Some(death) = &death { (view::banner(Severity::Neutral, "This is a dead letter.", death)) }
        (view::card("Body", shown(request, &decoded, raw)))
        div.pair {
            (view::card("Delivery", delivery))
            (view::card("Properties", view::entries(&message.properties, "It has no properties.")))
        }
        (view::card("Headers", view::entries(&headers, "It has no headers.")))
    };
    let actions = html! {
        @if death.is_some() && request.query.get("incarnation").is_some() {
            a.button href=(Url::here(request).at("/messages/selected").with("do", "retry")) { "Retry…" }
        }
        a.button href=(Url::here(request).at("/message/body")) { "Download the body" }
    };
    let page = Page::new(Section::Queues, &format!("Message #{}", message.number));
    Ok(page.parent(view::link("/messages", vhost, name)).actions(actions).show(request, content))
}

fn shown(request: &Request, decoded: &Decoded, raw: bool) -> Markup {
    if decoded.text.is_empty() {
        return view::empty("The body is empty.", "");
    }
    html! {
        // A browser drops a line break that follows the tag directly, so one is there to be dropped.
        pre { "\n" (decoded.text) }
        div.foot {
            span {
                (decoded.format) @if decoded.gzipped { ", compressed with gzip" }
                @if decoded.cut { ". Only the beginning is shown; the download has all of it." }
            }
            @if raw { a.button.small href=(Url::here(request).without("view")) { "Decode" } }
            @else { a.button.small href=(Url::here(request).with("view", "hex")) { "Show as hex" } }
        }
    }
}
