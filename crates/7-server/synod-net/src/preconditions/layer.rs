//! The middleware. A route that knows nothing of a precondition must not run as if it held.
//!
//! Only files have entity tags and modification times, and their routes evaluate conditions themselves.

use std::sync::{Arc, OnceLock};

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn};
use axum::response::Response;

use super::digest::{VerifiedBody, stated_digests};
use crate::api_error::{API_PREFIX, error_response};

/// Verifies the checksums of request bodies, and refuses the conditions that `routes` would ignore.
pub fn enforce(routes: Router) -> Router {
    routes.layer(from_fn(admit))
}

async fn admit(request: Request, next: Next) -> Response {
    let digests = match check_conditions(&request).and_then(|()| stated_digests(request.headers()))
    {
        Ok(digests) if digests.is_empty() => return next.run(request).await,
        Ok(digests) => digests,
        Err(why) => return refusal(&why),
    };
    let mismatch = Arc::new(OnceLock::new());
    let request = request.map(|body| Body::new(VerifiedBody::new(body, digests, mismatch.clone())));
    let response = next.run(request).await;
    // The route only knows that it could not read the body.
    match mismatch.get() {
        Some(header) => refusal(&format!("the body does not match the header {header}")),
        None => response,
    }
}

fn check_conditions(request: &Request) -> Result<(), String> {
    let is_write = !request.method().is_safe();
    let path = request.uri().path().strip_prefix(API_PREFIX).unwrap_or_default();
    let (api, rest) = path.split_once('/').unwrap_or((path, ""));
    let is_file = api == "files" && !rest.is_empty() && !rest.ends_with('/');
    for name in request.headers().keys() {
        let is_unsupported = match name.as_str() {
            "if-match" | "if-unmodified-since" => !is_file,
            // In a read it only asks for a shorter response.
            "if-none-match" => is_write && !is_file,
            _ => false,
        };
        if is_unsupported {
            return Err(format!("the header {name} is supported only for files"));
        }
    }
    let cancels_task = api == "tasks" && request.method() == "DELETE";
    let is_known = |parameter: &str| {
        matches!(parameter, "" | "format=json" | "format=text")
            || cancels_task && parameter.starts_with("force=")
    };
    let has_query = request.uri().query().is_some_and(|query| !query.split('&').all(is_known));
    if is_write && has_query && APIS_WITHOUT_PARAMETERS.contains(&api) {
        return Err("this request takes no query parameters".into());
    }
    Ok(())
}

fn refusal(why: &str) -> Response {
    error_response(StatusCode::BAD_REQUEST, &format!("{why}; nothing was changed"))
}

/// Their writes read at most the format from the query, in which other stores take conditions such as `cas`.
const APIS_WITHOUT_PARAMETERS: [&str; 11] = [
    "channels", "counters", "files", "ids", "leases", "locks", "services", "tables", "tasks",
    "topics", "txn",
];
