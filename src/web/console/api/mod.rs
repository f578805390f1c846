//! RabbitMQ's management API. The guard has authenticated a request before it comes here.
//!
//! | file | what is in it |
//! |---|---|
//! | `routes.rs` | the table of routes, which also yields OpenAPI and the table in `docs/management-api.md` |
//! | `route.rs`, `call.rs` | a row of that table; a request that has matched one |
//! | `shapes.rs`, `openapi.rs` | the fields of bodies; `/api/openapi.json` |
//! | `source.rs`, `list.rs` | reading a list in batches and streaming it; pages, order and columns |
//! | `rates.rs` | `message_stats`, queue lengths and their samples |
//! | `cluster.rs`, `health.rs` | overview, nodes and feature flags; health checks |
//! | `definitions.rs` | export and import |
//! | the others | one resource each |
//!
//! Invariants: an unknown figure is omitted or fails the request, and is never 0. A list that fails midway is cut off
//! before its closing bracket, so that no client takes it for complete.

mod bindings;
mod call;
mod clients;
mod cluster;
mod definitions;
mod exchanges;
mod health;
mod list;
mod messages;
mod openapi;
mod policies;
mod queues;
mod rates;
mod route;
mod routes;
mod shapes;
mod source;
#[cfg(test)]
mod tests;
mod users;
mod vhosts;

use axum::{
    body::Body,
    http::{HeaderName, HeaderValue, Method, StatusCode, header},
    response::{IntoResponse, Response},
};
use ferrymq_overseer::{Error, Result};
use serde_json::Value;

use self::call::Call;
use crate::{Request, definitions::object};

/// What a handler returns.
type Reply = Result<Response>;

/// Answers a request under `/api`.
pub(crate) async fn answer(request: Request) -> Response {
    let Some((route, path)) = route::find(request.method.as_str(), &request.path) else {
        let allowed = route::methods(&request.path).join(", ");
        if allowed.is_empty() {
            return failure(&Method::GET, not_found());
        }
        let response = refusal(StatusCode::METHOD_NOT_ALLOWED, "method_not_allowed", &format!("use {allowed}"));
        return with_header(response, header::ALLOW, &allowed);
    };
    let call = Call::new(request, path);
    let reply = match call.access.require(route.role) {
        Ok(()) => (route.handler)(&call).await,
        Err(forbidden) => Err(forbidden),
    };
    reply.unwrap_or_else(|error| failure(&call.method, error))
}

/// Streams the definitions of the whole cluster to an administrator.
pub(crate) async fn export_definitions(request: &Request) -> Response {
    Box::pin(definitions::document(request, None)).await.unwrap_or_else(|error| failure(&Method::GET, error))
}

/// Returns an error in RabbitMQ's form.
pub(crate) fn refusal(status: StatusCode, error: &str, reason: &str) -> Response {
    json(status, &object! { "error": error, "reason": reason })
}

fn failure(method: &Method, error: Error) -> Response {
    match error {
        // Here something else than the object itself is missing, so the reason must name it.
        Error::NotFound(why) if matches!(*method, Method::PUT | Method::POST) => {
            refusal(StatusCode::NOT_FOUND, "not_found", &why)
        }
        Error::NotFound(_) => refusal(StatusCode::NOT_FOUND, "Object Not Found", "Not Found"),
        Error::Forbidden(why) => refusal(StatusCode::UNAUTHORIZED, "not_authorised", &why),
        Error::Invalid(why) => refusal(StatusCode::BAD_REQUEST, "bad_request", &why),
        Error::Unavailable(why) => refusal(StatusCode::SERVICE_UNAVAILABLE, "service_unavailable", &why),
    }
}

fn not_found() -> Error {
    Error::NotFound("Not Found".to_owned())
}

/// Refuses a feature that FerryMQ does not have. Tools would take a 404 for "deleted".
fn not_implemented(why: &str) -> Reply {
    Ok(refusal(StatusCode::NOT_IMPLEMENTED, "not_implemented", why))
}

fn no_content() -> Reply {
    Ok(StatusCode::NO_CONTENT.into_response())
}

fn json(status: StatusCode, value: &Value) -> Response {
    json_body(status, value.to_string().into())
}

fn json_body(status: StatusCode, body: Body) -> Response {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    with_header(response, header::CONTENT_TYPE, "application/json")
}

fn with_header(mut response: Response, name: HeaderName, value: &str) -> Response {
    if let Ok(value) = HeaderValue::from_str(value) {
        response.headers_mut().insert(name, value);
    }
    response
}
