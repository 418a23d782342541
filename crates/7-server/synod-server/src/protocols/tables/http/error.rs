//! An error response: an HTTP status, a machine-readable code and a message.

use std::fmt::Display;

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde_json::json;
use synod_net::response::{JSON, respond};
use synod_node::RequestError;
use synod_state::auth::AuthRefusal;
use synod_tables::TableError;

/// A request that was not done, or of which nobody knows.
pub(super) struct ApiError {
    status: StatusCode,
    code: &'static str,
    reason: String,
}

impl ApiError {
    pub(super) fn new(status: StatusCode, code: &'static str, reason: impl Display) -> Self {
        ApiError { status, code, reason: reason.to_string() }
    }

    pub(super) fn invalid(reason: impl Display) -> Self {
        ApiError::new(StatusCode::BAD_REQUEST, "invalid", reason)
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let answer = json!({ "code": self.code, "error": self.reason });
        respond(self.status, JSON, format!("{answer}\n"))
    }
}

impl From<TableError> for ApiError {
    fn from(error: TableError) -> Self {
        let (status, code) = match error {
            TableError::Invalid(_) => return ApiError::invalid(error),
            TableError::NoSuchTable(_) => (StatusCode::NOT_FOUND, "no_such_table"),
            TableError::Exists(_) => (StatusCode::CONFLICT, "table_exists"),
            TableError::CrossPartition(_) => (StatusCode::CONFLICT, "cross_partition"),
            TableError::Forbidden(_) => (StatusCode::FORBIDDEN, "forbidden"),
            TableError::QuotaExceeded(_) => (StatusCode::INSUFFICIENT_STORAGE, "quota_exceeded"),
            TableError::NoRoom => (StatusCode::INSUFFICIENT_STORAGE, "no_room"),
            TableError::Unavailable(_) => (StatusCode::SERVICE_UNAVAILABLE, "unavailable"),
            _ => (StatusCode::GATEWAY_TIMEOUT, "unknown"),
        };
        ApiError::new(status, code, error)
    }
}

/// Of what is asked before anything is done.
impl From<RequestError> for ApiError {
    fn from(error: RequestError) -> Self {
        match error {
            RequestError::Forbidden(AuthRefusal::PermissionDenied) => {
                TableError::Forbidden(error.to_string()).into()
            }
            RequestError::Forbidden(_) => {
                ApiError::new(StatusCode::UNAUTHORIZED, "unauthenticated", error)
            }
            _ => TableError::Unavailable(error.to_string()).into(),
        }
    }
}
