//! Users, policies and the audit trail.

use axum::response::Response;
use ferrymq_overseer::{AuditEvent, Policy, Result, Role, User};
use maud::{Markup, html};

use super::{
    Page, Section,
    format::{counted, moment},
    view::{
        self,
        grid::{
            Column::{Number, Short, Text, Wide},
            Grid,
        },
        paging::{self, Paging},
    },
};
use crate::{Request, diagnosis::Severity};

/// The permissions of each kind that are shown of one user. Choosing a virtual host shows the others.
const PERMISSIONS: usize = 8;

pub(super) async fn users(request: &Request) -> Result<Response> {
    request.access.require(Role::Administrator)?;
    let paging = Paging::list(request);
    let (hosts, mut listing) = tokio::join!(paging::hosts(request), request.access.users(&paging.query));
    for user in listing.iter_mut().flat_map(|listing| &mut listing.rows) {
        user.permissions.retain(|permission| paging.query.hosts.contains(&permission.vhost));
        user.topic_permissions.retain(|permission| paging.query.hosts.contains(&permission.vhost));
    }
    let list = paging.show(&listing, &user_grid, view::empty("There are no users.", ""));
    let page = Page::new(Section::Users, "Users").about("User resources and the management API change them.");
    Ok(page.show(request, paging::filter(request, "Filter by name", &hosts, list)))
}

fn user_grid(users: &[User]) -> Grid {
    let mut grid = Grid::new(&[Text("Name"), Text("Tags"), Wide("Permissions"), Text("Limits")]);
    for user in users {
        let limits = [(user.max_connections, "connection"), (user.max_channels, "channel")];
        let limits: Vec<_> = limits.into_iter().filter_map(|(most, noun)| Some(counted(most?.into(), noun))).collect();
        grid.row(&[
            &view::captioned(&user.name, user.owner.as_deref().unwrap_or_default()),
            &html! { @for tag in &user.tags { span.chip { (tag) } " " } },
            &permissions(user),
            &limits.join(", "),
        ]);
    }
    grid
}

fn permissions(user: &User) -> Markup {
    let may = |verb: &str, pattern: &str| html! { @if !pattern.is_empty() { " " code.chip { (verb) " " (pattern) } } };
    html! {
        @if user.permissions.is_empty() { span.muted { "None" } }
        @for on in user.permissions.iter().take(PERMISSIONS) {
            p { (on.vhost) (may("configure", &on.configure)) (may("write", &on.write)) (may("read", &on.read)) }
        }
        @for on in user.topic_permissions.iter().take(PERMISSIONS) {
            p { "Keys of " (on.exchange) " in " (on.vhost) (may("write", &on.write)) (may("read", &on.read)) }
        }
        @if user.permissions.len().max(user.topic_permissions.len()) > PERMISSIONS {
            small { "There are more. Choose a virtual host, or ask the management API." }
        }
    }
}

pub(super) async fn policies(request: &Request) -> Result<Response> {
    let paging = Paging::list(request);
    let (hosts, policies) = tokio::join!(paging::hosts(request), request.access.policies(&paging.query.hosts));
    let (mut policies, matcher) = (policies?, paging.query.matcher()?);
    policies.retain(|policy| matcher.matches(&policy.name));
    let none = view::empty("There are no policies yet.", "A policy sets rules for all queues whose names match it.");
    let list = paging.frame(&policy_grid(paging.slice(&policies)), policies.len() as u64, &[], none);
    let page = Page::new(Section::Policies, "Policies").about("The cluster's spec and the management API change them.");
    Ok(page.show(request, paging::filter(request, "Filter by name", &hosts, list)))
}

fn policy_grid(policies: &[Policy]) -> Grid {
    let mut grid = Grid::new(&[Text("Name"), Text("Pattern"), Short("Applies to"), Wide("Rules"), Number("Priority")]);
    for policy in policies {
        let kind = if policy.operator { "Operator policy" } else { "Policy" };
        let source = if policy.managed { " of the spec" } else { "" };
        grid.row(&[
            &view::captioned(&policy.name, &format!("{kind}{source} in {}", policy.vhost)),
            &html! { code { (policy.pattern) } },
            &policy.apply_to.replace('_', " "),
            &view::chips(&policy.definition),
            &policy.priority,
        ]);
    }
    grid
}

pub(super) async fn audit(request: &Request) -> Result<Response> {
    request.access.require(Role::Administrator)?;
    let paging = Paging::list(request);
    let listing = request.access.audit(&paging.query).await;
    let list = paging.show(&listing, &audit_grid, view::empty("Nothing was recorded since the brokers started.", ""));
    let about = "Brokers remember the latest actions in the console and the API. Their logs have the older ones.";
    let content = paging::filter(request, "Filter by user, action or object", &[], list);
    Ok(Page::new(Section::Audit, "Audit").about(about).show(request, content))
}

fn audit_grid(events: &[AuditEvent]) -> Grid {
    let mut grid = Grid::new(&[Short("Time (UTC)"), Text("User"), Short("Action"), Wide("Object"), Text("Outcome")]);
    for event in events {
        let outcome = match &event.failure {
            Some(why) if event.outcome_is_unknown() => view::captioned(&view::badge(Severity::Warning, "Unknown"), why),
            Some(why) => view::captioned(&view::badge(Severity::Critical, "Failed"), why),
            None => view::badge(Severity::Good, "Done"),
        };
        grid.row(&[
            &view::captioned(&moment(event.time), &event.node),
            &view::captioned(&event.user, &event.address),
            &html! { code { (event.action) } @if event.count > 1 { small { (counted(event.count, "time")) } } },
            &view::captioned(&event.object, &event.detail),
            &outcome,
        ]);
    }
    grid
}
