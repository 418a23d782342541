//! Registry errors.

use synod_client::ClientError;
use thiserror::Error;

/// A registry operation failed. It is always safe to retry.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[non_exhaustive]
pub enum RegistryError {
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The instance definition failed validation.
    #[error("{reason}")]
    Invalid { reason: String },
    #[error("instance `{id}` is not registered")]
    UnknownInstance { id: String },
    /// The check does not exist, or does not accept reports.
    #[error("TTL check `{id}` not found")]
    UnknownCheck { id: String },
    /// Every attempt conflicted with another update.
    #[error("too many concurrent updates to instance `{id}`")]
    Contended { id: String },
    /// It is not being drained, or not any more.
    #[error("instance `{id}` is not being drained")]
    NotDraining { id: String },
    /// The wait for a drain timed out.
    #[error("`{id}` is still in use by {}", routers.join(", "))]
    StillInUse {
        id: String,
        /// The names of the routers that have not released it.
        routers: Vec<String>,
    },
}

/// Returns `Invalid` with this reason unless `is_valid`.
pub(crate) fn ensure(is_valid: bool, reason: impl FnOnce() -> String) -> Result<(), RegistryError> {
    if is_valid { Ok(()) } else { Err(RegistryError::Invalid { reason: reason() }) }
}
