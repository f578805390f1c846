//! How a declaration says when it was sent, so that it undoes no later one: docs/decisions/0051-declarations-that-come-late.md.

use bytes::Bytes;
use hyper::{Method, StatusCode};
use serde::{Deserialize, Serialize};

use crate::{CallError, Client, Reason, client::written, routes};

/// `GET /admin/v1/catalogue`: how far the catalogue is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CatalogueView {
    /// No change lies behind this entry that was answered before the call.
    pub entry: u64,
}

/// The declaration of a topic or a user as it is sent: its own fields, and one more.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct AsSeen<T> {
    /// What is declared.
    #[serde(flatten)]
    pub declaration: T,
    /// The [entry](CatalogueView::entry) that its sender was told just before. Where the same topic or user was declared or removed
    /// behind that, it is refused with [`Reason::Unavailable`]. None: it counts whenever it comes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seen: Option<u64>,
}

impl Client {
    /// Asks how far the catalogue is, and sends a declaration with that. The node cannot look for itself: it may be paused before
    /// it reads the call.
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
