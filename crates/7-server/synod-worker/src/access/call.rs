//! The gRPC method that returns the tokens of jobs.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use ring::hmac;
use synod_base::wire;
use synod_client::{ClientError, RequestError};
use synod_net::auth::pages::refusal;
use synod_state::auth::AuthRefusal;

/// Carries the result of [`token_for_worker`] in a request to a worker.
pub const JOB_TOKEN_HEADER: &str = "synod-job-token";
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
    Password { name: String, password: String },
    Certificate(String),
}

/// One for each job; `None` without its permissions.
pub(super) type Tokens = Vec<Option<String>>;

#[derive(Debug, thiserror::Error)]
pub(crate) enum AccessError {
    #[error("authentication is required")]
    Unauthenticated,
    #[error("permission denied: the user lacks the job's permissions")]
    Denied,
    #[error("cannot check permissions, try again: {0}")]
    Unavailable(String),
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
        AccessError::Unavailable(error.to_string())
    }
}

impl IntoResponse for AccessError {
    fn into_response(self) -> Response {
        let status = match self {
            AccessError::Unauthenticated => return refusal(&AuthRefusal::UserEmpty.into()),
            AccessError::Denied => StatusCode::FORBIDDEN,
            AccessError::Unavailable(_) => StatusCode::SERVICE_UNAVAILABLE,
        };
        (status, format!("{self}\n")).into_response()
    }
}

/// Derives from a job's token the one that only the worker at `address` accepts. Every user of jobs can
/// register an address, and must not be able to use what arrives there.
#[must_use]
pub fn token_for_worker(job_token: &str, address: &str) -> String {
    let address = address.strip_prefix("http://").unwrap_or(address).trim_end_matches('/');
    let key = hmac::Key::new(hmac::HMAC_SHA256, job_token.as_bytes());
    let tag = hmac::sign(&key, address.as_bytes());
    Vec::from_iter(tag.as_ref().iter().map(|byte| format!("{byte:02x}"))).concat()
}

wire!(struct Call { jobs, visitor });
wire!(enum Visitor { 0 => Anonymous, 1 => Password { name, password }, 2 => Certificate(name) });
wire!(enum AccessError { 0 => Unauthenticated, 1 => Denied, 2 => Unavailable(why) });
