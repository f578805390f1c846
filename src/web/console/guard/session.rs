//! The sealed cookie. Every broker of a cluster can open it, so they share no state.

use aws_lc_rs::{
    aead::{AES_256_GCM, Aad, NONCE_LEN, Nonce, RandomizedNonceKey},
    hmac,
};
use axum::http::{HeaderMap, HeaderValue, header};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use ferrymq_overseer::Principal;
use serde::{Deserialize, Serialize};

const LIFETIME_SECONDS: u64 = 8 * 60 * 60;
/// Browsers accept a cookie with this prefix only over TLS, and not from another host of the domain.
const SECURE_PREFIX: &str = "__Host-";

/// What a cookie or a ticket proves.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SignIn {
    pub(super) user: String,
    /// It holds only while this is the user's [`Principal::stamp`].
    pub(super) stamp: String,
    /// When it was issued.
    pub(super) time: u64,
}

impl SignIn {
    pub(super) fn new(principal: &Principal, time: u64) -> Self {
        Self { user: principal.identity.user.to_string(), stamp: principal.stamp.clone(), time }
    }
}

/// Seals and opens the cookies of one cluster.
pub(super) struct Cookies {
    /// It differs between clusters, because all ports of a host share their cookies.
    name: String,
    /// Without a secret there is no key, and nobody signs in.
    key: Option<RandomizedNonceKey>,
}

impl Cookies {
    pub(super) fn new(secret: &str) -> Self {
        let derive =
            |purpose: &str| hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes()), purpose.as_bytes());
        let key = RandomizedNonceKey::new(&AES_256_GCM, derive("ferrymq console cookie key").as_ref());
        Self {
            name: format!("ferrymq-{:.8}", URL_SAFE_NO_PAD.encode(derive("ferrymq console cookie name"))),
            key: key.ok().filter(|_| !secret.is_empty()),
        }
    }

    /// Returns the `Set-Cookie` that signs in.
    pub(super) fn seal(&self, sign_in: &SignIn, secure: bool) -> Option<HeaderValue> {
        let mut sealed = serde_json::to_vec(sign_in).ok()?;
        let nonce = self.key.as_ref()?.seal_in_place_append_tag(Aad::empty(), &mut sealed).ok()?;
        sealed.extend_from_slice(nonce.as_ref());
        self.set_cookie(&URL_SAFE_NO_PAD.encode(sealed), LIFETIME_SECONDS, secure)
    }

    /// Returns the `Set-Cookie` that signs out.
    pub(super) fn clear(&self, secure: bool) -> Option<HeaderValue> {
        self.set_cookie("", 0, secure)
    }

    /// Returns the newest sign-in among a request's cookies, unless it has expired.
    pub(super) fn open(&self, headers: &HeaderMap, now: u64) -> Option<SignIn> {
        // The cookies of other programs on the same host need not be ASCII.
        let cookies =
            headers.get_all(header::COOKIE).iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
        cookies
            .filter_map(|cookie| str::from_utf8(cookie).ok()?.trim().split_once('='))
            .filter(|(name, _)| name.strip_prefix(SECURE_PREFIX).unwrap_or(name) == self.name)
            .filter_map(|(_, value)| self.unseal(value))
            .filter(|sign_in| sign_in.time.abs_diff(now) < LIFETIME_SECONDS * 1000)
            .max_by_key(|sign_in| sign_in.time)
    }

    fn unseal(&self, value: &str) -> Option<SignIn> {
        let mut bytes = URL_SAFE_NO_PAD.decode(value).ok()?;
        let (sealed, nonce) = bytes.split_last_chunk_mut::<NONCE_LEN>()?;
        let plain =
            self.key.as_ref()?.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::empty(), sealed).ok()?;
        serde_json::from_slice(plain).ok()
    }

    fn set_cookie(&self, value: &str, seconds: u64, secure: bool) -> Option<HeaderValue> {
        let (prefix, flag) = if secure { (SECURE_PREFIX, "; Secure") } else { ("", "") };
        format!("{prefix}{}={value}; Path=/; Max-Age={seconds}; HttpOnly; SameSite=Lax{flag}", self.name).parse().ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ann() -> SignIn {
        SignIn { user: "ann".to_owned(), stamp: "1".to_owned(), time: 0 }
    }

    fn issued(secure: bool) -> String {
        Cookies::new("token").seal(&ann(), secure).unwrap().to_str().unwrap().to_owned()
    }

    #[test]
    fn a_cookie_holds_at_every_broker_for_eight_hours() {
        for secure in [false, true] {
            let (cookie, mut headers) = (issued(secure), HeaderMap::new());
            assert!(cookie.contains("; HttpOnly; SameSite=Lax"));
            assert_eq!(cookie.ends_with("; Secure"), secure);
            headers.insert(header::COOKIE, HeaderValue::from_bytes(format!("other=é; {cookie}").as_bytes()).unwrap());
            assert_eq!(Cookies::new("token").open(&headers, 28_799_999), Some(ann()));
            assert_eq!(Cookies::new("token").open(&headers, 28_800_000), None);
        }
    }

    #[test]
    fn a_cookie_that_is_altered_or_of_another_cluster_proves_nothing() {
        let (cookies, cookie) = (Cookies::new("token"), issued(false));
        let value = cookie.split(['=', ';']).nth(1).unwrap();
        assert_eq!(cookies.unseal(value), Some(ann()));
        assert_eq!(Cookies::new("other").unseal(value), None);
        let bytes = URL_SAFE_NO_PAD.decode(value).unwrap();
        for at in 0..bytes.len() {
            let mut altered = bytes.clone();
            altered[at] ^= 1;
            assert_eq!(cookies.unseal(&URL_SAFE_NO_PAD.encode(altered)), None);
            assert_eq!(cookies.unseal(&URL_SAFE_NO_PAD.encode(&bytes[..at])), None);
        }
    }
}
