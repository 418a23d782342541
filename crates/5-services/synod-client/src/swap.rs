//! Compare-and-swap on one key, and the transaction parts that it is built from.

use bytes::Bytes;
use synod_base::Revision;
use synod_request::kv::{
    Compare, CompareResult, CompareTarget, KeyRange, KeyValue, PutRequest, RangeRequest, TxnOp,
    TxnOpResult, TxnRequest,
};

use crate::error::ClientError;
use crate::kv::{Answer, Kv};

/// The result of a compare-and-swap.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum SwapOutcome {
    /// The key as written.
    Done(KeyValue),
    /// Another client wrote first. Contains the current value.
    Conflict(Option<KeyValue>),
}

/// Writes a key if its mod revision is still `seen` (0: if it is absent).
pub(crate) async fn swap<K: Kv>(
    kv: &K,
    key: &Bytes,
    seen: Revision,
    value: impl Into<Bytes>,
) -> Answer<SwapOutcome> {
    let put = PutRequest { key: key.clone(), value: value.into(), ..PutRequest::default() };
    let request = TxnRequest {
        compare: vec![unchanged(key, seen)],
        success: vec![TxnOp::Put(put), read(key)],
        failure: vec![read(key)],
    };
    let (header, result) = kv.txn(request).await?;
    let found = last_read(result.responses.last())?;
    match (result.succeeded, found) {
        (true, Some(written)) => Ok((header, SwapOutcome::Done(written))),
        (true, None) => Err(UNEXPECTED),
        (false, found) => Ok((header, SwapOutcome::Conflict(found))),
    }
}

/// Holds if the key has not changed since this revision (0: if it is not there).
pub(crate) fn unchanged(key: &Bytes, seen: Revision) -> Compare {
    equals(key, CompareTarget::Mod(seen))
}

pub(crate) fn equals(key: &Bytes, target: CompareTarget) -> Compare {
    Compare { range: KeyRange::one(key.clone()), result: CompareResult::Equal, target }
}

/// Reads one key within a transaction.
pub(crate) fn read(key: &Bytes) -> TxnOp {
    TxnOp::Range(RangeRequest { range: KeyRange::one(key.clone()), ..RangeRequest::default() })
}

/// Extracts the result of a [`read`].
pub(crate) fn last_read(result: Option<&TxnOpResult>) -> Result<Option<KeyValue>, ClientError> {
    match result {
        Some(TxnOpResult::Range(found)) => Ok(found.kvs.first().cloned()),
        _ => Err(UNEXPECTED),
    }
}

/// A transaction's response does not match its operations.
pub(crate) const UNEXPECTED: ClientError = ClientError::UnexpectedAnswer { request: "txn" };
