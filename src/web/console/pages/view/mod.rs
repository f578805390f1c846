//! What pages are made of. `grid.rs` has tables, `paging.rs` filters and pages, `chart.rs` and `map.rs` pictures.

pub(super) mod chart;
pub(super) mod grid;
pub(super) mod map;
pub(super) mod paging;

use ferrymq_overseer::{Error, Origin, Table};
use maud::{Markup, Render, html};

use super::{format, url::Url};
use crate::diagnosis::Severity;

/// Draws a path on a square of 16 units.
pub(super) fn icon(path: &str) -> Markup {
    html! { svg.icon viewBox="0 0 16 16" aria-hidden="true" { path d=(path) {} } }
}

fn class(severity: Severity) -> &'static str {
    match severity {
        Severity::Good => "good",
        Severity::Neutral => "neutral",
        Severity::Warning => "warning",
        Severity::Critical => "critical",
    }
}

/// Shows the answer to a page's question.
pub(super) fn banner(severity: Severity, sentence: &str, advice: &str) -> Markup {
    let path = match severity {
        Severity::Good => "M1 8a7 7 0 1 0 14 0A7 7 0 1 0 1 8M5 8l2 2 4-4",
        Severity::Neutral => "M1 8a7 7 0 1 0 14 0A7 7 0 1 0 1 8M8 8v3M8 5v.1",
        Severity::Warning | Severity::Critical => "M8 1.5L15 14H1zM8 6v3M8 11.5v.1",
    };
    html! {
        div class={ "banner " (class(severity)) } {
            (icon(path))
            div { strong { (sentence) } @if !advice.is_empty() { p { (advice) } } }
        }
    }
}

/// Stands in for a part that could not be had.
pub(super) fn refusal(error: &Error) -> Markup {
    banner(Severity::Warning, &format::sentence(&error.to_string()), "")
}

pub(super) fn badge(severity: Severity, label: &str) -> Markup {
    html! { span class={ "badge " (class(severity)) } { (label) } }
}

/// Frames a part of a page. The script recognises it by its title.
pub(super) fn card(title: &str, content: Markup) -> Markup {
    html! { section.card data-key=(title) { h2 { (title) } (content) } }
}

pub(super) fn empty(sentence: &str, advice: &str) -> Markup {
    html! {
        div.empty {
            (icon("M2 9l2-6h8l2 6v4H2zM2 9h3.5l1 1.5h3l1-1.5H14"))
            strong { (sentence) }
            @if !advice.is_empty() { p { (advice) } }
        }
    }
}

/// Shows a figure, or a dash if it is not known.
pub(super) fn known(figure: Option<String>) -> Markup {
    html! {
        @match figure {
            Some(figure) => { (figure) }
            None => { span.muted role="img" aria-label="not known" title="Not known" { "–" } }
        }
    }
}

/// Shows a row of large figures.
pub(super) fn figures(figures: &[(&str, Option<String>)]) -> Markup {
    html! { dl.figures { @for (label, figure) in figures { div { dt { (label) } dd { (known(figure.clone())) } } } } }
}

/// Lists labelled values, without the empty ones.
pub(super) fn facts(facts: &[(&str, &dyn Render)]) -> Markup {
    html! {
        dl.facts {
            @for (label, value) in facts {
                @let value = value.render();
                @if !value.0.is_empty() { div { dt { (label) } dd { (value) } } }
            }
        }
    }
}

/// Lists the keys and values of a table, or says `otherwise`.
pub(super) fn entries(table: &Table, otherwise: &str) -> Markup {
    html! {
        @if table.is_empty() { (empty(otherwise, "")) } @else {
            dl.facts { @for (key, value) in table { div { dt { (key) } dd { code { (format::value(value)) } } } } }
        }
    }
}

/// Shows a table within a line.
pub(super) fn chips(table: &Table) -> Markup {
    html! { @for (key, value) in table { code.chip { (key) ": " (format::value(value)) } " " } }
}

pub(super) fn as_yaml(text: &str) -> Markup {
    html! { details.card { summary { "As YAML" } pre { (text) } } }
}

/// Shows something with a smaller line under it.
pub(super) fn captioned(main: &dyn Render, caption: &str) -> Markup {
    html! { (main) @if !caption.is_empty() { small { (caption) } } }
}

/// Makes a name readable, and its link clickable, even if it is blank.
pub(super) fn visible(name: &str) -> String {
    match name {
        "" => "(default)".to_owned(),
        _ if name.trim().is_empty() => format!("{name:?}"),
        _ => name.to_owned(),
    }
}

/// Links to the page at `path` about an object.
pub(super) fn link(path: &str, vhost: &str, name: &str) -> Markup {
    html! { a href=(Url::of(path, vhost, name)) { (visible(name)) } }
}

/// Links to an object in a list of several virtual hosts, where the usual one goes without saying.
pub(super) fn qualified(path: &str, vhost: &str, name: &str) -> Markup {
    html! { (link(path, vhost, name)) @if vhost != "/" { small { "in " (vhost) } } }
}

/// Returns the name that people know a connection by.
pub(super) fn client_name(origin: &Origin) -> String {
    let given = origin.client_name.clone().filter(|name| !name.trim().is_empty());
    given.unwrap_or_else(|| format!("{}:{}", origin.peer_host, origin.peer_port))
}

pub(super) fn client(origin: &Origin) -> Markup {
    html! { a href=(Url::new("/connection").with("name", &origin.name)) { (client_name(origin)) } }
}
