//! A declaration carries the catalogue position at which it was sent, so that it cannot undo a later one:
//! docs/decisions/0051-declarations-that-come-late.md.

use bytes::Bytes;
use hyper::{Method, StatusCode};
use serde::{Deserialize, Serialize};

use crate::{CallError, Client, Reason, client::written, routes};

/// `GET /admin/v1/catalogue`: the catalogue's log position.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CatalogueView {
    /// Every change that was confirmed before the call is at or before this entry.
    pub entry: u64,
}

/// The wire form of a topic or user declaration: its own fields, plus `seen`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct AsSeen<T> {
    /// What is declared.
    #[serde(flatten)]
    pub declaration: T,
    /// The [entry](CatalogueView::entry) that the sender read just before. If the same topic or user was declared or
    /// removed after that entry, the declaration is refused with [`Reason::Unavailable`]. With `None`, it applies
    /// however late it arrives.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seen: Option<u64>,
}

impl Client {
    /// Reads the catalogue's position and sends `declaration` with it. The node cannot take the position itself,
    /// because it may be paused before it reads the request.
    pub(crate) async fn declare<T: Serialize>(
        &self,
        route: &'static str,
        declaration: &T,
    ) -> Result<(StatusCode, Bytes), CallError> {
        let seen = match self.get::<CatalogueView>(routes::CATALOGUE).await {
            // A node of an earlier build.
            Err(CallError::Refused(refusal)) if refusal.reason == Reason::NotFound => None,
            answer => Some(answer?.entry),
        };
        let body = written(route, &AsSeen { declaration, seen })?;
        self.call(Method::PUT, route, body, self.timeout).await
    }
}
