//! Transactions on records of tasks.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use synod_base::{LeaseId, Revision};
use synod_client::{ClientError, Consistency, Happened, Kv};
use synod_request::RequestError;
use synod_request::kv::{self, KeyRange, KeyValue, RangeRequest, TxnOp, TxnOpResult, TxnRequest};

use crate::bundle::BUNDLE;
use crate::queue::TaskError;

/// A change of records, which are JSON.
#[derive(Clone, Debug, Default)]
pub(crate) struct Change(kv::Change);

/// What came of it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Made {
    Yes,
    /// Somebody else has changed it first.
    No,
    /// Nobody knows: read, then decide.
    Perhaps,
}

impl Change {
    /// If this key is as it was at that revision; 0: not there.
    pub(crate) fn if_at(self, key: &Bytes, seen: Revision) -> Self {
        Change(self.0.if_unchanged(key.clone(), seen))
    }

    /// Takes away what was found.
    pub(crate) fn take(self, found: &KeyValue) -> Self {
        self.if_at(&found.key, found.mod_revision).delete(found.key.clone())
    }

    pub(crate) fn delete(self, key: Bytes) -> Self {
        Change(self.0.delete(key))
    }

    pub(crate) fn put(self, key: Bytes, record: &impl Serialize) -> Self {
        Change(self.0.put(key, encode(record)))
    }

    /// Writes a value as it is, without encoding it.
    pub(crate) fn put_bytes(self, key: Bytes, value: Bytes) -> Self {
        Change(self.0.put(key, value))
    }

    /// A record that goes with a lease.
    pub(crate) fn put_with(self, key: Bytes, record: &impl Serialize, lease: LeaseId) -> Self {
        Change(self.0.put_leased(key, encode(record), lease))
    }

    /// A record that is there, and goes with the lease that it has.
    pub(crate) fn replace(self, key: Bytes, record: &impl Serialize) -> Self {
        Change(self.0.replace(key, encode(record)))
    }

    pub(crate) async fn make<K: Kv>(self, kv: &K) -> Result<Made, ClientError> {
        Ok(self.make_and_read(kv, std::iter::empty()).await?.0)
    }

    /// The same for a change that must be known to be made or not.
    pub(crate) async fn make_surely<K: Kv>(self, kv: &K) -> Result<bool, ClientError> {
        match self.make(kv).await? {
            Made::Yes => Ok(true),
            Made::No => Ok(false),
            Made::Perhaps => Err(RequestError::TimedOut.into()),
        }
    }

    /// The same, with the revisions at which these keys were written by it.
    pub(crate) async fn make_and_read<'a, K: Kv>(
        self,
        kv: &K,
        written: impl Iterator<Item = &'a Bytes>,
    ) -> Result<(Made, Vec<Revision>), ClientError> {
        let read = |key: &Bytes| {
            let range = KeyRange::one(key.clone());
            TxnOp::Range(RangeRequest { range, keys_only: true, ..RangeRequest::default() })
        };
        let mut request = self.0.into_txn();
        request.success.extend(written.map(read));
        match kv.txn(request).await {
            Ok((_, result)) if result.succeeded => {
                let revision = |result: &TxnOpResult| match result {
                    TxnOpResult::Range(found) => found.kvs.first().map(|found| found.mod_revision),
                    _ => None,
                };
                Ok((Made::Yes, result.responses.iter().filter_map(revision).collect()))
            }
            Ok(_) => Ok((Made::No, Vec::new())),
            Err(error) if error.happened() == Happened::Unknown => Ok((Made::Perhaps, Vec::new())),
            Err(error) => Err(error),
        }
    }
}

/// The first of these, as many as a request has room for: one at least.
pub(crate) fn together(found: &[KeyValue]) -> &[KeyValue] {
    let mut bytes = 0;
    let fits = found.iter().take_while(|found| {
        bytes += found.value.len();
        bytes < MOST_BYTES
    });
    &found[..fits.count().max(1).min(found.len())]
}

/// A request has 1.5 MiB at most.
pub(crate) const MOST_BYTES: usize = 1024 * 1024;

/// Records of a range, in order; at most so many, 0 for all.
pub(crate) async fn read<K: Kv>(
    kv: &K,
    range: KeyRange,
    limit: i64,
) -> Result<Vec<KeyValue>, ClientError> {
    let request = RangeRequest { range, limit, ..RangeRequest::default() };
    Ok(kv.range(request, Consistency::Linearizable).await?.1.kvs)
}

/// These keys, as far as they are there.
pub(crate) async fn read_each<K: Kv>(kv: &K, keys: &[Bytes]) -> Result<Vec<KeyValue>, ClientError> {
    let mut all = Vec::new();
    for keys in keys.chunks(BUNDLE) {
        let read = |key: &Bytes| {
            let range = KeyRange::one(key.clone());
            TxnOp::Range(RangeRequest { range, ..RangeRequest::default() })
        };
        let success = keys.iter().map(read).collect();
        let (_, result) = kv.txn(TxnRequest { success, ..TxnRequest::default() }).await?;
        for result in result.responses {
            if let TxnOpResult::Range(found) = result {
                all.extend(found.kvs);
            }
        }
    }
    Ok(all)
}

/// How many keys a range has at this revision; 0: now. And which that is.
pub(crate) async fn count<K: Kv>(
    kv: &K,
    range: KeyRange,
    revision: Revision,
) -> Result<(Revision, u64), ClientError> {
    let request = RangeRequest { range, revision, count_only: true, ..RangeRequest::default() };
    let (header, found) = kv.range(request, Consistency::Linearizable).await?;
    Ok((header.revision, found.count.unsigned_abs()))
}

/// The names of the keys of a range at this revision, 0: now; at most so many, 0 for all.
pub(crate) async fn names<K: Kv>(
    kv: &K,
    range: KeyRange,
    revision: Revision,
    limit: i64,
) -> Result<Vec<Bytes>, ClientError> {
    let request =
        RangeRequest { range, revision, limit, keys_only: true, ..RangeRequest::default() };
    let (_, found) = kv.range(request, Consistency::Linearizable).await?;
    Ok(found.kvs.into_iter().map(|found| found.key).collect())
}

fn encode(record: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(record).expect("records have names for keys")
}

/// What a record says.
pub(crate) fn decode<T: DeserializeOwned>(found: &KeyValue) -> Result<T, TaskError> {
    serde_json::from_slice(&found.value).map_err(|error| TaskError::Damaged {
        key: String::from_utf8_lossy(&found.key).into_owned(),
        reason: error.to_string(),
    })
}
