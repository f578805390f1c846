//! The parameters that all lists have: pages, a name filter, order and columns.

use std::cmp::Ordering;

use axum::http::{HeaderName, StatusCode};
use ferrymq_overseer::{Error, MAX_ROWS, Query, Result, Scope};
use serde_json::Value;

use super::{
    Call, Reply, refusal,
    source::{self, Rows, Source},
    with_header,
};
use crate::{
    Fields,
    definitions::{Entry, object},
};

const DEFAULT_PAGE_SIZE: usize = 100;
const MAX_PAGE_SIZE: usize = 500;
/// The most columns that can be named. Each costs time for every row.
const MAX_COLUMNS: usize = 100;
/// Names the brokers whose clients are missing from a list.
const SILENT_NODES: HeaderName = HeaderName::from_static("ferrymq-silent-nodes");

fn given<'a>(query: &'a Fields, name: &str) -> Option<&'a str> {
    query.get(name).filter(|value| !value.is_empty())
}

/// Reads a boolean in any case, since .NET and Python write `True`.
pub(super) fn flag(query: &Fields, name: &str) -> Result<bool> {
    let Some(value) = given(query, name) else { return Ok(false) };
    value.to_ascii_lowercase().parse().map_err(|_| Entry::wrong(name, "true or false"))
}

/// Reads a number from 1 to `most`.
pub(super) fn number(query: &Fields, name: &str, most: usize) -> Result<Option<usize>> {
    let Some(value) = given(query, name) else { return Ok(None) };
    let number = value.parse().ok().filter(|number| (1..=most).contains(number));
    number.map(Some).ok_or_else(|| Entry::wrong(name, &format!("a number from 1 to {most}")))
}

/// The dotted names of the fields that are wanted. Without any, all are.
pub(super) struct Columns(Vec<String>);

impl Columns {
    pub(super) fn parse(query: &Fields) -> Result<Self> {
        let names = query.all("columns").flat_map(|all| all.split(',')).filter(|name| !name.is_empty());
        let names: Vec<_> = names.take(MAX_COLUMNS + 1).map(str::to_owned).collect();
        if names.len() > MAX_COLUMNS {
            return Err(Error::Invalid(format!("'columns' may name at most {MAX_COLUMNS} fields")));
        }
        Ok(Self(names))
    }

    pub(super) fn names(&self) -> &[String] {
        &self.0
    }

    pub(super) fn select(&self, mut row: Value) -> Value {
        if !self.0.is_empty() {
            retain(&mut row, &self.0.iter().map(String::as_str).collect::<Vec<_>>());
        }
        row
    }
}

fn retain(value: &mut Value, names: &[&str]) {
    match value {
        Value::Array(list) => list.iter_mut().for_each(|value| retain(value, names)),
        Value::Object(table) => table.retain(|key, value| {
            if names.contains(&key.as_str()) {
                return true;
            }
            let inner: Vec<_> = names.iter().filter_map(|name| name.strip_prefix(key)?.strip_prefix('.')).collect();
            if !inner.is_empty() {
                retain(value, &inner);
            }
            !inner.is_empty()
        }),
        _ => {}
    }
}

/// What a request wants of a list.
pub(super) struct ListOptions {
    /// The page, from 1.
    pub(super) page: Option<usize>,
    page_size: usize,
    pub(super) sort: Option<String>,
    pub(super) columns: Columns,
    pub(super) query: Query,
}

impl ListOptions {
    pub(super) fn parse(fields: &Fields, hosts: Scope) -> Result<Self> {
        let page = number(fields, "page", u32::MAX as usize)?;
        let query = Query {
            hosts,
            name: page.and(fields.get("name")).unwrap_or_default().to_owned(),
            is_regex: flag(fields, "use_regex")?,
            reverse: flag(fields, "sort_reverse")?,
            ..Query::default()
        };
        Ok(Self {
            page,
            page_size: number(fields, "page_size", MAX_PAGE_SIZE)?.unwrap_or(DEFAULT_PAGE_SIZE),
            sort: given(fields, "sort").map(str::to_owned),
            columns: Columns::parse(fields)?,
            query,
        })
    }

    pub(super) async fn of(call: &Call) -> Result<Self> {
        Self::parse(&call.query, call.scope().await?)
    }

    /// Whether any order will do.
    pub(super) fn is_unordered(&self) -> bool {
        self.sort.is_none() && !self.query.reverse
    }

    /// Whether the wanted order is that by virtual host and name.
    pub(super) async fn is_by_name(&self, call: &Call) -> Result<bool> {
        Ok(match self.sort.as_deref() {
            None | Some("vhost") => true,
            Some("name") => call.hosts().await?.len() <= 1,
            Some(_) => false,
        })
    }

    fn offset(&self) -> usize {
        self.page.map_or(0, |page| (page - 1).saturating_mul(self.page_size))
    }

    /// Answers from a source. Unless that `is_sorted` as wanted, its rows must fit into one batch.
    pub(super) async fn answer(self, source: Source, is_sorted: bool) -> Reply {
        let query = match self.page {
            _ if !is_sorted => Query { reverse: false, ..self.query.clone() },
            Some(_) => Query { offset: self.offset(), limit: self.page_size, ..self.query.clone() },
            None => self.query.clone(),
        };
        let rows = Rows::open(source, query).await?;
        if is_sorted {
            return self.respond(rows);
        }
        if rows.batch.next.is_some() {
            return Err(Error::Invalid(format!(
                "a list of more than {MAX_ROWS} rows cannot be sorted this way; narrow it to a virtual host or by 'page' \
                 and 'name', or leave out 'sort' and 'sort_reverse'"
            )));
        }
        self.sort_and_respond(rows)
    }

    /// Answers with rows that are all in memory.
    pub(super) fn answer_with(self, mut all: Vec<Value>) -> Reply {
        let (total, matcher) = (all.len() as u64, self.query.matcher()?);
        all.retain(|row| matcher.matches(row.get("name").and_then(Value::as_str).unwrap_or_default()));
        let mut rows = Rows::of(all);
        rows.batch.total = total;
        self.sort_and_respond(rows)
    }

    fn sort_and_respond(self, mut rows: Rows) -> Reply {
        let mut all: Vec<_> = rows.batch.rows.collect();
        if let Some(key) = &self.sort {
            if !all.is_empty() && all.iter().all(|row| field(row, key).is_none()) {
                return Err(Error::Invalid(format!("no row has a field '{key}' to sort by")));
            }
            all.sort_by(|left, right| compare(field(left, key), field(right, key)));
        }
        if self.query.reverse {
            all.reverse();
        }
        rows.batch.rows = Box::new(all.into_iter().skip(self.offset()));
        self.respond(rows)
    }

    fn respond(self, rows: Rows) -> Reply {
        let silent = rows.batch.silent.join(", ");
        let edit = Box::new(move |row| self.columns.select(row));
        let chunks = match self.page {
            None => rows.array(edit),
            Some(page) => {
                let pages = rows.batch.matching.div_ceil(self.page_size as u64);
                if page as u64 > pages.max(1) {
                    let why = format!("there is no page {page}: the last one is {}", pages.max(1));
                    return Ok(refusal(StatusCode::BAD_REQUEST, "page_out_of_range", &why));
                }
                let items: Vec<_> = rows.batch.rows.take(self.page_size).collect();
                let head = object! {
                    "page": page,
                    "page_size": self.page_size,
                    "page_count": pages,
                    "item_count": items.len(),
                    "filtered_count": rows.batch.matching,
                    "total_count": rows.batch.total,
                };
                source::object_with(&head, vec![("items", Rows::of(items).array(edit))])
            }
        };
        let response = source::respond(chunks);
        Ok(if silent.is_empty() { response } else { with_header(response, SILENT_NODES, &silent) })
    }
}

/// Answers with a short list.
pub(super) fn short(call: &Call, rows: Vec<Value>) -> Reply {
    ListOptions::parse(&call.query, Scope::All)?.answer_with(rows)
}

/// Lists a kind of object that FerryMQ does not have.
pub(super) async fn empty(call: &Call) -> Reply {
    ListOptions::of(call).await?.answer_with(Vec::new())
}

fn field<'a>(row: &'a Value, dotted: &str) -> Option<&'a Value> {
    dotted.split('.').try_fold(row, |value, key| value.get(key))
}

/// A total order, also of values of different types, since sorting may panic without one.
fn compare(left: Option<&Value>, right: Option<&Value>) -> Ordering {
    let [(a, x), (b, y)] = [left, right].map(|value| {
        let number = value.and_then(Value::as_f64).unwrap_or(f64::NEG_INFINITY);
        (value.map(|value| (value.as_str(), value.as_bool())), number)
    });
    a.cmp(&b).then(x.total_cmp(&y))
}
