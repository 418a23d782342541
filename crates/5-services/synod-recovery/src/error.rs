//! Why the logs are not being stored.

use synod_client::ClientError;
use synod_tables::TableError;
use thiserror::Error;

/// An attempt has ended. The next one continues from what the location has.
#[derive(Debug, Error)]
pub enum ShipError {
    #[error("{0}")]
    Location(String),
    #[error(transparent)]
    Store(#[from] ClientError),
    #[error(transparent)]
    Tables(#[from] TableError),
    #[error("another node has taken over the continuous backup")]
    Superseded,
    #[error("the chain of log files has ended during the backup")]
    ChainEnded,
}
