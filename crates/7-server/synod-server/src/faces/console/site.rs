//! Keeps other sites out: they must neither act here through an operator's browser, nor read.
//!
//! Whoever owns a name can lead it to this node, and a browser takes the console for a page of theirs. So
//! a name counts only within TLS, where a certificate vouches for it, or if the node advertises it.

use axum::http::request::Parts;
use axum::http::uri::Authority;
use axum::http::{Method, StatusCode, Uri};
use synod_net::port::WithinTls;

use super::refused::Refused;
use crate::faces::json::is_address;

/// Refuses what a page of another site may have sent.
pub(super) fn check(request: &Parts, client_urls: &[String]) -> Result<(), Refused> {
    if !is_rightly_named(request, client_urls) {
        let reason = "Without TLS, the console rejects this host name because another site could \
            impersonate it. Use the node's IP address, TLS, or a name listed in \
            --advertise-client.";
        return Err(Refused::new(StatusCode::FORBIDDEN, reason));
    }
    let is_tls = request.extensions.get::<WithinTls>().is_some();
    let scheme = if is_tls { "https://" } else { "http://" };
    let is_from_here = match (header(request, "sec-fetch-site"), header(request, "origin")) {
        (Some(site), _) => site == "same-origin",
        (None, Some(origin)) => origin.strip_prefix(scheme) == Some(host(request)),
        // No browser posts like that.
        (None, None) => true,
    };
    if request.method == Method::POST && !is_from_here {
        return Err(Refused::new(StatusCode::FORBIDDEN, "Cross-site requests are not allowed."));
    }
    Ok(())
}

/// Whether a browser has asked by a name that no other site can have led here.
pub(in crate::faces) fn is_rightly_named(request: &Parts, client_urls: &[String]) -> bool {
    // No page can set this, and browsers send it only to their own machine or within TLS, be it a proxy's.
    header(request, "sec-fetch-site").is_some()
        || request.extensions.get::<WithinTls>().is_some()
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
    let mut told = client_urls.iter().filter_map(|url| url.parse::<Uri>().ok());
    is_address(asked.host())
        || told.any(|url| url.host().is_some_and(|own| own.eq_ignore_ascii_case(asked.host())))
}

/// What a browser must not do, whatever a text says.
pub(super) const GUARDS: [(&str, &str); 5] = [
    (
        "content-security-policy",
        "default-src 'none'; style-src 'self'; img-src data:; base-uri 'none'; \
         form-action 'self'; frame-ancestors 'none'",
    ),
    ("x-content-type-options", "nosniff"),
    // With `no-referrer` our own forms would not tell their origin.
    ("referrer-policy", "strict-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cache-control", "no-store"),
];
