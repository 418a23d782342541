//! Whether a failure ends a job.

use std::fmt::Display;
use std::time::Duration;

use synod_client::ClientError;
use synod_mysql_wire::{SqlError, code};
use thiserror::Error;

pub type Result<T, E = JobError> = std::result::Result<T, E>;

/// Why an attempt to run a job stopped.
#[derive(Debug, Error)]
pub enum JobError {
    /// The job resumes from its record, with new connections.
    #[error("{}", .0.message)]
    Temporary(SqlError),
    /// The job fails, unless it can no longer be undone.
    #[error("{}", .0.message)]
    Permanent(SqlError),
}

impl JobError {
    pub fn temporary(message: impl Display) -> Self {
        JobError::Temporary(SqlError::new(code::UNKNOWN, message))
    }

    pub fn permanent(message: impl Display) -> Self {
        JobError::Permanent(SqlError::new(code::NOT_SUPPORTED, message))
    }
}

impl From<SqlError> for JobError {
    fn from(error: SqlError) -> Self {
        let is_busy = matches!(
            error.code,
            code::LOCK_WAIT_TIMEOUT | code::DEADLOCK | code::TOO_MANY_CONNECTIONS | INTERRUPTED
        );
        if is_busy || is_disconnect(&error) {
            JobError::Temporary(error)
        } else {
            JobError::Permanent(error)
        }
    }
}

impl From<ClientError> for JobError {
    fn from(error: ClientError) -> Self {
        JobError::temporary(format_args!("a request to Synod's store failed: {error}"))
    }
}

impl From<JobError> for SqlError {
    fn from(error: JobError) -> Self {
        let (JobError::Temporary(error) | JobError::Permanent(error)) = error;
        error
    }
}

/// Whether the connection is gone, so that the statement's outcome is unknown.
pub fn is_disconnect(error: &SqlError) -> bool {
    matches!(error.code, code::SHARD_UNAVAILABLE | SESSION_KILLED)
}

/// After a timeout, the connections that `work` used must be closed.
pub async fn within<T>(limit: Duration, work: impl Future<Output = Result<T>>) -> Result<T> {
    let late = |_| JobError::temporary(format_args!("a shard did not answer within {limit:?}"));
    tokio::time::timeout(limit, work).await.map_err(late)?
}

const INTERRUPTED: u16 = 1317;
const SESSION_KILLED: u16 = 3169;
