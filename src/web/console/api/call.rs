//! A request that has matched a route.

use std::ops::Deref;

use axum::{http::StatusCode, response::IntoResponse};
use ferrymq_overseer::{Applied, Change, Error, Result, Scope, VirtualHost};
use serde_json::Value;

use super::{Reply, json, list::Columns, no_content, route};
use crate::{Request, definitions::Entry};

pub(super) struct Call {
    request: Request,
    /// The path of its route.
    pub(super) pattern: &'static str,
}

impl Deref for Call {
    type Target = Request;

    fn deref(&self) -> &Request {
        &self.request
    }
}

impl Call {
    pub(super) fn new(request: Request, pattern: &'static str) -> Self {
        Self { request, pattern }
    }

    fn parameters(&self) -> impl Iterator<Item = (&str, &str)> {
        self.pattern.split('/').zip(&self.path).filter_map(|(segment, value)| {
            let name = route::parameter(segment)?;
            let is_default_exchange = matches!(name, "exchange" | "source" | "destination") && value == "amq.default";
            Some((name, if is_default_exchange { "" } else { value.as_str() }))
        })
    }

    /// Returns a parameter that only some paths of the route have.
    pub(super) fn optional(&self, name: &str) -> Option<&str> {
        self.parameters().find(|(key, _)| *key == name).map(|(_, value)| value)
    }

    /// Returns a parameter that all paths of the route have.
    pub(super) fn part(&self, name: &str) -> &str {
        self.optional(name).unwrap_or_default()
    }

    /// Reads a boolean of the query. A typing error must not turn `if-empty` off, so it is refused.
    pub(super) fn flag(&self, name: &str) -> Result<bool> {
        super::list::flag(&self.query, name)
    }

    /// Parses the body, and adds the parameters of the path as fields. The last one is also its `name`.
    pub(super) fn entry(&self) -> Result<Entry> {
        let mut entry = Entry::parse(&self.body)?;
        for (key, value) in self.parameters() {
            entry.set(key, value);
            entry.set("name", value);
        }
        Ok(entry)
    }

    /// Returns the virtual host of the path, which must exist, or else all that the user may see.
    pub(super) async fn hosts(&self) -> Result<Vec<VirtualHost>> {
        let vhost = self.optional("vhost");
        let hosts = self.access.virtual_hosts(&vhost.map_or(Scope::All, Scope::one)).await?;
        match vhost {
            Some(vhost) if hosts.is_empty() => Err(Error::NotFound(format!("vhost '{vhost}' does not exist"))),
            _ => Ok(hosts),
        }
    }

    /// Like [`hosts`](Self::hosts), for a query.
    pub(super) async fn scope(&self) -> Result<Scope> {
        let Some(vhost) = self.optional("vhost") else { return Ok(Scope::All) };
        self.hosts().await.map(|_| Scope::one(vhost))
    }

    /// Applies a change, and answers 201 if it created its object.
    pub(super) async fn apply(&self, change: Change) -> Reply {
        match self.access.apply(&change).await? {
            Applied::Created => Ok(StatusCode::CREATED.into_response()),
            Applied::Done => no_content(),
        }
    }

    /// Applies a change for which RabbitMQ always answers 204.
    pub(super) async fn set(&self, change: Change) -> Reply {
        self.apply(change).await.and(no_content())
    }

    /// Answers with the wanted columns of one object.
    pub(super) fn show(&self, object: Value) -> Reply {
        Ok(json(StatusCode::OK, &Columns::parse(&self.query)?.select(object)))
    }
}
