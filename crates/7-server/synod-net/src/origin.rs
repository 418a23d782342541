//! Detects cross-site requests and DNS rebinding.
//!
//! The owner of any domain can point it at this node, and a browser then treats the node as part of that
//! site. So a host name is trusted only over TLS, or if the node advertises it.

use std::net::IpAddr;

use axum::extract::Request;
use axum::http::Uri;
use axum::http::header::{HOST, ORIGIN};
use axum::http::request::Parts;
use axum::http::uri::Authority;

use crate::port::OverTls;

/// Whether a request comes from a page of the host that it is sent to, or from no browser at all.
pub fn is_same_origin(request: &Parts) -> bool {
    let is_tls = request.extensions.get::<OverTls>().is_some();
    let scheme = if is_tls { "https://" } else { "http://" };
    match (header(request, "sec-fetch-site"), header(request, "origin")) {
        (Some(site), _) => site == "same-origin",
        (None, Some(origin)) => origin.strip_prefix(scheme) == Some(host(request)),
        // No browser posts like that.
        (None, None) => true,
    }
}

/// Whether a browser sends this for a page that is not from here. That a page has this node's very name
/// proves nothing, because whoever owns a name decides where it leads: only addresses count.
pub fn is_cross_site(request: &Request) -> bool {
    let Some(origin) = request.headers().get(ORIGIN) else { return false };
    let host = request.headers().get(HOST).and_then(|host| host.to_str().ok());
    let host = host.or_else(|| request.uri().authority().map(Authority::as_str));
    let is_own = host.is_some_and(|host| {
        // This port speaks one of them: the other one is nobody's.
        let page =
            [&b"http://"[..], b"https://"].map(|scheme| origin.as_bytes().strip_prefix(scheme));
        page.contains(&Some(host.as_bytes()))
            && host.parse::<Authority>().is_ok_and(|host| is_address(host.host()))
    });
    !is_own
}

fn is_address(host: &str) -> bool {
    let host = host.trim_start_matches('[').trim_end_matches(']');
    host.eq_ignore_ascii_case("localhost") || host.parse::<IpAddr>().is_ok()
}

/// Whether a browser has asked by a name that no other site can have led here.
pub fn is_trusted_host(request: &Parts, client_urls: &[String]) -> bool {
    // No page can set this, and browsers send it only to their own machine or within TLS, be it a proxy's.
    header(request, "sec-fetch-site").is_some()
        || request.extensions.get::<OverTls>().is_some()
        || is_own(host(request), client_urls)
}

fn host(request: &Parts) -> &str {
    header(request, "host").or(request.uri.authority().map(Authority::as_str)).unwrap_or_default()
}

fn header<'a>(request: &'a Parts, name: &str) -> Option<&'a str> {
    request.headers.get(name).map(|value| value.to_str().unwrap_or_default())
}

fn is_own(host: &str, client_urls: &[String]) -> bool {
    let Ok(asked) = host.parse::<Authority>() else { return false };
    let mut advertised = client_urls.iter().filter_map(|url| url.parse::<Uri>().ok());
    is_address(asked.host())
        || advertised
            .any(|url| url.host().is_some_and(|own| own.eq_ignore_ascii_case(asked.host())))
}

#[cfg(test)]
mod tests {
    use axum::body::Body;

    use super::*;

    #[test]
    fn only_a_page_from_this_very_address_may_ask() {
        let asks = |origin: Option<&str>, host: &str| {
            let mut request = axum::http::Request::post("/v3/kv/put").header(HOST, host);
            if let Some(origin) = origin {
                request = request.header(ORIGIN, origin);
            }
            !is_cross_site(&request.body(Body::empty()).unwrap())
        };
        assert!(asks(None, "db.example:2379"));
        for own in ["127.0.0.1:2379", "localhost:2379", "[::1]:2379"] {
            assert!(asks(Some(&format!("http://{own}")), own), "{own}");
            assert!(asks(Some(&format!("https://{own}")), own), "{own}");
            for other in ["http://example.org", "http://127.0.0.1:80", "null", ""] {
                assert!(!asks(Some(other), own), "{other} {own}");
            }
        }
        // A name that its owner has led here.
        assert!(!asks(Some("http://evil.example:2379"), "evil.example:2379"));
    }
}
