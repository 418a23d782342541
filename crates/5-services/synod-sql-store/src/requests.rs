//! Builds the store's transactions, and retries them across elections.

use std::fmt::Display;
use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;
use synod_client::{Advice, ClientError, Happened, Kv};
use synod_mysql_wire::{SqlError, code};
use synod_request::kv::{
    Compare, CompareResult, CompareTarget, DeleteRangeRequest, KeyRange, KeyValue, PutRequest,
    RangeRequest, TxnOp, TxnOpResult, TxnRequest, TxnResult,
};
use tokio::time::{Instant, sleep};

/// The result of [`send`].
pub(crate) struct Attempts {
    pub(crate) last: Result<TxnResult, ClientError>,
    /// Whether an attempt had an unknown outcome. It may have been applied, or may still be.
    pub(crate) is_ambiguous: bool,
}

/// Sends a request until it is answered, for about [`STORE_TIMEOUT`]. It must be safe to apply twice.
pub(crate) async fn send<K: Kv>(kv: &K, request: &TxnRequest) -> Attempts {
    let deadline = Instant::now() + STORE_TIMEOUT;
    let mut is_ambiguous = false;
    loop {
        let error = match kv.txn(request.clone()).await {
            Ok((_, result)) => return Attempts { last: Ok(result), is_ambiguous },
            Err(error) => error,
        };
        is_ambiguous |= error.happened() != Happened::No;
        if matches!(error.advice(), Advice::Fix | Advice::Stop) || Instant::now() >= deadline {
            return Attempts { last: Err(error), is_ambiguous };
        }
        sleep(RETRY_DELAY).await;
    }
}

/// As [`send`], for operations without a condition. Reads are linearizable.
pub(crate) async fn execute<K: Kv>(kv: &K, success: Vec<TxnOp>) -> Result<TxnResult, SqlError> {
    send(kv, &TxnRequest { success, ..TxnRequest::default() }).await.last.map_err(store_error)
}

pub(crate) fn store_error(cause: impl Display) -> SqlError {
    SqlError::new(code::UNKNOWN, format_args!("a request to Synod's store failed: {cause}"))
}

pub(crate) fn equals(key: impl Into<Bytes>, target: CompareTarget) -> Compare {
    Compare { range: KeyRange::one(key), result: CompareResult::Equal, target }
}

pub(crate) fn get(key: impl Into<Bytes>) -> TxnOp {
    list(KeyRange::one(key))
}

pub(crate) fn list(range: KeyRange) -> TxnOp {
    TxnOp::Range(RangeRequest { range, ..RangeRequest::default() })
}

pub(crate) fn put(key: impl Into<Bytes>, value: impl Into<Bytes>) -> TxnOp {
    TxnOp::Put(PutRequest { key: key.into(), value: value.into(), ..PutRequest::default() })
}

pub(crate) fn delete(range: KeyRange) -> TxnOp {
    TxnOp::DeleteRange(DeleteRangeRequest { range, prev_kv: false })
}

pub(crate) fn json(record: &impl Serialize) -> Bytes {
    serde_json::to_vec(record).expect("the keys of a record's maps are strings or numbers").into()
}

/// Every key that a transaction has read.
pub(crate) fn keys_read(result: &TxnResult) -> impl Iterator<Item = &KeyValue> {
    result.responses.iter().flat_map(|response| match response {
        TxnOpResult::Range(range) => &range.kvs[..],
        _ => &[],
    })
}

pub(crate) fn find<'r>(result: &'r TxnResult, key: &str) -> Option<&'r KeyValue> {
    keys_read(result).find(|found| found.key == key)
}

/// How long a caller waits for the store. Several elections fit into it.
pub(crate) const STORE_TIMEOUT: Duration = Duration::from_secs(10);
pub(crate) const RETRY_DELAY: Duration = Duration::from_millis(100);
