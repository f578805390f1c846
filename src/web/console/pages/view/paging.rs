//! Filters and pages of lists.

use ferrymq_overseer::{Listing, Query, Result, Scope};
use maud::{Markup, Render, html};

use super::{banner, empty, grid::Grid, refusal};
use crate::{
    Request,
    diagnosis::Severity,
    pages::{
        format::count,
        url::{Url, carried, parameter},
    },
};

/// With more virtual hosts than this, a name is typed and not chosen.
const MAX_CHOICES: usize = 200;

/// The page of one list.
pub(crate) struct Paging<'a> {
    request: &'a Request,
    /// The parameter that has the page's number.
    key: &'static str,
    pub(crate) query: Query,
}

impl<'a> Paging<'a> {
    /// For a list that has a page to itself, under its [`filter`].
    pub(crate) fn list(request: &'a Request) -> Self {
        let mut paging = Self::part(request, "page", 50);
        parameter(request, "q").clone_into(&mut paging.query.name);
        paging
    }

    /// For one of several lists on a page.
    pub(crate) fn part(request: &'a Request, key: &'static str, limit: usize) -> Self {
        let page = parameter(request, key).parse::<usize>().unwrap_or(1).clamp(1, 1_000_000);
        let hosts = request.query.get("vhost").filter(|vhost| !vhost.is_empty()).map_or(Scope::All, Scope::one);
        Self { request, key, query: Query { hosts, offset: (page - 1) * limit, limit, ..Query::default() } }
    }

    pub(crate) fn within(mut self, vhost: &str) -> Self {
        self.query.hosts = Scope::one(vhost);
        self
    }

    /// Returns this page of a list that is there as a whole.
    pub(crate) fn slice<'r, T>(&self, rows: &'r [T]) -> &'r [T] {
        let rest = rows.get(self.query.offset..).unwrap_or_default();
        rest.get(..self.query.limit).unwrap_or(rest)
    }

    /// Shows a port's answer as a table, or `otherwise` if the list is empty.
    pub(crate) fn show<T>(
        &self,
        listing: &Result<Listing<T>>,
        grid: &dyn Fn(&[T]) -> Grid,
        otherwise: Markup,
    ) -> Markup {
        match listing {
            Ok(listing) => self.frame(&grid(&listing.rows), listing.matching, &listing.silent, otherwise),
            Err(error) => refusal(error),
        }
    }

    /// Shows this page's rows out of `all`, and names the brokers whose rows are missing.
    pub(crate) fn frame(&self, rows: &dyn Render, all: u64, silent: &[String], otherwise: Markup) -> Markup {
        html! {
            @if !silent.is_empty() {
                (banner(Severity::Warning, &format!("Rows may be missing: {} did not answer.", silent.join(", ")), ""))
            }
            @if all > self.query.offset as u64 { (rows) }
            @else if all > 0 { (empty("The list ends before this page.", "")) }
            @else if !self.query.name.is_empty() { (empty("Nothing matches.", "Try a shorter part of the name.")) }
            @else if silent.is_empty() { (otherwise) }
            (self.links(all))
        }
    }

    /// Links to the pages before and after, if there are any.
    pub(crate) fn links(&self, all: u64) -> Markup {
        let (offset, limit) = (self.query.offset as u64, self.query.limit.max(1) as u64);
        let (page, pages) = (offset / limit + 1, all.div_ceil(limit).max(1));
        let to = |page: u64| Url::here(self.request).with(self.key, &page.to_string());
        html! {
            @if page > 1 || pages > 1 {
                div.foot {
                    span {
                        @if offset < all {
                            (count(offset + 1)) "–" (count(all.min(offset + limit))) " of " (count(all))
                        }
                    }
                    @if page > 1 { a.button.small href=(to(pages.min(page - 1))) { "Previous" } }
                    @if page < pages { a.button.small href=(to(page + 1)) { "Next" } }
                }
            }
        }
    }
}

/// Returns the virtual hosts that a [`filter`] offers. Without them, it still filters by name.
pub(crate) async fn hosts(request: &Request) -> Vec<String> {
    let hosts = request.access.virtual_hosts(&Scope::All).await.unwrap_or_default();
    hosts.into_iter().take(MAX_CHOICES + 1).map(|host| host.name).collect()
}

/// Shows a list under the form that narrows it.
pub(crate) fn filter(request: &Request, label: &str, hosts: &[String], list: Markup) -> Markup {
    let chosen = parameter(request, "vhost");
    html! {
        form.filter role="search" aria-label="This list" {
            input type="search" name="q" value=(parameter(request, "q")) placeholder=(label) aria-label=(label);
            @if hosts.len() > MAX_CHOICES {
                input name="vhost" value=(chosen) placeholder="Virtual host" aria-label="Virtual host";
            } @else if hosts.len() > 1 {
                select name="vhost" aria-label="Virtual host" {
                    option value="" { "All virtual hosts" }
                    @for host in hosts { option value=(host) selected[host == chosen] { (host) } }
                }
            }
            (carried(request, &["sort", "reverse"]))
            button { "Filter" }
        }
        div.card { (list) }
    }
}
