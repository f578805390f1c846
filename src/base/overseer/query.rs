//! Filters, order and pages of lists.

use std::collections::BTreeSet;

use regex::{Regex, RegexBuilder};
use serde::{Deserialize, Serialize};

use crate::{Error, Result};

/// The most rows that a port returns at a time.
pub const MAX_ROWS: usize = 1000;
/// The longest name filter, in bytes.
const MAX_FILTER_BYTES: usize = 512;
/// The most memory that a compiled filter may take, in bytes.
const MAX_COMPILED_BYTES: usize = 256 << 10;

/// A set of virtual hosts.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Scope {
    /// All of them.
    #[default]
    All,
    /// Those with these names.
    Only(BTreeSet<String>),
}

impl Scope {
    /// Returns the set of one virtual host.
    #[must_use]
    pub fn one(vhost: &str) -> Self {
        Self::Only(BTreeSet::from([vhost.to_owned()]))
    }

    /// Whether a virtual host is in the set.
    #[must_use]
    pub fn contains(&self, vhost: &str) -> bool {
        match self {
            Self::All => true,
            Self::Only(hosts) => hosts.contains(vhost),
        }
    }
}

/// Selects a part of a list that is ordered by virtual host and name, unless the port says otherwise.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Query {
    /// The virtual hosts.
    pub hosts: Scope,
    /// Names must contain this, in any case. If empty, all names match.
    pub name: String,
    /// `name` is a regular expression.
    pub is_regex: bool,
    /// Reverses the order.
    pub reverse: bool,
    /// Continues behind the row that [`Listing::next`] marks. Unlike an offset, it misses no row if others come or go.
    pub after: Option<String>,
    /// The number of rows to skip.
    pub offset: usize,
    /// The number of rows to return, up to [`MAX_ROWS`].
    pub limit: usize,
}

impl Default for Query {
    fn default() -> Self {
        Self {
            hosts: Scope::All,
            name: String::new(),
            is_regex: false,
            reverse: false,
            after: None,
            offset: 0,
            limit: MAX_ROWS,
        }
    }
}

impl Query {
    /// Compiles the name filter.
    ///
    /// # Errors
    ///
    /// [`Error::Invalid`] if it is too large, or not a regular expression.
    pub fn matcher(&self) -> Result<Matcher> {
        if self.name.is_empty() {
            return Ok(Matcher(None));
        }
        if self.name.len() > MAX_FILTER_BYTES {
            return Err(Error::Invalid(format!("a name filter may have at most {MAX_FILTER_BYTES} bytes")));
        }
        let pattern = if self.is_regex { self.name.clone() } else { regex::escape(&self.name) };
        match RegexBuilder::new(&pattern).case_insensitive(true).size_limit(MAX_COMPILED_BYTES).build() {
            Ok(compiled) => Ok(Matcher(Some(compiled))),
            Err(why) => Err(Error::Invalid(format!("the name filter is not a usable regular expression: {why}"))),
        }
    }
}

/// A compiled name filter. Matching takes time linear in the name's length.
#[derive(Debug, Clone)]
pub struct Matcher(Option<Regex>);

impl Matcher {
    /// Whether a name passes.
    #[must_use]
    pub fn matches(&self, name: &str) -> bool {
        self.0.as_ref().is_none_or(|pattern| pattern.is_match(name))
    }
}

/// A part of a list. Its counts are meaningful only for a query without [`Query::after`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Listing<T> {
    /// The rows.
    pub rows: Vec<T>,
    /// The number of rows before the name filter.
    pub total: u64,
    /// The number of rows that pass the name filter.
    pub matching: u64,
    /// An opaque cursor, if more rows follow.
    pub next: Option<String>,
    /// The brokers that did not answer, and whose rows are therefore missing.
    pub silent: Vec<String>,
}

impl<T> Default for Listing<T> {
    fn default() -> Self {
        Self { rows: Vec::new(), total: 0, matching: 0, next: None, silent: Vec::new() }
    }
}
