//! The error of an operation on an object: an HTTP status and a message.

use axum::http::header::WWW_AUTHENTICATE;
use axum::http::{HeaderValue, StatusCode};
use axum::response::Response;
use serde_json::json;
use synod_client::counter::NumberError;
use synod_client::ids::IdError;
use synod_client::{ClientError, Happened, OwnershipError, RequestError};
use synod_net::auth::pages::CHALLENGE;
use synod_net::response::{JSON, respond};
use synod_state::auth::AuthRefusal;
use synod_tasks::TaskError;

/// A request that was not done.
#[derive(Debug)]
pub struct ObjectError {
    pub status: StatusCode,
    pub reason: String,
}

impl ObjectError {
    /// The status also selects the error code of the Redis protocol.
    pub fn new(status: StatusCode, reason: impl Into<String>) -> Self {
        ObjectError { status, reason: reason.into() }
    }

    /// The state of the object does not allow the request.
    pub fn conflict(reason: impl Into<String>) -> Self {
        ObjectError::new(StatusCode::CONFLICT, reason)
    }

    /// The error as a JSON response.
    pub fn into_response(self) -> Response {
        let answer = json!({ "error": self.reason });
        let mut response = respond(self.status, JSON, format!("{answer}\n"));
        if self.status == StatusCode::UNAUTHORIZED {
            // Some clients, such as wget, send a password only when they are challenged.
            response.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static(CHALLENGE));
        }
        response
    }
}

impl From<ClientError> for ObjectError {
    fn from(error: ClientError) -> Self {
        let status = match &error {
            ClientError::Request(RequestError::Forbidden(AuthRefusal::PermissionDenied)) => {
                StatusCode::FORBIDDEN
            }
            ClientError::Request(RequestError::Forbidden(_)) => StatusCode::UNAUTHORIZED,
            ClientError::Request(RequestError::Refused(_) | RequestError::TooLarge) => {
                StatusCode::BAD_REQUEST
            }
            // It may have happened.
            error if error.happened() == Happened::Unknown => StatusCode::GATEWAY_TIMEOUT,
            _ => StatusCode::SERVICE_UNAVAILABLE,
        };
        ObjectError::new(status, error.to_string())
    }
}

impl From<RequestError> for ObjectError {
    fn from(error: RequestError) -> Self {
        ClientError::from(error).into()
    }
}

impl From<NumberError> for ObjectError {
    fn from(error: NumberError) -> Self {
        match error {
            NumberError::Client(error) => error.into(),
            error => ObjectError::conflict(error.to_string()),
        }
    }
}

impl From<OwnershipError> for ObjectError {
    fn from(error: OwnershipError) -> Self {
        match error {
            OwnershipError::Client(error) => error.into(),
            error => ObjectError::conflict(error.to_string()),
        }
    }
}

impl From<IdError> for ObjectError {
    fn from(error: IdError) -> Self {
        match error {
            IdError::Client(error) => error.into(),
            error => ObjectError::new(StatusCode::SERVICE_UNAVAILABLE, error.to_string()),
        }
    }
}

impl From<TaskError> for ObjectError {
    fn from(error: TaskError) -> Self {
        match error {
            TaskError::Client(error) => error.into(),
            TaskError::BadName { .. } | TaskError::BadPattern { .. } => {
                ObjectError::new(StatusCode::BAD_REQUEST, error.to_string())
            }
            error => ObjectError::conflict(error.to_string()),
        }
    }
}
