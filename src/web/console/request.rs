//! A request that the guard has let in; queries and forms.

use std::sync::Arc;

use axum::http::{HeaderMap, Method};
use bytes::Bytes;
use ferrymq_overseer::{Access, MAX_ROWS};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use crate::Settings;

/// Further fields are ignored. The largest form has one for each row of a page.
const MAX_FIELDS: usize = 4 * MAX_ROWS;
/// All but the unreserved characters of RFC 3986.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// A request of a signed-in user.
pub(crate) struct Request {
    pub(crate) access: Access,
    pub(crate) settings: Arc<Settings>,
    /// `HEAD` arrives as `GET`.
    pub(crate) method: Method,
    /// The decoded segments, without a leading `api` or a trailing slash.
    pub(crate) path: Vec<String>,
    pub(crate) query: Fields,
    /// The headers, without credentials.
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

/// The fields of a query or a form, in their order.
#[derive(Clone, Default)]
pub(crate) struct Fields(Vec<(String, String)>);

impl Fields {
    pub(crate) fn parse(encoded: &[u8]) -> Self {
        Self(form_urlencoded::parse(encoded).into_owned().take(MAX_FIELDS).collect())
    }

    /// Returns the first value of a field.
    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.all(name).next()
    }

    pub(crate) fn all<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a str> {
        self.iter().filter(move |(field, _)| *field == name).map(|(_, value)| value)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }
}

/// Encodes a segment of a path, or a value of a query.
pub(crate) fn encode_segment(text: &str) -> String {
    utf8_percent_encode(text, RESERVED).to_string()
}

/// Splits and decodes a path. Returns `None` if it is not UTF-8, or deeper than any route.
pub(crate) fn segments(path: &str) -> Option<Vec<String>> {
    let decode = |segment| percent_decode_str(segment).decode_utf8().ok().map(String::from);
    let path = path.strip_prefix('/').filter(|path| path.matches('/').count() < 32)?;
    path.split_terminator('/').map(decode).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_split_before_it_is_decoded() {
        assert!(segments("/").unwrap().is_empty());
        assert_eq!(segments("/exchanges/%2F//a+b%252F/").unwrap(), ["exchanges", "/", "", "a+b%2F"]);
        assert_eq!(segments("/%ff"), None);
    }
}
