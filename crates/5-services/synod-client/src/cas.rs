//! Compare-and-swap on a key that holds a decimal number: the basis of IDs and counters.

use bytes::Bytes;
use synod_base::Revision;
use synod_request::kv::KeyValue;
use thiserror::Error;

use crate::error::ClientError;
use crate::kv::Kv;
use crate::swap::{SwapOutcome, swap};

/// Consecutive conflicts before a key is reported as contended. One client wins each attempt, so only far
/// too many clients on one key reach this.
pub(crate) const MAX_ATTEMPTS: u32 = 256;

/// Why a number could not be changed.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum NumberError {
    /// A request failed. If its outcome is unknown, read before retrying.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The value is not a decimal number.
    #[error("key `{key}` does not contain a number")]
    NotANumber { key: String },
    /// The result does not fit into an `i64`.
    #[error("the number in key `{key}` would overflow")]
    Overflow { key: String },
    /// Every attempt conflicted with another client. Nothing was written; retry later.
    #[error("too many concurrent updates to key `{key}`")]
    Contended { key: String },
}

/// A number and its key's mod revision; both are 0 if the key is absent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct VersionedNumber {
    pub number: i64,
    pub mod_revision: Revision,
}

/// The result of a compare-and-swap.
pub(crate) enum Outcome {
    Done,
    /// Another client wrote first. Contains the current value.
    Conflict(VersionedNumber),
}

pub(crate) async fn read<K: Kv>(kv: &K, key: &Bytes) -> Result<VersionedNumber, NumberError> {
    let (_, found) = kv.get(key.clone()).await?;
    decode(key, found.as_ref())
}

/// Writes `number` if the key is unchanged since it was read.
pub(crate) async fn compare_and_set<K: Kv>(
    kv: &K,
    key: &Bytes,
    seen_before: VersionedNumber,
    number: i64,
) -> Result<Outcome, NumberError> {
    match swap(kv, key, seen_before.mod_revision, number.to_string()).await? {
        (_, SwapOutcome::Done(_)) => Ok(Outcome::Done),
        (_, SwapOutcome::Conflict(found)) => Ok(Outcome::Conflict(decode(key, found.as_ref())?)),
    }
}

pub(crate) fn name(key: &Bytes) -> String {
    String::from_utf8_lossy(key).into_owned()
}

/// Parses the value. An absent key is 0.
pub(crate) fn decode(
    key: &Bytes,
    found: Option<&KeyValue>,
) -> Result<VersionedNumber, NumberError> {
    let Some(found) = found else {
        return Ok(VersionedNumber { number: 0, mod_revision: Revision(0) });
    };
    let number = std::str::from_utf8(&found.value).ok().and_then(|text| text.parse().ok());
    let number = number.ok_or_else(|| NumberError::NotANumber { key: name(key) })?;
    Ok(VersionedNumber { number, mod_revision: found.mod_revision })
}
