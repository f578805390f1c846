//! The routes between RabbitMQ's exchanges and queues.

use std::collections::{BTreeMap, BTreeSet};

use super::definitions::{Binding, Definitions, Queue};

/// A queue or an exchange, by its name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Vertex<'a> {
    Queue(&'a str),
    Exchange(&'a str),
}

/// Messages go from the first to the second.
type Edge<'a> = (Vertex<'a>, Vertex<'a>);

pub(super) fn destination(binding: &Binding) -> Vertex<'_> {
    match binding.destination_type.as_str() {
        "queue" => Vertex::Queue(&binding.destination),
        _ => Vertex::Exchange(&binding.destination),
    }
}

/// Returns where a queue sends its dead letters.
pub(super) fn dead_letter_target(queue: &Queue) -> Option<Vertex<'_>> {
    Some(match (queue.text("dead-letter-exchange")?, queue.text("dead-letter-routing-key")) {
        ("", Some(key)) => Vertex::Queue(key),
        (exchange, _) => Vertex::Exchange(exchange),
    })
}

/// Returns `from` and everything that their messages and dead letters can reach.
pub(super) fn downstream<'a>(definitions: &'a Definitions, from: Vec<Vertex<'a>>) -> BTreeSet<Vertex<'a>> {
    let dead_letters =
        definitions.queues.iter().filter_map(|it| Some((Vertex::Queue(&it.name), dead_letter_target(it)?)));
    reachable(from, routes(definitions).chain(dead_letters))
}

/// Returns `of` and all named exchanges that route to them, directly or indirectly.
pub(super) fn upstream<'a>(definitions: &'a Definitions, of: Vec<Vertex<'a>>) -> BTreeSet<Vertex<'a>> {
    reachable(of, routes(definitions).filter(|(from, _)| *from != Vertex::Exchange("")).map(|(from, to)| (to, from)))
}

fn routes(definitions: &Definitions) -> impl Iterator<Item = Edge<'_>> {
    let alternates = definitions.exchanges.iter().filter_map(|exchange| {
        let alternate = exchange.arguments.get("alternate-exchange")?.as_str()?;
        Some((Vertex::Exchange(&exchange.name), Vertex::Exchange(alternate)))
    });
    definitions.bindings.iter().map(|it| (Vertex::Exchange(&it.source), destination(it))).chain(alternates)
}

fn reachable<'a>(mut open: Vec<Vertex<'a>>, edges: impl Iterator<Item = Edge<'a>>) -> BTreeSet<Vertex<'a>> {
    let mut next: BTreeMap<_, Vec<_>> = BTreeMap::new();
    edges.for_each(|(from, to)| next.entry(from).or_default().push(to));
    let mut found = BTreeSet::new();
    while let Some(vertex) = open.pop() {
        found.insert(vertex);
        open.extend(next.remove(&vertex).unwrap_or_default());
    }
    found
}
