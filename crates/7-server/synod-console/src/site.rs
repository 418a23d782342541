//! Keeps other sites out: they must neither act here through an operator's browser, nor read.

use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use synod_net::origin::{is_rightly_named, is_same_origin};

use super::refused::Refused;

/// Refuses what a page of another site may have sent.
pub(super) fn check(request: &Parts, client_urls: &[String]) -> Result<(), Refused> {
    if !is_rightly_named(request, client_urls) {
        let reason = "Without TLS, the console rejects this host name because another site could \
            impersonate it. Use the node's IP address, TLS, or a name listed in \
            --advertise-client.";
        return Err(Refused::new(StatusCode::FORBIDDEN, reason));
    }
    if request.method == Method::POST && !is_same_origin(request) {
        return Err(Refused::new(StatusCode::FORBIDDEN, "Cross-site requests are not allowed."));
    }
    Ok(())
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
