//! The gRPC method that returns the tokens of jobs.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use synod_base::wire;
use synod_client::{ClientError, RequestError};
use synod_net::auth::pages::refusal;
use synod_state::auth::AuthRefusal;

/// Takes a [`Call`], and returns `Result<Tokens, AccessError>`.
pub(super) const CALL_PATH: &str = "/synod.v1.Jobs/Tokens";

pub(super) struct Call {
    pub jobs: Vec<String>,
    /// The client of a dedicated worker. It needs the permissions too, so naming one grants nothing.
    pub visitor: Option<Visitor>,
}

#[derive(Clone)]
pub(crate) enum Visitor {
    Anonymous,
    Password {
        name: String,
        password: String,
    },
    Certificate(String),
    /// A certificate of the cluster's authority, for one generation of its user.
    IssuedCertificate {
        name: String,
        generation: u32,
    },
}

/// One for each job; `None` without its permissions.
pub(super) type Tokens = Vec<Option<String>>;

/// Why a job's data may not be read.
#[derive(Debug, thiserror::Error)]
pub enum AccessError {
    #[error("authentication is required")]
    Unauthenticated,
    #[error("permission denied: the user lacks the job's permissions")]
    Denied,
    #[error("cannot check permissions, try again: {0}")]
    Unavailable(String),
    /// A retry does not help, and earlier answers of the cluster no longer hold.
    #[error("cannot check permissions: {0}")]
    Misconfigured(String),
}

impl From<RequestError> for AccessError {
    fn from(error: RequestError) -> Self {
        match error {
            RequestError::Forbidden(AuthRefusal::PermissionDenied) => AccessError::Denied,
            RequestError::Forbidden(_) => AccessError::Unauthenticated,
            error => AccessError::Unavailable(error.to_string()),
        }
    }
}

impl From<ClientError> for AccessError {
    fn from(error: ClientError) -> Self {
        match error {
            ClientError::Status { code, message, .. } if AUTH_CODES.contains(&code.as_str()) => {
                let why = format!("the cluster rejects this process's user: {message}");
                AccessError::Misconfigured(why)
            }
            error => AccessError::Unavailable(error.to_string()),
        }
    }
}

/// The gRPC codes for a missing user or a wrong password, an invalid token, and a missing permission.
const AUTH_CODES: [&str; 3] = ["InvalidArgument", "Unauthenticated", "PermissionDenied"];

impl IntoResponse for AccessError {
    fn into_response(self) -> Response {
        let status = match self {
            AccessError::Unauthenticated => return refusal(&AuthRefusal::UserEmpty.into()),
            AccessError::Denied => StatusCode::FORBIDDEN,
            AccessError::Unavailable(_) | AccessError::Misconfigured(_) => {
                StatusCode::SERVICE_UNAVAILABLE
            }
        };
        (status, format!("{self}\n")).into_response()
    }
}

wire!(struct Call { jobs, visitor });
wire!(enum Visitor {
    0 => Anonymous,
    1 => Password { name, password },
    2 => Certificate(name),
    3 => IssuedCertificate { name, generation },
});
wire!(enum AccessError {
    0 => Unauthenticated, 1 => Denied, 2 => Unavailable(why), 3 => Misconfigured(why)
});
