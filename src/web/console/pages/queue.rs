//! Why is this queue stuck? The page reads no message, since reads are audited.

use axum::response::Response;
use ferrymq_overseer::{
    BindingFilter, Channel, ClientFilter, Consumer, Destination, Query, Queue, QueueDefinition, QueueKind, Result,
    Scope, now,
};
use maud::{Markup, html};
use serde_json::Value;

use super::{
    Page, Section, connections,
    format::{self, age, bytes, count, counted, rate, yes_or_no},
    queues, topics,
    url::{Url, object},
    view::{self, chart, map, paging::Paging},
};
use crate::{
    Request,
    diagnosis::{Evidence, diagnose},
};

/// The most bindings of a dead-letter exchange that are drawn. Its own page has the rest.
const DEAD_LETTER_BINDINGS: usize = 5;

pub(super) async fn page(request: &Request) -> Result<Response> {
    let (access, (vhost, name)) = (&request.access, object(request));
    let paging = Paging::part(request, "consumers", 20).within(vhost);
    let filter = ClientFilter { queue: Some(name.to_owned()), ..ClientFilter::default() };
    let (queue, health, consumers) =
        tokio::join!(access.queue(vhost, name), access.health(), access.consumers(&paging.query, &filter));
    let queue = queue?;
    let active = consumers.as_ref().ok().and_then(|listing| listing.rows.iter().find(|consumer| consumer.active));
    let (routes, channel) = tokio::join!(routes(request, &queue), stuck_channel(request, &queue, active));
    let publishers_blocked = health.as_ref().ok().and_then(|health| health.publishers_blocked.as_deref());
    let diagnosis = diagnose(&queue, Evidence { now: now(), publishers_blocked, channel: channel.as_ref() });
    let is_log = queue.kind == QueueKind::Stream;
    let grid = |rows: &[Consumer]| {
        if is_log { topics::readers(rows, std::slice::from_ref(&queue)) } else { connections::consumers(rows) }
    };
    let content = html! {
        (tabs(vhost, name, "/queue"))
        (view::banner(diagnosis.severity, &diagnosis.sentence, diagnosis.advice))
        (figures(&queue))
        @if let Some(figures) = &queue.figures { (chart::history(&figures.samples)) }
        (view::card("Routes", routes))
        (view::card(if is_log { "Readers" } else { "Consumers" }, paging.show(&consumers, &grid, nobody())))
        div.pair {
            (view::card("Details", details(&queue)))
            (view::card("Rules in force", rules(&queue)))
        }
        (view::as_yaml(&yaml(&queue.definition)))
    };
    Ok(frame(&queue).live().show(request, content))
}

/// Shows the rules in force. Times and sizes are rounded, so the exact figure follows them.
fn rules(queue: &Queue) -> Markup {
    let mut rules = queue.effective.clone();
    for (name, value) in &mut rules {
        let Some(number) = value.as_u64() else { continue };
        let exact = count(number);
        let is_time = matches!(name.as_str(), "consumer-timeout" | "message-ttl" | "expires");
        let text = match number {
            1000.. if is_time => format!("{} ({exact} ms)", format::duration(number)),
            _ if is_time => format!("{exact} ms"),
            1024.. if name.ends_with("-bytes") => format!("{} ({exact} B)", bytes(number)),
            _ => exact,
        };
        *value = text.into();
    }
    view::entries(&rules, "No argument or policy sets a rule.")
}

/// Returns the title and the actions that the tabs of a queue share.
pub(super) fn frame(queue: &Queue) -> Page {
    let QueueDefinition { vhost, name, .. } = &queue.definition;
    let actions = html! {
        a.button href=(Url::of("/publish", vhost, "").with("queue", name)) { "Publish…" }
        @if queue.kind != QueueKind::Stream { a.button href=(Url::of("/queue/purge", vhost, name)) { "Purge…" } }
        @if queue.owner.is_none() { a.button href=(Url::of("/queue/delete", vhost, name)) { "Delete queue…" } }
    };
    let about = format!("{} queue in virtual host {vhost}", queues::kind(queue));
    Page::new(Section::Queues, &view::visible(name)).about(&about).actions(actions)
}

pub(super) fn tabs(vhost: &str, name: &str, current: &str) -> Markup {
    html! {
        nav.tabs aria-label="This queue" {
            @for (path, label) in [("/queue", "Summary"), ("/messages", "Messages")] {
                a href=(Url::of(path, vhost, name)) aria-current=[(path == current).then_some("page")] { (label) }
            }
        }
    }
}

/// Stands in for an empty list of consumers.
pub(super) fn nobody() -> Markup {
    view::empty("Nobody is subscribed.", "")
}

async fn stuck_channel(request: &Request, queue: &Queue, consumer: Option<&Consumer>) -> Option<Channel> {
    let consumer = queue.figures.as_ref()?.stuck_since.and(consumer)?;
    let connection = Some(consumer.origin.name.clone());
    let filter = ClientFilter { connection, channel: Some(consumer.channel), ..ClientFilter::default() };
    request.access.channels(&Query { limit: 1, ..Query::default() }, &filter).await.ok()?.rows.pop()
}

fn figures(queue: &Queue) -> Markup {
    let figures = queue.figures.as_ref();
    let unless_empty = |figure| if queue.messages == Some(0) { Some("None".to_owned()) } else { figure };
    let incoming = ("In", figures.map(|f| rate(f.traffic.published.rate)));
    let oldest = ("Oldest message", unless_empty(figures.and_then(|f| f.oldest_at).map(age)));
    if queue.kind == QueueKind::Stream {
        return view::figures(&[
            ("Messages", queue.messages.map(count)),
            ("Size", figures.map(|f| bytes(f.bytes))),
            ("First offset", unless_empty(figures.map(|f| count(f.first)))),
            ("Last offset", unless_empty(figures.map(|f| count(f.last)))),
            incoming,
            oldest,
        ]);
    }
    view::figures(&[
        figures.map_or(("Messages", queue.messages.map(count)), |f| ("Ready", Some(count(f.ready)))),
        ("Unacknowledged", figures.map(|f| count(f.unacknowledged))),
        incoming,
        ("Out", figures.map(|f| rate(f.traffic.delivered.rate))),
        ("Consumers", figures.map(|f| count(f.consumers.into()))),
        oldest,
    ])
}

async fn routes(request: &Request, queue: &Queue) -> Markup {
    let QueueDefinition { vhost, name, .. } = &queue.definition;
    let paging = Paging::part(request, "bindings", 8).within(vhost);
    let filter = BindingFilter { source: None, destination: Some(Destination::Queue(name.clone())), implicit: true };
    let (bindings, dead) = tokio::join!(request.access.bindings(&paging.query, &filter), dead_letters(request, queue));
    let bindings = match bindings {
        Ok(bindings) => bindings,
        Err(error) => return view::refusal(&error),
    };
    let before: Vec<_> = bindings.rows.iter().map(map::source).collect();
    let consumers = match queue.figures.as_ref().map(|figures| figures.consumers) {
        Some(0) => map::gap("It has no consumer."),
        Some(number) => map::stop("Delivered to", html! { (counted(number.into(), "consumer")) }, Markup::default()),
        None => map::gap("Its consumers are not known."),
    };
    let after = match queue.kind {
        QueueKind::Stream => vec![map::gap("Readers leave messages in the log.")],
        _ => vec![consumers, dead.unwrap_or_else(|error| view::refusal(&error))],
    };
    html! { (map::routes(&before, "Queue", name, &after)) (paging.links(bindings.matching)) }
}

async fn dead_letters(request: &Request, queue: &Queue) -> Result<Markup> {
    let rule = |key: &str| queue.effective.get(key).and_then(Value::as_str);
    let (vhost, key) = (&queue.definition.vhost, rule("dead-letter-routing-key"));
    let Some(exchange) = rule("dead-letter-exchange") else {
        return Ok(map::gap("It has no dead-letter exchange."));
    };
    let (mut names, mut all) = (Vec::new(), 0);
    if exchange.is_empty() {
        let Some(key) = key else { return Ok(map::gap("Dead letters go to the queue that their routing key names.")) };
        names.push(key.to_owned());
    } else {
        let query = Query { hosts: Scope::one(vhost), limit: DEAD_LETTER_BINDINGS, ..Query::default() };
        let filter = BindingFilter { source: Some(exchange.to_owned()), ..BindingFilter::default() };
        let bindings = request.access.bindings(&query, &filter).await?;
        all = bindings.matching;
        for binding in bindings.rows {
            if let Destination::Queue(name) = binding.destination
                && !names.contains(&name)
            {
                names.push(name);
            }
        }
    }
    let targets = request.access.named_queues(vhost, &names).await?;
    let detail = html! {
        @if let Some(key) = key { code.chip { (key) } }
        div.onward {
            small { @if targets.is_empty() { "No queue is bound to it" } @else { "Bound to it" } }
            @for target in &targets {
                p {
                    (view::link("/queue", vhost, &target.definition.name))
                    @if let Some(messages) = target.messages { small { (counted(messages, "message")) } }
                }
            }
            @if all > targets.len() as u64 { small { "It has " (counted(all, "binding")) " in all" } }
        }
    };
    Ok(map::stop("Dead letters go to exchange", view::link("/exchange", vhost, exchange), detail))
}

fn details(queue: &Queue) -> Markup {
    let mirror = |name: &String| if queue.online.contains(name) { name.clone() } else { format!("{name} (away)") };
    view::facts(&[
        ("Leader", &queue.leader.as_deref().unwrap_or("None")),
        ("Mirrors", &queue.members.iter().map(mirror).collect::<Vec<_>>().join(", ")),
        ("Shard", &queue.shard),
        ("Size", &view::known(queue.figures.as_ref().map(|figures| bytes(figures.bytes)))),
        ("Durable", &yes_or_no(queue.definition.durable)),
        ("Auto-delete", &yes_or_no(queue.definition.auto_delete)),
        ("Exclusive", &yes_or_no(queue.exclusive)),
        ("Policy", &queue.policy.as_deref().unwrap_or_default()),
        ("Operator policy", &queue.operator_policy.as_deref().unwrap_or_default()),
        ("Declared by", &queue.owner.as_deref().unwrap_or_default()),
    ])
}

fn yaml(queue: &QueueDefinition) -> String {
    let QueueDefinition { vhost, name, durable, auto_delete, arguments } = queue;
    let (name, vhost) = (Value::from(name.as_str()), Value::from(vhost.as_str()));
    let arguments = format::yaml("arguments", arguments);
    format!("name: {name}\nvhost: {vhost}\ndurable: {durable}\nauto_delete: {auto_delete}\n{arguments}")
}
