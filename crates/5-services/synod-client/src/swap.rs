//! Compare-and-set of a key whose value is a record of ours.

use bytes::Bytes;
use synod_base::Revision;
use synod_request::kv::{
    Compare, CompareResult, CompareTarget, KeyRange, KeyValue, PutRequest, RangeRequest, TxnOp,
    TxnOpResult, TxnRequest,
};

use crate::error::ClientError;
use crate::kv::{Answer, Kv};

/// What came of it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Swapped {
    /// The key as written.
    Done(KeyValue),
    /// Somebody else has changed it: what is there now.
    Lost(Option<KeyValue>),
}

/// Writes a key that has not changed since this revision (0: that is not there).
pub(crate) async fn swap<K: Kv>(
    kv: &K,
    key: &Bytes,
    seen: Revision,
    value: impl Into<Bytes>,
) -> Answer<Swapped> {
    let put = PutRequest { key: key.clone(), value: value.into(), ..PutRequest::default() };
    let request = TxnRequest {
        compare: vec![unchanged(key, seen)],
        success: vec![TxnOp::Put(put), read(key)],
        failure: vec![read(key)],
    };
    let (header, result) = kv.txn(request).await?;
    let found = last_read(result.responses.last())?;
    match (result.succeeded, found) {
        (true, Some(written)) => Ok((header, Swapped::Done(written))),
        (true, None) => Err(UNEXPECTED),
        (false, found) => Ok((header, Swapped::Lost(found))),
    }
}

/// Holds if the key has not changed since this revision (0: if it is not there).
pub(crate) fn unchanged(key: &Bytes, seen: Revision) -> Compare {
    Compare {
        range: KeyRange::one(key.clone()),
        result: CompareResult::Equal,
        target: CompareTarget::Mod(seen),
    }
}

/// Reads one key within a transaction.
pub(crate) fn read(key: &Bytes) -> TxnOp {
    TxnOp::Range(RangeRequest { range: KeyRange::one(key.clone()), ..RangeRequest::default() })
}

/// What such a read has found.
pub(crate) fn last_read(result: Option<&TxnOpResult>) -> Result<Option<KeyValue>, ClientError> {
    match result {
        Some(TxnOpResult::Range(found)) => Ok(found.kvs.first().cloned()),
        _ => Err(UNEXPECTED),
    }
}

/// Of the server, to a transaction.
pub(crate) const UNEXPECTED: ClientError = ClientError::UnexpectedAnswer { request: "txn" };
