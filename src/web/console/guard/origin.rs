//! Cross-site requests, DNS rebinding and redirects.

use std::net::{IpAddr, Ipv4Addr};

use axum::http::{HeaderMap, uri::Authority};

use super::header_text;

const MAX_PATH_BYTES: usize = 4096;

/// Whether a browser sent a request on behalf of another origin. Programs send neither header.
pub(super) fn is_cross_site(headers: &HeaderMap) -> bool {
    // The browser's own verdict holds whatever a proxy does to `Host`, or a referrer policy to `Origin`. Another port
    // of the same host is `same-site`, and gets our cookie.
    if let Some(site) = header_text(headers, "sec-fetch-site") {
        return !matches!(site, "same-origin" | "none");
    }
    // Browsers give no verdict over plain HTTP, except to localhost.
    let Some(origin) = header_text(headers, "origin") else { return false };
    let (origin, default_port) = match origin.split_once("://") {
        Some(("http", origin)) => (origin, ":80"),
        Some(("https", origin)) => (origin, ":443"),
        // Any site can send `null` from a sandboxed frame.
        _ => return true,
    };
    // Another site cannot add `X-Forwarded-Host` without a preflight, and none is ever allowed.
    let mut hosts =
        ["host", "x-forwarded-host"].into_iter().filter_map(|name| header_text(headers, name)?.split(',').next());
    !hosts.any(|host| host.strip_suffix(default_port).unwrap_or(host).eq_ignore_ascii_case(origin))
}

/// Returns the address that a login is judged by.
///
/// A site can point its own name at 127.0.0.1, and then send the well-known password of `guest` from a visitor's
/// browser. So a request counts as local only if its `Host` is one that no DNS server controls. It is not refused
/// outright, because the proxy of a service mesh also connects by the loopback. Nor is a request local if a proxy on
/// this machine says that it forwards it: its client may be anywhere, and chooses the `Host`.
pub(super) fn login_address(address: IpAddr, headers: &HeaderMap) -> IpAddr {
    let needs_no_dns = |host: &str| {
        host.parse::<Authority>().is_ok_and(|authority| {
            let name = authority.host();
            name.eq_ignore_ascii_case("localhost") || name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
        })
    };
    let is_forwarded = ["forwarded", "x-forwarded-for", "x-forwarded-proto", "x-real-ip"]
        .into_iter()
        .any(|name| headers.contains_key(name));
    if address.is_loopback() && (is_forwarded || !header_text(headers, "host").is_none_or(needs_no_dns)) {
        Ipv4Addr::UNSPECIFIED.into()
    } else {
        address
    }
}

/// Returns `wanted` if it is a path of this origin, and `/` otherwise. Browsers read `\` as `/`, and skip tabs.
pub(super) fn local_path(wanted: Option<&str>) -> &str {
    let is_local = |path: &&str| {
        path.starts_with('/')
            && !path.starts_with("//")
            && !path.starts_with("/login")
            // Browsers resolve `/./login?ticket=`, which would sign the visitor in as somebody else.
            && !["/.", "/%2e", "/%2E"].into_iter().any(|dot| path.contains(dot))
            && path.len() <= MAX_PATH_BYTES
            && path.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'\\')
    };
    wanted.filter(is_local).unwrap_or("/")
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;

    use super::*;

    fn headers(lines: &'static str) -> HeaderMap {
        let mut headers = HeaderMap::new();
        for (name, value) in lines.split(' ').filter_map(|line| line.split_once('=')) {
            headers.insert(name, HeaderValue::from_static(value));
        }
        headers
    }

    #[test]
    fn programs_and_our_own_pages_pass_also_through_a_proxy() {
        for lines in [
            "host=mq:15672",
            "host=localhost:40123 origin=http://localhost:40123",
            "host=mq.example:443 origin=https://mq.example",
            "host=orders:15672 x-forwarded-host=mq.example origin=http://mq.example",
            "host=orders:15672 origin=https://mq.example sec-fetch-site=same-origin",
            "host=mq origin=null sec-fetch-site=same-origin",
        ] {
            assert!(!is_cross_site(&headers(lines)), "{lines}");
        }
    }

    #[test]
    fn other_origins_do_not_pass() {
        for lines in [
            "host=mq origin=null",
            "host=mq origin=",
            "host=mq origin=http://mq.evil.example",
            "host=mq:15672 origin=http://mq:8080",
            "host=mq origin=http://mq sec-fetch-site=cross-site",
            "host=mq sec-fetch-site=same-site",
        ] {
            assert!(is_cross_site(&headers(lines)), "{lines}");
        }
    }

    #[test]
    fn a_name_that_was_pointed_at_the_loopback_is_not_local() {
        let is_local = |lines| login_address(Ipv4Addr::LOCALHOST.into(), &headers(lines)).is_loopback();
        assert!(["host=localhost:15672", "host=127.0.0.1", "host=[::1]:15672"].into_iter().all(is_local));
        assert!(!["host=localhost.evil.example", "host=127.0.0.1.evil.example:80", "host="].into_iter().any(is_local));
        assert!(!is_local("host=localhost x-forwarded-for=203.0.113.7"));
        assert!(!login_address([10, 0, 0, 1].into(), &headers("host=localhost")).is_loopback());
    }

    #[test]
    fn a_redirect_never_leaves_the_console() {
        assert_eq!(local_path(Some("/queues/%2F/jobs?text=a+b")), "/queues/%2F/jobs?text=a+b");
        assert_eq!([local_path(Some("/./login?ticket=x")), local_path(Some("/a/%2e./login"))], ["/", "/"]);
        for next in ["", "//evil", "/\\evil", "/\t/evil", "https://evil", "/a\r\nb: c", "/login?ticket=x"] {
            assert_eq!(local_path(Some(next)), "/", "{next:?}");
        }
    }
}
