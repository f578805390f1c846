//! The guard's refusals, as JSON or as a page.

use axum::{
    http::{HeaderValue, StatusCode, header},
    response::{Html, IntoResponse, Response},
};
use maud::Markup;

use crate::api;

/// Why a request does not reach the API or the pages.
#[derive(Debug)]
pub(super) struct Rejection {
    pub(super) status: StatusCode,
    /// The API's `error`.
    error: &'static str,
    pub(super) sentence: String,
    /// The seconds after which another attempt makes sense.
    retry_after: Option<u64>,
}

/// RabbitMQ spells this with a z for wrong credentials, and with an s for a missing right.
const WRONG_CREDENTIALS: &str = "not_authorized";

impl Rejection {
    pub(super) fn new(status: StatusCode, error: &'static str, sentence: impl Into<String>) -> Self {
        Self { status, error, sentence: sentence.into(), retry_after: None }
    }

    pub(super) fn wrong_credentials() -> Self {
        Self::new(StatusCode::UNAUTHORIZED, WRONG_CREDENTIALS, "The user name or the password is wrong.")
    }

    pub(super) fn not_allowed(sentence: &str) -> Self {
        Self::new(StatusCode::UNAUTHORIZED, "not_authorised", sentence)
    }

    pub(super) fn bad_request(sentence: &str) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "bad_request", sentence)
    }

    pub(super) fn too_large(sentence: String) -> Self {
        Self::new(StatusCode::PAYLOAD_TOO_LARGE, "payload_too_large", sentence)
    }

    pub(super) fn unavailable(sentence: impl Into<String>) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "service_unavailable", sentence)
    }

    pub(super) fn busy() -> Self {
        Self { retry_after: Some(1), ..Self::unavailable("This broker is busy with other requests; try again.") }
    }

    pub(super) fn throttled(seconds: u64) -> Self {
        let sentence = format!("Too many sign-ins as this user have failed; try again in {seconds} s.");
        Self { retry_after: Some(seconds), ..Self::new(StatusCode::TOO_MANY_REQUESTS, "too_many_requests", sentence) }
    }

    pub(super) fn as_json(&self) -> Response {
        let reason = if self.error == WRONG_CREDENTIALS { "Not_Authorized" } else { &self.sentence };
        let mut response = api::refusal(self.status, self.error, reason);
        if self.status == StatusCode::UNAUTHORIZED {
            // Some clients send their credentials only when they are challenged.
            response
                .headers_mut()
                .insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Basic realm=\"FerryMQ\""));
        }
        self.with_retry_after(response)
    }

    pub(super) fn as_page(&self, page: Markup) -> Response {
        self.with_retry_after((self.status, Html(page.into_string())).into_response())
    }

    fn with_retry_after(&self, mut response: Response) -> Response {
        if let Some(seconds) = self.retry_after {
            response.headers_mut().insert(header::RETRY_AFTER, seconds.into());
        }
        response
    }
}
