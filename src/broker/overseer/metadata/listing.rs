//! Walks the catalogue in batches, and selects a page. Names are matched without the catalogue's lock.

use std::ops::Bound::{Excluded, Included, Unbounded};

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use ferrymq_catalogue::{Catalogue, ExtendedBinding};
use ferrymq_overseer::{Binding, Error, Listing, MAX_ROWS, Query, Result};
use serde::{Serialize, de::DeserializeOwned};

use super::MetadataPort;
use crate::overseer::{describe, messages::decoded_bytes, monitor::time_slice::TimeSlice};

/// The number of keys that are copied under one lock.
pub(super) const BATCH: usize = 256;
/// A list gets no further binding once its decoded arguments take about this much memory.
const ARGUMENT_BYTES: usize = 8 << 20;

/// What is listed by name.
#[derive(Clone, Copy)]
pub(super) enum Named {
    Users,
    Exchanges,
    Topics,
}

impl Named {
    fn batch(self, catalogue: &Catalogue, host: &str, after: Option<&String>, reverse: bool) -> Vec<String> {
        let take = |names: &mut dyn DoubleEndedIterator<Item = &String>| {
            std::iter::from_fn(|| if reverse { names.next_back() } else { names.next() }).take(BATCH).cloned().collect()
        };
        let (records, bound) = (&catalogue.records, after.map_or(Unbounded, Excluded));
        let range = if reverse { (Unbounded, bound) } else { (bound, Unbounded) };
        match self {
            Self::Users => take(&mut records.users.range::<String, _>(range).map(|(name, _)| name)),
            Self::Exchanges => {
                let Some(content) = records.virtual_hosts.get(host) else { return Vec::new() };
                let default = after.is_none_or(|after| reverse && !after.is_empty()).then(String::new);
                take(&mut default.iter().chain(content.exchanges.range::<String, _>(range).map(|(name, _)| name)))
            }
            Self::Topics => {
                let mut range =
                    (Included((host.to_owned(), String::new())), Excluded((format!("{host}\0"), String::new())));
                if let Some(after) = after {
                    *(if reverse { &mut range.1 } else { &mut range.0 }) = Excluded((host.to_owned(), after.clone()));
                }
                take(&mut records.topics.range(range).map(|((_, name), _)| name))
            }
        }
    }
}

impl MetadataPort {
    /// Returns the virtual hosts and names on a page.
    pub(super) async fn names(&self, of: Named, query: &Query) -> Result<Listing<(String, String)>> {
        let (matcher, hosts) = (query.matcher()?, self.hosts(&query.hosts).await?);
        let hosts = if matches!(of, Named::Users) { vec![String::new()] } else { hosts };
        let scan = |it: &Catalogue, host: &str, after: Option<&String>| of.batch(it, host, after, query.reverse);
        self.select(hosts, query, scan, |name| matcher.matches(name)).await
    }

    /// Returns the keys on a page. `scan` returns the next keys of a virtual host, and none at its end.
    pub(super) async fn select<K: Clone + Serialize + DeserializeOwned>(
        &self,
        mut hosts: Vec<String>,
        query: &Query,
        scan: impl Fn(&Catalogue, &str, Option<&K>) -> Vec<K>,
        matches: impl Fn(&K) -> bool,
    ) -> Result<Listing<(String, K)>> {
        let mut cursor: Option<(String, K)> = query.after.as_deref().map(parse).transpose()?;
        if let Some((at, _)) = &cursor {
            hosts.retain(|host| if query.reverse { host <= at } else { host >= at });
        }
        if query.reverse {
            hosts.reverse();
        }
        let (mut listing, mut slice) = (Listing::default(), TimeSlice::begin());
        for host in hosts {
            let mut after = cursor.take().filter(|(at, _)| *at == host).map(|(_, key)| key);
            loop {
                let mut keys = self.read(|catalogue| scan(catalogue, &host, after.as_ref()))?;
                listing.total += keys.len() as u64;
                for key in keys.iter().filter(|key| matches(key)) {
                    listing.matching += 1;
                    if listing.matching <= query.offset as u64 || listing.next.is_some() {
                        continue;
                    }
                    if listing.rows.len() < query.limit.min(MAX_ROWS) {
                        listing.rows.push((host.clone(), key.clone()));
                    } else {
                        listing.next = listing.rows.last().and_then(cursor_behind);
                    }
                }
                // Behind a cursor nobody needs the counts.
                if listing.next.is_some() && query.after.is_some() {
                    return Ok(listing);
                }
                slice.yield_if_over().await;
                after = keys.pop();
                if after.is_none() {
                    break;
                }
            }
        }
        Ok(listing)
    }

    /// Describes the objects that still exist, and locks the catalogue for one at a time.
    pub(super) async fn rows<K, T>(&self, keys: Vec<K>, row: impl Fn(&Catalogue, &K) -> Option<T>) -> Result<Vec<T>> {
        let (mut rows, mut slice) = (Vec::with_capacity(keys.len()), TimeSlice::begin());
        for key in keys {
            rows.extend(self.read(|catalogue| row(catalogue, &key))?);
            slice.yield_if_over().await;
        }
        Ok(rows)
    }

    /// Replaces the keys of a page with their rows.
    pub(super) async fn page<K, T>(
        &self,
        keys: Listing<K>,
        row: impl Fn(&Catalogue, &K) -> Option<T>,
    ) -> Result<Listing<T>> {
        let Listing { rows, total, matching, next, silent } = keys;
        Ok(Listing { rows: self.rows(rows, row).await?, total, matching, next, silent })
    }

    /// Like [`Self::page`], for bindings. A batch of a whole list may end early. A page must not, so it is refused.
    pub(super) async fn binding_page(
        &self,
        keys: Listing<(String, ExtendedBinding)>,
        limit: usize,
    ) -> Result<Listing<Binding>> {
        let Listing { rows: keys, total, matching, mut next, silent } = keys;
        let (mut rows, mut bytes, mut slice) = (Vec::new(), 0, TimeSlice::begin());
        for key in &keys {
            let row = describe::binding(&*self.translator, &key.0, &key.1);
            bytes += row.arguments.values().map(decoded_bytes).sum::<usize>();
            rows.push(row);
            if bytes >= ARGUMENT_BYTES && rows.len() < keys.len() {
                if limit < MAX_ROWS {
                    let why = "these bindings have too many arguments for a page; use /api/bindings without pages";
                    return Err(Error::Invalid(why.to_owned()));
                }
                next = cursor_behind(key);
                break;
            }
            slice.yield_if_over().await;
        }
        Ok(Listing { rows, total, matching, next, silent })
    }
}

fn cursor_behind<T: Serialize>(key: &T) -> Option<String> {
    postcard::to_extend(key, Vec::new()).ok().map(|bytes| URL_SAFE_NO_PAD.encode(bytes))
}

fn parse<T: DeserializeOwned>(cursor: &str) -> Result<T> {
    let parsed = URL_SAFE_NO_PAD.decode(cursor).ok().and_then(|bytes| postcard::from_bytes(&bytes).ok());
    parsed.ok_or_else(|| Error::Invalid("the cursor is not from this list; begin at the first page".to_owned()))
}
