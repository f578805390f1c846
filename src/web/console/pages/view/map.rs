//! Draws where messages come from and where they go. It is made of lists, so names wrap and screen readers follow it.

use ferrymq_overseer::{Binding, Destination};
use maud::{Markup, html};

use super::{chips, link, visible};

/// Shows one object on a map.
pub(crate) fn stop(kind: &str, name: Markup, detail: Markup) -> Markup {
    html! { div.stop { small { (kind) } (name) div { (detail) } } }
}

/// Shows where a route is missing.
pub(crate) fn gap(sentence: &str) -> Markup {
    html! { div.stop.gap { (sentence) } }
}

fn condition(binding: &Binding) -> Markup {
    html! {
        @if !binding.routing_key.is_empty() { code.chip { (binding.routing_key) } " " } (chips(&binding.arguments))
    }
}

pub(crate) fn source(binding: &Binding) -> Markup {
    stop("Exchange", link("/exchange", &binding.vhost, &binding.source), condition(binding))
}

pub(crate) fn destination(binding: &Binding) -> Markup {
    match &binding.destination {
        Destination::Queue(name) => stop("Queue", link("/queue", &binding.vhost, name), condition(binding)),
        Destination::Exchange(name) => stop("Exchange", link("/exchange", &binding.vhost, name), condition(binding)),
    }
}

/// Draws an object between what leads to it and what follows it.
pub(crate) fn routes(before: &[Markup], kind: &str, name: &str, after: &[Markup]) -> Markup {
    html! {
        div.map {
            ul.before aria-label="Messages come from" { @for stop in before { li { (stop) } } }
            span.arrow {}
            div.stop.here { small { (kind) } strong { (visible(name)) } }
            span.arrow {}
            ul.after aria-label="Messages go to" { @for stop in after { li { (stop) } } }
        }
    }
}
