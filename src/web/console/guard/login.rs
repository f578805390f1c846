//! Basic, the sign-in form, and signing out.

use std::net::IpAddr;

use axum::{
    Json,
    body::Body,
    http::{HeaderValue, Method, header},
    response::{Html, IntoResponse, Redirect, Response},
};
use base64::{Engine, engine::general_purpose::STANDARD};
use ferrymq_core::{Credentials, Login, LoginRefused};
use ferrymq_overseer::{Access, Principal, now};

use super::{Caller, Guard, header_text, origin, rejection::Rejection, session::SignIn};
use crate::{Fields, pages};

/// The size of the only body that is read before authentication. It is too small to count against the memory budget.
const MAX_FORM_BYTES: usize = 16 << 10;
const LOGIN: &str = "user.login";

/// Authenticates a request of the API. Cookies do not count there.
pub(super) async fn by_basic(guard: &Guard, caller: &Caller) -> Result<Access, Rejection> {
    let credentials = header_text(&caller.head.headers, "authorization").and_then(basic_credentials);
    by_password(guard, caller, credentials.ok_or_else(Rejection::wrong_credentials)?).await
}

fn basic_credentials(authorization: &str) -> Option<Credentials> {
    let (_, encoded) = authorization.split_once(' ').filter(|(scheme, _)| scheme.eq_ignore_ascii_case("basic"))?;
    let decoded = String::from_utf8(STANDARD.decode(encoded.trim()).ok()?).ok()?;
    let (user, password) = decoded.split_once(':')?;
    Some(Credentials { user: user.to_owned(), password: password.to_owned() })
}

/// Authenticates the request for a page. Returns `None` if its user has to sign in.
pub(super) async fn by_cookie(guard: &Guard, caller: &Caller) -> Result<Option<Access>, Rejection> {
    resume(guard, caller, guard.cookies.open(&caller.head.headers, now())).await
}

/// Looks a user up again. An administrator could otherwise hold a body back, and undo its own removal with it.
pub(super) async fn recheck(guard: &Guard, caller: &Caller, access: &Access) -> Result<Access, Rejection> {
    let current = resume(guard, caller, Some(SignIn::new(access.principal(), now()))).await?;
    current.ok_or_else(|| Rejection::not_allowed("This user was changed during the request; sign in again."))
}

/// Shows the form, or redeems a ticket.
pub(super) async fn show(guard: &Guard, caller: &Caller) -> Response {
    let query = caller.query();
    let next = origin::local_path(query.get("next"));
    match query.get("ticket").filter(|_| caller.head.method == Method::GET) {
        Some(ticket) => sign_in(guard, caller, by_ticket(guard, caller, ticket).await, next),
        None => Html(pages::login(&guard.settings, next, None).into_string()).into_response(),
    }
}

pub(super) async fn submit(guard: &Guard, caller: &Caller, body: Body) -> Result<Response, Rejection> {
    let [user, password, next] = {
        let form = Fields::parse(&guard.limits.read(body, MAX_FORM_BYTES).await?.0);
        ["user", "password", "next"].map(|name| form.get(name).unwrap_or_default().to_owned())
    };
    let access = by_password(guard, caller, Credentials { user, password }).await;
    Ok(sign_in(guard, caller, access, origin::local_path(Some(&next))))
}

/// Removes the cookie from the browser. A copy of it holds until it expires, or the password or the tags change.
pub(super) fn sign_out(guard: &Guard, caller: &Caller) -> Response {
    let Some(sign_in) = guard.cookies.open(&caller.head.headers, now()) else { return redirect("/login", &[]) };
    guard.audit(caller, &sign_in.user, "user.logout", "", None);
    redirect("/login", &[guard.cookies.clear(false), guard.cookies.clear(true)])
}

pub(super) fn issue_ticket(guard: &Guard, access: &Access) -> Result<Response, Rejection> {
    let ticket = guard.tickets.issue(SignIn::new(access.principal(), now()));
    let ticket = ticket.ok_or_else(|| Rejection::unavailable("Too many tickets are unused; try again in a minute."))?;
    access.note("ticket.issue", "console", "");
    Ok(Json(serde_json::json!({ "ticket": ticket })).into_response())
}

async fn by_ticket(guard: &Guard, caller: &Caller, ticket: &str) -> Result<Access, Rejection> {
    // Another site could otherwise sign its visitor in as a user of its own choice.
    guard.refuse_cross_site(caller)?;
    let Some(access) = resume(guard, caller, guard.tickets.redeem(ticket, now())).await? else {
        guard.audit(caller, "", LOGIN, "by ticket", Some("the ticket is not valid"));
        return Err(Rejection::not_allowed(
            "This link has been used or has expired. Run kubectl mq console again, or sign in.",
        ));
    };
    guard.audit(caller, &access.principal().identity.user, LOGIN, "by ticket", None);
    Ok(access)
}

/// Audits a password check when it ends, also if its client has gone by then.
struct AuditedLogin<'a> {
    guard: &'a Guard,
    caller: &'a Caller,
    user: String,
    failure: Option<&'static str>,
}

impl Drop for AuditedLogin<'_> {
    fn drop(&mut self) {
        if self.failure.is_some() {
            self.guard.audit(self.caller, &self.user, LOGIN, "by password", self.failure);
        }
    }
}

async fn by_password(guard: &Guard, caller: &Caller, credentials: Credentials) -> Result<Access, Rejection> {
    let address = login_address(caller);
    let failure = Some("the request ended before its password was checked");
    let mut login = AuditedLogin { guard, caller, user: credentials.user.clone(), failure };
    let (failure, rejection) = match guard.throttle.admit(address, &credentials).await {
        Err(seconds) => ("too many sign-ins have failed", Rejection::throttled(seconds)),
        Ok(check) => match guard.overseer.metadata.authenticate(Login { credentials, address }).await {
            Ok(principal) => {
                login.failure = None;
                let is_due = check.accept();
                let access = let_in(guard, caller, principal)?;
                // A program sends its password with each request.
                if is_due || !caller.is_api() {
                    guard.audit(caller, &login.user, LOGIN, "by password", None);
                }
                return Ok(access);
            }
            Err(LoginRefused::Credentials { .. }) => {
                ("the name or the password is wrong", Rejection::wrong_credentials())
            }
            Err(LoginRefused::LoopbackOnly { .. }) => (
                "the user may sign in only via localhost",
                Rejection::not_allowed(
                    "This user can sign in only on the broker's machine, at localhost or 127.0.0.1.",
                ),
            ),
            Err(LoginRefused::NoPermit(_) | LoginRefused::Unavailable { .. }) => {
                check.excuse();
                ("the password could not be checked", cannot_check())
            }
        },
    };
    login.failure = Some(failure);
    Err(rejection)
}

/// Lets in the user of an earlier sign-in, unless it has changed since.
async fn resume(guard: &Guard, caller: &Caller, sign_in: Option<SignIn>) -> Result<Option<Access>, Rejection> {
    let Some(SignIn { user, stamp, .. }) = sign_in else { return Ok(None) };
    let principal =
        guard.overseer.metadata.principal(&user, login_address(caller)).await.map_err(|_| cannot_check())?;
    let Some(principal) = principal.filter(|principal| principal.stamp == stamp) else {
        guard.audit(caller, &user, "access.check", "", Some("the sign-in no longer holds"));
        return Ok(None);
    };
    let_in(guard, caller, principal).map(Some)
}

fn let_in(guard: &Guard, caller: &Caller, mut principal: Principal) -> Result<Access, Rejection> {
    // The audit trail gets the real address, whichever the login was judged by.
    principal.identity.address = caller.remote.address;
    let access = Access::new(guard.overseer.clone(), principal).map_err(|_| {
        Rejection::not_allowed("This user needs one of the tags management, policymaker, monitoring and administrator.")
    })?;
    caller.remote.permit.keep();
    Ok(access)
}

fn login_address(caller: &Caller) -> IpAddr {
    origin::login_address(caller.remote.address, &caller.head.headers)
}

fn cannot_check() -> Rejection {
    Rejection::unavailable("This broker cannot check sign-ins now; try again, or use another broker.")
}

/// Sets the cookie and goes on to `next`, or shows the form with the problem.
fn sign_in(guard: &Guard, caller: &Caller, access: Result<Access, Rejection>, next: &str) -> Response {
    // An ingress may have ended the browser's TLS.
    let is_https = |name| header_text(&caller.head.headers, name).is_some_and(|value| value.starts_with("https"));
    let secure = caller.remote.tls || is_https("origin") || is_https("x-forwarded-proto");
    let seal =
        |access: Access| guard.cookies.seal(&SignIn::new(access.principal(), now()), secure).ok_or_else(cannot_check);
    match access.and_then(seal) {
        Ok(cookie) => redirect(next, &[Some(cookie)]),
        Err(rejection) => rejection.as_page(pages::login(&guard.settings, next, Some(&rejection.sentence))),
    }
}

fn redirect(path: &str, cookies: &[Option<HeaderValue>]) -> Response {
    let mut response = Redirect::to(path).into_response();
    for cookie in cookies.iter().flatten() {
        response.headers_mut().append(header::SET_COOKIE, cookie.clone());
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_may_have_colons_and_other_schemes_are_no_credentials() {
        let credentials = basic_credentials(&format!("basic {}", STANDARD.encode("ann:a:é"))).unwrap();
        assert_eq!((credentials.user.as_str(), credentials.password.as_str()), ("ann", "a:é"));
        for header in ["", "Basic", "Basic !", "Basic YW5u", "Bearer YTpi"] {
            assert_eq!(basic_credentials(header), None, "{header}");
        }
    }
}
