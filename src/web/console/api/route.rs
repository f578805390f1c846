//! A row of the table of routes, and how a request finds its row.

use axum::response::Response;
use ferrymq_overseer::{Answer, Role};

use super::{Call, routes::ROUTES, shapes::Content};

pub(super) struct Route {
    pub(super) method: &'static str,
    /// Its paths under `/api/`. A segment in braces is a parameter.
    pub(super) paths: &'static [&'static str],
    pub(super) role: Role,
    pub(super) summary: &'static str,
    pub(super) request: Content,
    pub(super) response: Content,
    /// Its query parameters, besides those of all lists, separated by spaces.
    pub(super) query: &'static str,
    pub(super) handler: for<'a> fn(&'a Call) -> Answer<'a, Response>,
}

/// Returns the name of the parameter that a segment of a route's path stands for.
pub(super) fn parameter(segment: &str) -> Option<&str> {
    segment.strip_prefix('{')?.strip_suffix('}')
}

fn matches(pattern: &str, path: &[String]) -> bool {
    let mut given = path.iter();
    pattern.split('/').all(|wanted| given.next().is_some_and(|it| it == wanted || parameter(wanted).is_some()))
        && given.next().is_none()
}

/// Returns the first route that matches, and the path by which it does.
pub(super) fn find(method: &str, path: &[String]) -> Option<(&'static Route, &'static str)> {
    let method = if method == "HEAD" { "GET" } else { method };
    let mut routes = ROUTES.iter().filter(|route| route.method == method);
    routes.find_map(|route| Some((route, *route.paths.iter().find(|pattern| matches(pattern, path))?)))
}

/// Returns the methods that a path has.
pub(super) fn methods(path: &[String]) -> Vec<&'static str> {
    ["GET", "HEAD", "PUT", "POST", "DELETE"].into_iter().filter(|method| find(method, path).is_some()).collect()
}
