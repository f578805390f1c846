//! The monitor's requests between brokers.
//!
//! They are JSON, so variants and fields must keep their names, and a new field needs a default. A broker refuses a
//! request that it does not know, and then counts as silent.

use ferrymq_overseer::{AuditEvent, ClientFilter, Listing, NodeFigures, Query, QueueOrder, Scope};
use ferrymq_queue::QueueId;
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};

use super::{
    MonitorState,
    clients::{self, ClientKind, ClientRow},
    cluster,
    selection::{self, Column},
    shards::{self, QueueReport},
    totals::{self, BrokerTotals},
};
use crate::node::Parts;

/// The largest response. It is well below the largest frame, because a larger frame would close the link.
const MAX_RESPONSE_BYTES: usize = 16 << 20;

#[derive(Serialize, Deserialize)]
pub(super) enum Request {
    /// Asks for the broker's own figures.
    Node,
    /// Asks for its part of the sums.
    Totals { hosts: Scope },
    /// Asks for one figure of every queue that it leads.
    Column { order: QueueOrder },
    /// Asks what it knows about these queues, each given with its shard.
    Queues { queues: Vec<(u32, QueueId)>, with_samples: bool },
    /// Asks for a page of its clients.
    Clients { kind: ClientKind, query: Query, filter: ClientFilter },
    /// Closes connections.
    Close { filter: ClientFilter, reason: String },
    /// Asks for its recent audit events.
    Audit,
}

#[derive(Serialize, Deserialize)]
pub(super) enum Response {
    Node(NodeFigures),
    Totals(BrokerTotals),
    Column(Column),
    Queues(Vec<QueueReport>),
    Clients(Listing<ClientRow>),
    Closed(u64),
    Audit(Vec<AuditEvent>),
    /// The request is wrong, for this reason.
    Invalid(String),
}

/// Answers the encoded request of another broker.
pub(crate) fn answer_peer(parts: &Parts, request: String) -> BoxFuture<'_, Result<String, String>> {
    Box::pin(async move {
        let state = parts.monitor.get().ok_or("this broker reports no figures yet")?;
        let request = serde_json::from_str(&request).map_err(|error| error.to_string())?;
        let response = answer(parts, state, &request).await.ok_or("this broker is stopping")?;
        let encoded = serde_json::to_string(&response).map_err(|error| error.to_string())?;
        if encoded.len() > MAX_RESPONSE_BYTES {
            return Err(format!("the response has more than {MAX_RESPONSE_BYTES} bytes"));
        }
        Ok(encoded)
    })
}

/// Answers a request of any broker. Returns `None` if the process is ending.
pub(super) async fn answer(parts: &Parts, state: &MonitorState, request: &Request) -> Option<Response> {
    let register = &state.settings.register;
    Some(match request {
        Request::Node => Response::Node(cluster::own_figures(parts, state).await?),
        Request::Totals { hosts } => Response::Totals(totals::own(parts, state, hosts).await),
        Request::Column { order } => Response::Column(selection::own_column(parts, *order).await),
        Request::Queues { queues, with_samples } => {
            Response::Queues(shards::report(parts, state, queues, *with_samples).await)
        }
        Request::Clients { kind, query, filter } => match clients::own(register, *kind, query, filter).await {
            Ok(listing) => Response::Clients(listing),
            Err(error) => Response::Invalid(error.to_string()),
        },
        Request::Close { filter, reason } => Response::Closed(register.close(filter, reason)),
        Request::Audit => Response::Audit(state.audit.recent()),
    })
}
