//! Actions that cannot be undone. GET says what will happen, and POST to the same address does it.

use axum::{
    http::{Method, StatusCode},
    response::Response,
};
use ferrymq_overseer::{Change, Disposal, Error, MAX_ROWS, Outcome, Result, Selection};
use maud::{Markup, html};

use super::{
    Page, Section, connections,
    format::{counted, sentence},
    notice::{self, redirect},
    url::{Url, object, parameter},
    view,
};
use crate::{Fields, Request, diagnosis::Severity};

fn confirmation(request: &Request, content: Markup, class: &str, verb: &str, back: &Url) -> Markup {
    html! {
        form.card.dialog.fields method="post" action=(Url::here(request)) {
            (content)
            div.actions { button class=(class) { (verb) } a.button href=(back) { "Cancel" } }
        }
    }
}

fn about_queue(request: &Request, title: &str) -> Page {
    let (vhost, name) = object(request);
    let about = format!("Queue {name} in virtual host {vhost}");
    Page::new(Section::Queues, title).about(&about).parent(view::link("/queue", vhost, name))
}

pub(super) async fn purge(request: &Request) -> Result<Response> {
    let (vhost, name) = object(request);
    let back = Url::of("/queue", vhost, name);
    if request.method == Method::POST {
        request.access.apply(&Change::PurgeQueue { vhost: vhost.to_owned(), name: name.to_owned() }).await?;
        return Ok(redirect(back, "purged"));
    }
    let queue = request.access.queue(vhost, name).await?;
    let content = html! {
        @if let Some(figures) = &queue.figures {
            p { "It has " strong { (counted(figures.ready, "ready message")) } "." }
        }
        p { "All ready messages are removed for good, and are not dead-lettered. Those that consumers hold stay." }
    };
    Ok(about_queue(request, "Purge this queue?")
        .show(request, confirmation(request, content, "danger", "Purge", &back)))
}

pub(super) async fn delete(request: &Request) -> Result<Response> {
    let (vhost, name) = object(request);
    if request.method == Method::POST {
        let (vhost, name) = (vhost.to_owned(), name.to_owned());
        request.access.apply(&Change::DeleteQueue { vhost, name, if_unused: false, if_empty: false }).await?;
        return Ok(redirect(Url::new("/queues"), "queue-deleted"));
    }
    let queue = request.access.queue(vhost, name).await?;
    let content = html! {
        @if let Some(messages) = queue.messages { p { "It has " strong { (counted(messages, "message")) } "." } }
        p { "The queue, its messages and its bindings are removed for good. Its consumers are cancelled." }
    };
    let form = confirmation(request, content, "danger", "Delete", &Url::of("/queue", vhost, name));
    Ok(about_queue(request, "Delete this queue?").show(request, form))
}

pub(super) async fn close(request: &Request) -> Result<Response> {
    if request.method == Method::POST {
        let fields = Fields::parse(&request.body);
        let reason = fields.get("reason").filter(|reason| !reason.is_empty()).unwrap_or("Closed in the console");
        return match request.access.close(&connections::named(request), reason).await? {
            0 => Err(connections::gone()),
            _ => Ok(redirect(Url::new("/connections"), "closed")),
        };
    }
    let origin = connections::find(request).await?.origin;
    let content = html! {
        p { "The messages that it holds are requeued, and its exclusive queues are deleted. Most clients reconnect." }
        label { "Reason, which the client is told" input name="reason" maxlength="200"; }
    };
    let form = confirmation(request, content, "danger", "Close", &Url::here(request).at("/connection"));
    let page = Page::new(Section::Connections, "Close this connection?").parent(view::client(&origin));
    Ok(page.about(&format!("{} of user {}", origin.name, origin.user)).show(request, form))
}

/// Retries, moves, copies or deletes the messages that the address names.
pub(super) async fn dispose(request: &Request) -> Result<Response> {
    let selection = selection(request)?;
    let back = Url::of("/messages", &selection.vhost, &selection.queue);
    if selection.numbers.is_empty() {
        return Ok(redirect(back, "unselected"));
    }
    let target = Fields::parse(&request.body).get("target").unwrap_or_default().to_owned();
    let (disposal, verb, past) = match parameter(request, "do") {
        "retry" => (Disposal::Retry, "Retry", "retried"),
        "move" => (Disposal::Move(target), "Move", "moved"),
        "copy" => (Disposal::Copy(target), "Copy", "copied"),
        "delete" => (Disposal::Delete, "Delete", "deleted"),
        _ => return Err(Error::Invalid("messages can only be retried, moved, copied or deleted".to_owned())),
    };
    let mut refused = None;
    if request.method == Method::POST {
        match request.access.dispose(&selection, &disposal).await {
            Ok(outcome) => return Ok(report(request, outcome, past, back)),
            Err(error) => refused = Some(error),
        }
    }
    let effect = match disposal {
        Disposal::Retry => "Each goes back to the end of the queue in which it died last. No other queue gets it.",
        Disposal::Move(_) => "Each leaves this queue once the other has stored it. A failure may double a message.",
        Disposal::Copy(_) => "The other queue gets a copy of each, and this queue stays as it is.",
        Disposal::Delete => "They are removed for good, and are not dead-lettered.",
    };
    let content = html! {
        @if let Some(error) = &refused { (view::refusal(error)) }
        p { @for number in &selection.numbers { code.chip { "#" (number) } " " } }
        p { (effect) }
        @if let Disposal::Move(target) | Disposal::Copy(target) = &disposal {
            label { "To the queue" input name="target" value=(target) autocapitalize="none" required; }
        }
    };
    let form =
        confirmation(request, content, if disposal == Disposal::Delete { "danger" } else { "primary" }, verb, &back);
    let page = about_queue(request, &format!("{verb} {}?", counted(selection.numbers.len() as u64, "message")));
    Ok(page.status(refused.as_ref().map_or(StatusCode::OK, super::status)).show(request, form))
}

fn selection(request: &Request) -> Result<Selection> {
    let (vhost, name) = object(request);
    let numbers: Option<Vec<u64>> = request.query.all("number").map(|number| number.parse().ok()).collect();
    let Some(mut numbers) = numbers.filter(|numbers| numbers.len() <= MAX_ROWS) else {
        return Err(Error::Invalid(format!("select at most {MAX_ROWS} messages, by their numbers")));
    };
    numbers.sort_unstable();
    numbers.dedup();
    let incarnation = parameter(request, "incarnation").to_owned();
    Ok(Selection { vhost: vhost.to_owned(), queue: name.to_owned(), incarnation, numbers })
}

/// A problem is free text, which no address may carry, so it is shown without a redirect.
fn report(request: &Request, outcome: Outcome, past: &str, back: Url) -> Response {
    let notice = format!("{past}.{}.{}", outcome.done, outcome.gone);
    let Some(problem) = outcome.problem else { return redirect(back, &notice) };
    let done = notice::text(&notice).map(|(_, text)| text).unwrap_or_default();
    let content = html! {
        (view::banner(Severity::Warning, &sentence(&problem), &done))
        p { a.button href=(back) { "Back to the messages" } }
    };
    about_queue(request, &format!("Not all were {past}")).status(StatusCode::CONFLICT).show(request, content)
}
