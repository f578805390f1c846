//! Everything between a connection and an answer.
//!
//! | file | what is in it |
//! |---|---|
//! | `origin.rs` | cross-site requests, DNS rebinding and redirects |
//! | `login.rs` | Basic, the sign-in form, and signing out |
//! | `session.rs` | the sealed cookie |
//! | `tickets.rs` | links that sign in once |
//! | `throttle.rs` | slows down guessing |
//! | `limits.rs` | bounds concurrent requests, and the memory of their bodies |
//! | `rejection.rs` | the guard's refusals, as JSON or as a page |
//! | `assets.rs` | serves the files that pages refer to |

mod assets;
mod limits;
mod login;
mod origin;
mod rejection;
mod session;
mod throttle;
mod tickets;

use std::{sync::Arc, time::Duration};

use axum::{
    Extension, Router,
    body::Body,
    http::{HeaderMap, HeaderValue, Method, StatusCode, header, request::Parts},
    response::{IntoResponse, Redirect, Response},
};
use ferrymq_http::{Remote, hold_until_sent};
use ferrymq_overseer::{Access, AuditEvent, Overseer, Role, now};
use tokio::time::{Instant, timeout};

use self::{limits::Limits, rejection::Rejection, session::Cookies, throttle::Throttle, tickets::Tickets};
use crate::{Fields, Request, Settings, api, encode_segment, pages, request::segments};

/// The time limit of importing definitions, which no other request exceeds.
pub const LONGEST_REQUEST: Duration = Duration::from_secs(60);
const REQUEST_LIMIT: Duration = Duration::from_secs(30);
/// A user is looked up again if its request has waited longer than this for its turn and its body.
const RECHECK_AFTER: Duration = Duration::from_millis(50);
const MAX_BODY_BYTES: usize = 4 << 20;
const MAX_DEFINITIONS_BYTES: usize = 20_000_000;

/// The headers of every answer that does not set them itself.
const HEADERS: [(&str, &str); 6] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
         form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
    ),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
    ("cross-origin-resource-policy", "same-origin"),
    // With `no-referrer`, browsers would post our own forms with `Origin: null`.
    ("referrer-policy", "same-origin"),
    ("cache-control", "no-store"),
];

/// Returns the API and the console, for a [`ferrymq_http::Server`]. Clones share their limits, throttle and tickets.
pub fn router(overseer: Overseer, settings: Settings) -> Router {
    let guard = Arc::new(Guard {
        overseer,
        cookies: Cookies::new(&settings.secret),
        tickets: Tickets::default(),
        throttle: Throttle::default(),
        limits: Limits::new(settings.memory),
        settings: Arc::new(settings),
    });
    Router::new().fallback(move |Extension(remote): Extension<Remote>, request: axum::extract::Request| async move {
        let (head, body) = request.into_parts();
        guard.answer(Caller { remote, head }, body).await
    })
}

struct Guard {
    overseer: Overseer,
    settings: Arc<Settings>,
    cookies: Cookies,
    tickets: Tickets,
    throttle: Throttle,
    limits: Limits,
}

/// What is known of a request before its user is.
struct Caller {
    remote: Remote,
    head: Parts,
}

impl Caller {
    fn is_api(&self) -> bool {
        self.head.uri.path().split('/').nth(1) == Some("api")
    }

    fn only_reads(&self) -> bool {
        matches!(self.head.method, Method::GET | Method::HEAD)
    }

    fn imports(&self) -> bool {
        let resource = self.head.uri.path().split('/').nth(2);
        self.is_api() && !self.only_reads() && matches!(resource, Some("definitions" | "all-configuration"))
    }

    fn query(&self) -> Fields {
        Fields::parse(self.head.uri.query().unwrap_or_default().as_bytes())
    }
}

/// Returns a header. One that is not ASCII is empty, so that it does not pass for absent.
fn header_text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name).map(|value| value.to_str().unwrap_or_default())
}

impl Guard {
    async fn answer(&self, caller: Caller, body: Body) -> Response {
        let limit = if caller.imports() { LONGEST_REQUEST } else { REQUEST_LIMIT };
        let answered = timeout(limit, self.route(&caller, body)).await.unwrap_or_else(|_| {
            let advice = if caller.only_reads() {
                "try again"
            } else {
                "it may have taken effect, so look before you repeat it"
            };
            Err(Rejection::unavailable(format!(
                "The request was not done within {} seconds; {advice}.",
                limit.as_secs()
            )))
        });
        let mut response = match answered {
            Ok(response) => response,
            Err(rejection) if caller.is_api() => rejection.as_json(),
            Err(rejection) => rejection.as_page(pages::problem(&self.settings, rejection.status, &rejection.sentence)),
        };
        for (name, value) in HEADERS {
            response.headers_mut().entry(name).or_insert(HeaderValue::from_static(value));
        }
        response
    }

    async fn route(&self, caller: &Caller, body: Body) -> Result<Response, Rejection> {
        let Parts { method, uri, headers, .. } = &caller.head;
        if !caller.only_reads() {
            self.refuse_cross_site(caller)?;
        }
        if caller.is_api() {
            let access = login::by_basic(self, caller).await?;
            if method == Method::POST && uri.path() == "/api/console-tickets" {
                return login::issue_ticket(self, &access);
            }
            return self.dispatch(caller, access, body).await;
        }
        if caller.only_reads()
            && let Some(asset) = assets::answer(uri.path(), headers)
        {
            return Ok(asset);
        }
        match uri.path() {
            "/login" if caller.only_reads() => Ok(login::show(self, caller).await),
            "/login" if method == Method::POST => login::submit(self, caller, body).await,
            "/logout" if method == Method::POST => Ok(login::sign_out(self, caller)),
            _ => match login::by_cookie(self, caller).await? {
                Some(access) => self.dispatch(caller, access, body).await,
                None => {
                    let wanted = uri.path_and_query().filter(|_| caller.only_reads()).map(|wanted| wanted.as_str());
                    let next = encode_segment(origin::local_path(wanted));
                    Ok(Redirect::to(&format!("/login?next={next}")).into_response())
                }
            },
        }
    }

    /// Reads the body of a signed-in user's request, and has it answered.
    async fn dispatch(&self, caller: &Caller, access: Access, body: Body) -> Result<Response, Rejection> {
        let Parts { method, uri, headers, .. } = &caller.head;
        let path = segments(uri.path())
            .ok_or_else(|| Rejection::bad_request("The path cannot be read; percent-encode each name as UTF-8."))?;
        let begun = Instant::now();
        let permits = self.limits.admit(&access.principal().identity.user, limits::turns(&path)).await?;
        let imports = caller.imports() && access.principal().has(Role::Administrator);
        let (body, mut memory) =
            self.limits.read(body, if imports { MAX_DEFINITIONS_BYTES } else { MAX_BODY_BYTES }).await?;
        memory.grow(if imports {
            // Definitions are parsed an entry at a time.
            0
        } else if caller.is_api() {
            limits::parsed_bytes(&body)
        } else {
            form_urlencoded::parse(&body).map(|(_, value)| limits::parsed_bytes(value.as_bytes())).sum()
        })?;
        let access =
            if begun.elapsed() > RECHECK_AFTER { login::recheck(self, caller, &access).await? } else { access };
        let mut headers = headers.clone();
        headers.remove(header::AUTHORIZATION);
        headers.remove(header::COOKIE);
        let request = Request {
            access,
            settings: self.settings.clone(),
            method: if caller.only_reads() { Method::GET } else { method.clone() },
            path: path.into_iter().skip(usize::from(caller.is_api())).collect(),
            query: caller.query(),
            headers,
            body,
        };
        let response =
            if caller.is_api() { Box::pin(api::answer(request)).await } else { Box::pin(pages::answer(request)).await };
        Ok(response.map(|body| hold_until_sent(body, Box::new(permits))))
    }

    fn refuse_cross_site(&self, caller: &Caller) -> Result<(), Rejection> {
        let Parts { method, uri, headers, .. } = &caller.head;
        if !origin::is_cross_site(headers) {
            return Ok(());
        }
        let detail =
            format!("{method} {:.200} from {:.200}", uri.path(), header_text(headers, "origin").unwrap_or("no origin"));
        self.audit(caller, "", "access.check", &detail, Some("another site sent the request"));
        let sentence = "Another site sent this request. Open the console by its own address; a proxy must pass on the Host header.";
        Err(Rejection::new(StatusCode::FORBIDDEN, "forbidden", sentence))
    }

    fn audit(&self, caller: &Caller, user: &str, action: &str, detail: &str, failure: Option<&str>) {
        self.overseer.audit.record(AuditEvent {
            time: now(),
            user: user.to_owned(),
            address: caller.remote.address.to_string(),
            action: action.to_owned(),
            object: if caller.is_api() { "management API" } else { "console" }.to_owned(),
            detail: detail.to_owned(),
            failure: failure.map(str::to_owned),
            ..AuditEvent::default()
        });
    }
}
