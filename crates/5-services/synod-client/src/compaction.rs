//! Repeats a read of several requests at one revision, if a compaction removes that revision meanwhile.

use synod_request::kv::Refusal;
use synod_request::{Happened, RequestError};

use crate::ClientError;

/// Each call of `read` must choose a new revision. `cause` returns the client's error in one of its errors.
pub async fn retry_if_compacted<T, E: From<ClientError>, F: Future<Output = Result<T, E>>>(
    read: impl Fn() -> F,
    cause: fn(&E) -> Option<&ClientError>,
) -> Result<T, E> {
    for _ in 0..MAX_ATTEMPTS {
        let result = read().await;
        let Some(ClientError::Request(RequestError::Refused(Refusal::Compacted { .. }))) =
            result.as_ref().err().and_then(cause)
        else {
            return result;
        };
    }
    let message = format!(
        "the history of keys was compacted during each of {MAX_ATTEMPTS} attempts to read them; \
         try again, or keep more history with --keep-history"
    );
    Err(ClientError::Status { code: "Aborted".into(), message, happened: Happened::No }.into())
}

const MAX_ATTEMPTS: usize = 5;
