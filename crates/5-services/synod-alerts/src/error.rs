//! Errors from updating rules, silences and the webhook.

use synod_client::ClientError;
use thiserror::Error;

/// An update of the alerting configuration failed. It is always safe to retry.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[non_exhaustive]
pub enum AlertError {
    #[error(transparent)]
    Client(#[from] ClientError),
    /// A rule, name or webhook failed validation.
    #[error("{reason}")]
    Invalid { reason: String },
    #[error("alert rule `{name}` not found")]
    UnknownRule { name: String },
}

pub(crate) fn invalid(reason: impl Into<String>) -> AlertError {
    AlertError::Invalid { reason: reason.into() }
}
