//! Why something could not be done with the registry.

use synod_client::ClientError;
use thiserror::Error;

/// Why something could not be done with the registry. Whatever it was, it may be asked again.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[non_exhaustive]
pub enum RegistryError {
    /// The store has no answer.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// An instance cannot be like that.
    #[error("{reason}")]
    Invalid {
        /// What is wrong, and what would be right.
        reason: String,
    },
    /// It is not registered.
    #[error("instance `{id}` is not registered")]
    UnknownInstance {
        /// Which.
        id: String,
    },
    /// The instance has no such check, or none that is reported to.
    #[error("TTL check `{id}` not found")]
    UnknownCheck {
        /// Which.
        id: String,
    },
    /// Others were faster, again and again.
    #[error("too many concurrent updates to instance `{id}`")]
    Contended {
        /// Which.
        id: String,
    },
    /// It is not being drained, or not any more.
    #[error("instance `{id}` is not being drained")]
    NotDraining {
        /// Which.
        id: String,
    },
    /// The time to wait for a drain is over.
    #[error("`{id}` is still in use by {}", routers.join(", "))]
    StillInUse {
        /// Which.
        id: String,
        /// Those that have not let it go, as they call themselves.
        routers: Vec<String>,
    },
}

/// Refuses with this reason unless it holds.
pub(crate) fn demand(holds: bool, reason: impl FnOnce() -> String) -> Result<(), RegistryError> {
    if holds { Ok(()) } else { Err(RegistryError::Invalid { reason: reason() }) }
}
