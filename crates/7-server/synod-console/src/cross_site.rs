//! Keeps other sites from acting on or reading the console through an operator's browser.

use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use synod_net::origin::{is_same_origin, is_trusted_host};

use super::error::PageError;

/// Refuses what a page of another site may have sent.
pub(super) fn check(request: &Parts, client_urls: &[String]) -> Result<(), PageError> {
    if !is_trusted_host(request, client_urls) {
        let reason = "Without TLS, the console rejects this host name because another site could \
            impersonate it. Use the node's IP address, TLS, or a name listed in \
            --advertise-client.";
        return Err(PageError::new(StatusCode::FORBIDDEN, reason));
    }
    if request.method == Method::POST && !is_same_origin(request) {
        return Err(PageError::new(StatusCode::FORBIDDEN, "Cross-site requests are not allowed."));
    }
    Ok(())
}

/// What a browser must not do, whatever a text says.
pub(super) const SECURITY_HEADERS: [(&str, &str); 5] = [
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
