//! The error of an operation on an object: an HTTP status and a message.

use axum::http::StatusCode;
use axum::response::Response;
use synod_client::counter::NumberError;
use synod_client::ids::IdError;
use synod_client::{ClientError, Happened, OwnershipError, RequestError};
use synod_net::api_error::{code_of, detailed_response, error_response};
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
        error_response(self.status, &self.reason)
    }

    /// The same for a change that has several steps, some of which may have preceded a conflict or an outage.
    #[doc(hidden)]
    pub fn into_partial_response(self) -> Response {
        if !matches!(self.status, StatusCode::CONFLICT | StatusCode::SERVICE_UNAVAILABLE) {
            return self.into_response();
        }
        detailed_response(self.status, code_of(self.status), Happened::Unknown, &self.reason)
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
            TaskError::Client(ClientError::Status { code, message, .. })
                if code == "InvalidArgument" =>
            {
                ObjectError::new(StatusCode::BAD_REQUEST, message)
            }
            TaskError::Client(error) => error.into(),
            TaskError::BadName { .. } | TaskError::BadPattern { .. } => {
                ObjectError::new(StatusCode::BAD_REQUEST, error.to_string())
            }
            error => ObjectError::conflict(error.to_string()),
        }
    }
}
