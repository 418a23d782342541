//! Why rules, silences or the webhook could not be changed.

use synod_client::ClientError;
use thiserror::Error;

/// Why something could not be done with alerts. Whatever it was, it may be asked again.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[non_exhaustive]
pub enum AlertError {
    /// The store has no answer.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// A rule, a name or a webhook cannot be like that.
    #[error("{reason}")]
    Invalid {
        /// What is wrong, and what would be right.
        reason: String,
    },
    /// No rule has this name.
    #[error("alert rule `{name}` not found")]
    UnknownRule {
        /// Which.
        name: String,
    },
}

pub(crate) fn invalid(reason: impl Into<String>) -> AlertError {
    AlertError::Invalid { reason: reason.into() }
}
