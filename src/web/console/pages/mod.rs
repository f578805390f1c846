//! The console's pages. The server renders them, and all of them work without the script.
//!
//! | file | what is in it |
//! |---|---|
//! | `layout.rs` | the frame of every page; the pages that need no sign-in |
//! | `view/` | what pages are made of: cards, tables, charts, maps of routes |
//! | `url.rs`, `notice.rs`, `format.rs` | addresses; what is said after an action; numbers and times |
//! | `overview.rs`, `find.rs`, `cluster.rs` | the cluster as a whole |
//! | `queues.rs`, `queue.rs`, `exchanges.rs`, `topics.rs`, `connections.rs` | lists, and one object of each |
//! | `messages.rs`, `message.rs`, `export.rs` | the only pages that read messages |
//! | `actions.rs`, `publish.rs` | the only pages that change something: GET asks, POST acts and redirects |
//! | `administration.rs` | users, policies and the audit trail |
//!
//! Names are in the query and never in the path, where a browser would resolve `..`. A page fails only if its own
//! object cannot be had: any other part shows its refusal in its place.

mod actions;
mod administration;
mod cluster;
mod connections;
mod exchanges;
mod export;
mod find;
pub(crate) mod format;
mod layout;
mod message;
mod messages;
mod notice;
mod overview;
mod publish;
mod queue;
mod queues;
mod topics;
mod url;
mod view;

use axum::{
    http::{Method, StatusCode},
    response::Response,
};
use ferrymq_overseer::{Error, Result};
use futures::future::BoxFuture;
use layout::{Page, Section};
pub(crate) use layout::{login, problem};

use crate::Request;

/// Answers a request of a signed-in user.
pub(crate) async fn answer(request: Request) -> Response {
    let answered = match route(&request) {
        Some(page) => page.await,
        None => Err(Error::NotFound("the console has no page at this address".to_owned())),
    };
    answered.unwrap_or_else(|error| {
        let title = match error {
            Error::NotFound(_) => "Not found",
            Error::Forbidden(_) => "Not allowed",
            Error::Invalid(_) => "Not possible",
            Error::Unavailable(_) => "Not available now",
        };
        let body = maud::html! { (view::refusal(&error)) p { a.button href="/" { "Go to the overview" } } };
        Page::new(Section::Other, title).status(status(&error)).show(&request, body)
    })
}

fn route(request: &Request) -> Option<BoxFuture<'_, Result<Response>>> {
    let path: Vec<&str> = request.path.iter().map(String::as_str).collect();
    let reads = request.method == Method::GET || request.method == Method::HEAD;
    if !reads && request.method != Method::POST {
        return None;
    }
    Some(match path.as_slice() {
        ["publish"] => Box::pin(publish::page(request)),
        ["queue", "purge"] => Box::pin(actions::purge(request)),
        ["queue", "delete"] => Box::pin(actions::delete(request)),
        ["messages", "selected"] => Box::pin(actions::dispose(request)),
        ["connection", "close"] => Box::pin(actions::close(request)),
        _ if !reads => return None,
        [] | [""] => Box::pin(overview::page(request)),
        ["find"] => Box::pin(find::page(request)),
        ["queues"] => Box::pin(queues::list(request)),
        ["queue"] => Box::pin(queue::page(request)),
        ["messages"] => Box::pin(messages::list(request)),
        ["messages", "export"] => Box::pin(export::messages(request)),
        ["message"] => Box::pin(message::page(request)),
        ["message", "body"] => Box::pin(export::body(request)),
        ["exchanges"] => Box::pin(exchanges::list(request)),
        ["exchange"] => Box::pin(exchanges::page(request)),
        ["topics"] => Box::pin(topics::list(request)),
        ["topic"] => Box::pin(topics::page(request)),
        ["connections"] => Box::pin(connections::list(request)),
        ["connection"] => Box::pin(connections::page(request)),
        ["cluster"] => Box::pin(cluster::page(request)),
        ["users"] => Box::pin(administration::users(request)),
        ["policies"] => Box::pin(administration::policies(request)),
        ["audit"] => Box::pin(administration::audit(request)),
        ["definitions"] => Box::pin(export::definitions(request)),
        _ => return None,
    })
}

fn status(error: &Error) -> StatusCode {
    match error {
        Error::NotFound(_) => StatusCode::NOT_FOUND,
        Error::Forbidden(_) => StatusCode::FORBIDDEN,
        Error::Invalid(_) => StatusCode::BAD_REQUEST,
        Error::Unavailable(_) => StatusCode::SERVICE_UNAVAILABLE,
    }
}
