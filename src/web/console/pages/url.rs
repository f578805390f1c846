//! Addresses of pages. All state of a page is in its address, so that it can be shared.

use std::fmt;

use maud::{Markup, Render, html};

use super::notice;
use crate::{Request, encode_segment};

/// A path and a query.
#[derive(Debug, Clone)]
pub(crate) struct Url {
    path: String,
    query: Vec<(String, String)>,
}

impl Url {
    pub(super) fn new(path: &str) -> Self {
        Self { path: path.to_owned(), query: Vec::new() }
    }

    /// Returns the address of a page about one object.
    pub(super) fn of(path: &str, vhost: &str, name: &str) -> Self {
        Self::new(path).with("vhost", vhost).with("name", name)
    }

    /// Returns the address that was asked for, without its notice.
    pub(super) fn here(request: &Request) -> Self {
        let path: Vec<_> =
            request.path.iter().filter(|part| !part.is_empty()).map(|part| encode_segment(part)).collect();
        let query = request.query.iter().filter(|(key, _)| *key != notice::KEY);
        Self { path: format!("/{}", path.join("/")), query: query.map(|(k, v)| (k.to_owned(), v.to_owned())).collect() }
    }

    /// Keeps the query for another page.
    pub(super) fn at(self, path: &str) -> Self {
        Self { path: path.to_owned(), ..self }
    }

    pub(super) fn with(self, key: &str, value: &str) -> Self {
        let mut url = self.without(key);
        url.query.push((key.to_owned(), value.to_owned()));
        url
    }

    pub(super) fn without(mut self, key: &str) -> Self {
        self.query.retain(|(other, _)| other != key);
        self
    }
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(&self.query).finish();
        write!(f, "{}{}{query}", self.path, if query.is_empty() { "" } else { "?" })
    }
}

impl Render for Url {
    fn render_to(&self, buffer: &mut String) {
        self.to_string().render_to(buffer);
    }
}

/// Returns a parameter of the query; a missing one is empty.
pub(super) fn parameter<'a>(request: &'a Request, key: &str) -> &'a str {
    request.query.get(key).unwrap_or_default()
}

/// Returns the virtual host and the name of the page's object.
pub(super) fn object(request: &Request) -> (&str, &str) {
    (request.query.get("vhost").unwrap_or("/"), parameter(request, "name"))
}

/// Carries parameters through a GET form, which replaces the whole query.
pub(super) fn carried(request: &Request, keys: &[&str]) -> Markup {
    html! {
        @for key in keys {
            @if let Some(value) = request.query.get(key) { input type="hidden" name=(key) value=(value); }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_cannot_leave_its_parameter() {
        let url = Url::of("/queue", "/", "../\"&a=#");
        assert_eq!(url.render().into_string(), "/queue?vhost=%2F&amp;name=..%2F%22%26a%3D%23");
    }
}
