//! An error response: an HTTP status, a machine-readable code and a message.

use std::fmt::Display;

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use synod_client::{ClientError, Happened, OwnershipError};
use synod_net::api_error::{code_of, detailed_response, outcome_of, unfinished_response};
use synod_node::RequestError;
use synod_protocol::objects::ObjectError;
use synod_state::auth::AuthRefusal;
use synod_tables::TableError;
use synod_tasks::TaskError;

/// A request that was not done or not finished, or of which nobody knows.
pub(crate) struct ApiError {
    status: StatusCode,
    code: &'static str,
    reason: String,
    has_begun: bool,
}

impl ApiError {
    pub(crate) fn new(status: StatusCode, code: &'static str, reason: impl Display) -> Self {
        ApiError { status, code, reason: reason.to_string(), has_begun: false }
    }

    pub(crate) fn invalid(reason: impl Display) -> Self {
        ApiError::new(StatusCode::BAD_REQUEST, "invalid", reason)
    }

    pub(crate) fn with_status(status: StatusCode, reason: impl Display) -> Self {
        ApiError::new(status, code_of(status), reason)
    }

    pub(crate) fn not_found(reason: impl Display) -> Self {
        ApiError::with_status(StatusCode::NOT_FOUND, reason)
    }

    pub(crate) fn conflict(code: &'static str, reason: impl Display) -> Self {
        ApiError::new(StatusCode::CONFLICT, code, reason)
    }

    pub(crate) fn lease_lost(reason: impl Display) -> Self {
        ApiError::conflict("lease_lost", reason)
    }

    pub(crate) fn may_have_happened(&self) -> bool {
        outcome_of(self.status) == Happened::Unknown
    }

    /// For a request whose other steps may have been applied.
    pub(crate) fn into_partial(self) -> Self {
        let reason = format!("a part of the request may have been applied: {}", self.reason);
        ApiError::with_status(StatusCode::GATEWAY_TIMEOUT, reason)
    }

    /// For a request whose first step has been applied, and stays in effect.
    pub(crate) fn into_unfinished(self) -> Self {
        ApiError { has_begun: true, ..self }
    }

    /// For a request that names its own lease.
    pub(crate) fn of_lease_holder(error: ClientError) -> Self {
        if error.is_lease_not_found() { OwnershipError::SessionLost.into() } else { error.into() }
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        if self.has_begun && !self.may_have_happened() {
            return unfinished_response(self.status, self.code, &self.reason);
        }
        detailed_response(self.status, self.code, outcome_of(self.status), &self.reason)
    }
}

impl From<TableError> for ApiError {
    fn from(error: TableError) -> Self {
        let (status, code) = match error {
            TableError::Invalid(_) => return ApiError::invalid(error),
            TableError::TaskLost => return ApiError::lease_lost(error),
            TableError::NoSuchTable(_) => (StatusCode::NOT_FOUND, "no_such_table"),
            TableError::NoSuchIndex(_) => (StatusCode::NOT_FOUND, "no_such_index"),
            TableError::Exists(_) => (StatusCode::CONFLICT, "table_exists"),
            TableError::CrossPartition(_) => (StatusCode::CONFLICT, "cross_partition"),
            TableError::AlreadyCommitted => (StatusCode::CONFLICT, "already_committed"),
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

impl From<ObjectError> for ApiError {
    fn from(error: ObjectError) -> Self {
        ApiError::with_status(error.status, error.reason)
    }
}

impl From<ClientError> for ApiError {
    fn from(error: ClientError) -> Self {
        match error {
            ClientError::Status { code, message, .. } if code == "FailedPrecondition" => {
                ApiError::conflict("conflict", message)
            }
            error => ObjectError::from(error).into(),
        }
    }
}

impl From<TaskError> for ApiError {
    fn from(error: TaskError) -> Self {
        ObjectError::from(error).into()
    }
}

impl From<OwnershipError> for ApiError {
    fn from(error: OwnershipError) -> Self {
        match error {
            OwnershipError::Client(error) => error.into(),
            error => ApiError::lease_lost(error),
        }
    }
}
