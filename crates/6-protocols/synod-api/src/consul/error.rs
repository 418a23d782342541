//! Error responses. Clients match on status and text, so both are Consul's where it has an equivalent.

use synod_client::{ClientError, Happened, RequestError};
use synod_registry::RegistryError;
use synod_request::auth::AuthRefusal;
use synod_request::kv::Refusal;

/// An error response of the Consul API.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ApiError {
    /// The HTTP status code.
    pub status: u16,
    /// Sent as the plain text body.
    pub reason: String,
}

impl ApiError {
    /// An error with this HTTP status and body.
    pub fn new(status: u16, reason: impl Into<String>) -> ApiError {
        ApiError { status, reason: reason.into() }
    }

    /// An error with status 400.
    pub fn bad_request(reason: impl Into<String>) -> ApiError {
        ApiError::new(400, reason)
    }

    /// A 404 for an unknown ID. `kind` is `service` or `check`.
    #[must_use]
    pub fn unknown(kind: &str, id: &str) -> ApiError {
        let advice = format!("Ensure that the {kind} ID is passed, not the {kind} name.");
        ApiError::new(404, format!("Unknown {kind} ID {id:?}. {advice}"))
    }

    /// Terraform and OpenTofu look for the words "too large", and then split their state.
    #[must_use]
    pub fn body_too_large(bytes: usize, limit_bytes: usize) -> ApiError {
        let reason =
            format!("Request body({bytes} bytes) too large, max size: {limit_bytes} bytes");
        ApiError::new(413, reason)
    }

    pub(super) fn unknown_field(name: &str, advice: &str) -> ApiError {
        ApiError::bad_request(format!("Request decode failed: unknown field {name:?}; {advice}"))
    }

    pub(super) fn unsupported(what: &str) -> ApiError {
        ApiError::bad_request(format!("Synod does not support {what}"))
    }
}

impl From<RequestError> for ApiError {
    fn from(error: RequestError) -> Self {
        match error {
            RequestError::Forbidden(AuthRefusal::PermissionDenied) => {
                ApiError::new(403, "Permission denied")
            }
            RequestError::Forbidden(AuthRefusal::UserEmpty) => {
                ApiError::new(403, "Permission denied: send NAME:PASSWORD as the token")
            }
            RequestError::Forbidden(why) => ApiError::new(403, format!("ACL not found: {why}")),
            RequestError::NoLeader | RequestError::ReadTimedOut => {
                ApiError::new(500, "No cluster leader")
            }
            RequestError::TooLarge => {
                ApiError::new(413, format!("Request body too large: {error}"))
            }
            RequestError::Refused(Refusal::TooManyOps) => ApiError::new(413, error.to_string()),
            RequestError::Overloaded => ApiError::new(429, error.to_string()),
            _ if error.happened() == Happened::Unknown => {
                ApiError::new(500, format!("{error}; a write may have been applied"))
            }
            _ => ApiError::new(500, error.to_string()),
        }
    }
}

impl From<ClientError> for ApiError {
    fn from(error: ClientError) -> Self {
        match error {
            ClientError::Request(error) => error.into(),
            error => ApiError::new(500, error.to_string()),
        }
    }
}

impl From<RegistryError> for ApiError {
    fn from(error: RegistryError) -> Self {
        match error {
            RegistryError::Client(error) => error.into(),
            RegistryError::Invalid { reason } => ApiError::bad_request(reason),
            RegistryError::UnknownInstance { id } => ApiError::unknown("service", &id),
            RegistryError::UnknownCheck { id } => {
                ApiError::new(500, format!("CheckID {id:?} does not have associated TTL"))
            }
            error => ApiError::new(500, error.to_string()),
        }
    }
}
