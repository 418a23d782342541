//! Builds HTTP responses.

use axum::body::Body;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use synod_api::etcd::service::is_grpc;
use tonic::Status;

/// The response to a request that matches no route.
pub async fn not_found(headers: HeaderMap) -> Response {
    if is_grpc(&headers) {
        return Status::unimplemented("").into_http();
    }
    text(StatusCode::NOT_FOUND, "404 page not found\n")
}

/// An answer of plain text.
pub fn text(status: StatusCode, text: impl Into<Body>) -> Response {
    respond(status, "text/plain; charset=utf-8", text)
}

/// The content type of JSON responses.
pub const JSON: &str = "application/json";

/// A response with this content type.
pub fn respond(status: StatusCode, content_type: &'static str, body: impl Into<Body>) -> Response {
    let content_type = HeaderValue::from_static(content_type);
    let body: Body = body.into();
    (status, [(CONTENT_TYPE, content_type)], body).into_response()
}
