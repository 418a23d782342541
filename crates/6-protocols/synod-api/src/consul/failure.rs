//! Why a request was not done. Clients match status and words, so those are Consul's where it has any.

use synod_client::{ClientError, Happened, RequestError};
use synod_registry::RegistryError;
use synod_request::auth::AuthRefusal;
use synod_request::kv::Refusal;

/// A request that was not done.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Failure {
    /// Of HTTP.
    pub status: u16,
    /// The body.
    pub reason: String,
}

impl Failure {
    /// With any status.
    pub fn new(status: u16, reason: impl Into<String>) -> Failure {
        Failure { status, reason: reason.into() }
    }

    /// The request cannot be like that.
    pub fn bad(reason: impl Into<String>) -> Failure {
        Failure::new(400, reason)
    }

    /// There is no `service`, or no `check`, of this id.
    #[must_use]
    pub fn unknown(kind: &str, id: &str) -> Failure {
        let advice = format!("Ensure that the {kind} ID is passed, not the {kind} name.");
        Failure::new(404, format!("Unknown {kind} ID {id:?}. {advice}"))
    }

    /// Terraform and OpenTofu look for the words "too large", and then split their state.
    #[must_use]
    pub fn body_too_large(bytes: usize, limit_bytes: usize) -> Failure {
        let reason =
            format!("Request body({bytes} bytes) too large, max size: {limit_bytes} bytes");
        Failure::new(413, reason)
    }

    pub(super) fn unknown_field(name: &str, advice: &str) -> Failure {
        Failure::bad(format!("Request decode failed: unknown field {name:?}; {advice}"))
    }

    pub(super) fn unsupported(what: &str) -> Failure {
        Failure::bad(format!("Synod does not support {what}"))
    }
}

impl From<RequestError> for Failure {
    fn from(error: RequestError) -> Self {
        match error {
            RequestError::Forbidden(AuthRefusal::PermissionDenied) => {
                Failure::new(403, "Permission denied")
            }
            RequestError::Forbidden(AuthRefusal::UserEmpty) => {
                Failure::new(403, "Permission denied: send NAME:PASSWORD as the token")
            }
            RequestError::Forbidden(why) => Failure::new(403, format!("ACL not found: {why}")),
            RequestError::NoLeader | RequestError::ReadTimedOut => {
                Failure::new(500, "No cluster leader")
            }
            RequestError::TooLarge => Failure::new(413, format!("Request body too large: {error}")),
            RequestError::Refused(Refusal::TooManyOps) => Failure::new(413, error.to_string()),
            RequestError::Overloaded => Failure::new(429, error.to_string()),
            _ if error.happened() == Happened::Unknown => {
                Failure::new(500, format!("{error}; a write may have been applied"))
            }
            _ => Failure::new(500, error.to_string()),
        }
    }
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        match error {
            ClientError::Request(error) => error.into(),
            error => Failure::new(500, error.to_string()),
        }
    }
}

impl From<RegistryError> for Failure {
    fn from(error: RegistryError) -> Self {
        match error {
            RegistryError::Client(error) => error.into(),
            RegistryError::Invalid { reason } => Failure::bad(reason),
            RegistryError::UnknownInstance { id } => Failure::unknown("service", &id),
            RegistryError::UnknownCheck { id } => {
                Failure::new(500, format!("CheckID {id:?} does not have associated TTL"))
            }
            error => Failure::new(500, error.to_string()),
        }
    }
}
