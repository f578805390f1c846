//! The frame of every page.

use axum::{
    http::StatusCode,
    response::{Html, IntoResponse, Response},
};
use ferrymq_overseer::{Role, now};
use maud::{DOCTYPE, Markup, html};

use super::{
    format, notice,
    url::{Url, parameter},
    view,
};
use crate::{Request, Settings, diagnosis::Severity};

/// An entry of the navigation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Section {
    Overview,
    Queues,
    Exchanges,
    Topics,
    Connections,
    Cluster,
    Users,
    Policies,
    Audit,
    Other,
}

const NAVIGATION: [(Section, &str, &str, Role); 9] = [
    (Section::Overview, "Overview", "/", Role::Management),
    (Section::Queues, "Queues", "/queues", Role::Management),
    (Section::Exchanges, "Exchanges", "/exchanges", Role::Management),
    (Section::Topics, "Topics", "/topics", Role::Management),
    (Section::Connections, "Connections", "/connections", Role::Management),
    (Section::Cluster, "Cluster", "/cluster", Role::Monitoring),
    (Section::Users, "Users", "/users", Role::Administrator),
    (Section::Policies, "Policies", "/policies", Role::Management),
    (Section::Audit, "Audit", "/audit", Role::Administrator),
];

impl Section {
    fn icon(self) -> Markup {
        view::icon(match self {
            Self::Overview => "M1.5 8h3l2-5 3 10 2-5h3",
            Self::Queues => "M2.5 4v8M5.5 4v8M8.5 4h5v8h-5z",
            Self::Exchanges => "M1.5 8H5l4-4h5M5 8l4 4h5M12 2l2 2-2 2M12 10l2 2-2 2",
            Self::Topics => "M8 2l6 3-6 3-6-3zM2 8l6 3 6-3M2 11l6 3 6-3",
            Self::Connections => "M6 2v3M10 2v3M4 5h8v2a4 4 0 0 1-8 0zM8 11v3",
            Self::Cluster => "M2 2.5h12v4H2zM2 9.5h12v4H2zM4.5 4.5H5M4.5 11.5H5",
            Self::Users => "M5.5 5a2.5 2.5 0 1 0 5 0 2.5 2.5 0 1 0-5 0M3 14a5 4 0 0 1 10 0",
            Self::Policies => "M2 5h5M10 5h4M10 3v4M2 11h4M9 11h5M6 9v4",
            Self::Audit => "M3 2h10v12H3zM6 5h4M6 8h4M6 11h2",
            Self::Other => "M2.5 7a4.5 4.5 0 1 0 9 0 4.5 4.5 0 1 0-9 0M10.5 10.5L14 14",
        })
    }
}

/// What surrounds a page's content.
pub(super) struct Page {
    section: Section,
    title: String,
    about: String,
    parent: Option<Markup>,
    actions: Option<Markup>,
    live: bool,
    status: StatusCode,
}

impl Page {
    pub(super) fn new(section: Section, title: &str) -> Self {
        let (title, about) = (title.to_owned(), String::new());
        Self { section, title, about, parent: None, actions: None, live: false, status: StatusCode::OK }
    }

    /// Sets the line under the title.
    pub(super) fn about(self, about: &str) -> Self {
        Self { about: about.to_owned(), ..self }
    }

    /// Adds a link to the path above the title.
    pub(super) fn parent(self, link: Markup) -> Self {
        Self { parent: Some(link), ..self }
    }

    pub(super) fn actions(self, actions: Markup) -> Self {
        Self { actions: Some(actions), ..self }
    }

    /// Lets the script refresh the page.
    pub(super) fn live(self) -> Self {
        Self { live: true, ..self }
    }

    pub(super) fn status(self, status: StatusCode) -> Self {
        Self { status, ..self }
    }

    pub(super) fn show(self, request: &Request, content: Markup) -> Response {
        let here = format!("/{}", request.path.join("/"));
        let list = NAVIGATION.iter().find(|(section, _, path, _)| *section == self.section && *path != here);
        let body = html! {
            (sidebar(request, self.section))
            main id="main" tabindex="-1" {
                div.top {
                    nav.path aria-label="Breadcrumb" {
                        a href="/" { (request.settings.cluster) }
                        @if let Some((_, label, path, _)) = list { a href=(path) { (label) } }
                        @if let Some(parent) = &self.parent { (parent) }
                    }
                    div.freshness {
                        span id="stale" role="status" {}
                        span id="updated" { "As of " (format::clock(now())) " UTC" }
                        @if self.live { button.small id="pause" type="button" hidden { "Pause" } }
                    }
                }
                div.heading {
                    div { h1 { (self.title) } @if !self.about.is_empty() { p { (self.about) } } }
                    @if let Some(actions) = &self.actions { div.actions { (actions) } }
                }
                @if let Some((severity, text)) = notice::text(parameter(request, notice::KEY)) {
                    div.notice role="status" { (view::banner(severity, &text, "")) }
                }
                div id="content" data-live=[self.live.then(|| Url::here(request))] { (content) }
            }
        };
        (self.status, Html(document(&request.settings, &self.title, "console", body).into_string())).into_response()
    }
}

fn sidebar(request: &Request, current: Section) -> Markup {
    let principal = request.access.principal();
    html! {
        header.sidebar {
            a.skip href="#main" { "Skip to the content" }
            a.brand href="/" { (brand()) }
            form.find action="/find" role="search" aria-label="Whole cluster" {
                (Section::Other.icon())
                input id="find" type="search" name="q" placeholder="Find anything" aria-label="Find anything";
                kbd aria-hidden="true" { "/" }
            }
            nav aria-label="Sections" {
                @for (section, label, path, role) in NAVIGATION {
                    @if principal.has(role) {
                        a href=(path) aria-current=[(section == current).then_some("true")] { (section.icon()) (label) }
                    }
                }
            }
            form.account method="post" action="/logout" {
                div { strong { (&*principal.identity.user) } small { "Version " (request.settings.version) } }
                button.small { "Sign out" }
            }
        }
    }
}

fn brand() -> Markup {
    html! { img src="/assets/icon.svg" alt="" width="26" height="26"; "FerryMQ" }
}

fn document(settings: &Settings, title: &str, class: &str, body: Markup) -> Markup {
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta name="color-scheme" content="light dark";
                title { (title) " · " (settings.cluster) " · FerryMQ" }
                link rel="icon" href="/assets/icon.svg";
                link rel="stylesheet" href="/assets/console.css";
                script type="module" src="/assets/console.js" {}
            }
            body class=(class) { (body) }
        }
    }
}

fn alone(settings: &Settings, title: &str, content: Markup) -> Markup {
    document(settings, title, "alone", html! { main { p.brand { (brand()) } div.card { h1 { (title) } (content) } } })
}

/// Renders the page to sign in on, which leads to `next`.
pub(crate) fn login(settings: &Settings, next: &str, problem: Option<&str>) -> Markup {
    let content = html! {
        p.muted { "Use the name and password of a user of " strong { (settings.cluster) } "." }
        @if let Some(problem) = problem {
            div role="alert" { (view::banner(Severity::Critical, &format::sentence(problem), "")) }
        }
        form.fields method="post" action="/login" {
            input type="hidden" name="next" value=(next);
            label { "User" input name="user" autocomplete="username" autocapitalize="none" required autofocus; }
            label { "Password" input type="password" name="password" autocomplete="current-password" required; }
            button.primary { "Sign in" }
        }
    };
    alone(settings, "Sign in", content)
}

/// Renders a refusal for somebody who may not be signed in.
pub(crate) fn problem(settings: &Settings, status: StatusCode, sentence: &str) -> Markup {
    let content = html! { p.muted { (format::sentence(sentence)) } a.button href="/" { "Go to the overview" } };
    alone(settings, status.canonical_reason().unwrap_or("Refused"), content)
}
