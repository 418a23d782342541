//! Fenced writes: rejected once the lock is lost, however long they were delayed.

use bytes::Bytes;
use synod_base::Revision;
use synod_request::Header;
use synod_request::kv::{
    DeleteRangeRequest, KeyValue, PutRequest, TxnOp, TxnOpResult, TxnRequest, TxnResult,
};

use crate::kv::{Deleted, Kv};
use crate::queue::{OwnershipError, created_at};
use crate::swap::UNEXPECTED;

/// Writes that require a lock. [`OwnershipError::NotOwner`] means that it was lost and nothing was written.
#[derive(Clone, Debug)]
pub struct Fenced<K: Kv> {
    kv: K,
    key: Bytes,
    token: Revision,
}

impl<K: Kv> Fenced<K> {
    /// Fences writes with the owner's `key` and its create revision, `token`.
    pub fn new(kv: &K, key: Bytes, token: Revision) -> Self {
        Fenced { kv: kv.clone(), key, token }
    }

    /// Writes one key. Returns the previous key-value pair if it was requested and existed.
    pub async fn put(
        &self,
        request: PutRequest,
    ) -> Result<(Header, Option<KeyValue>), OwnershipError> {
        match self.execute(TxnOp::Put(request)).await? {
            (header, TxnOpResult::Put { prev_kv }) => Ok((header, prev_kv)),
            _ => Err(UNEXPECTED.into()),
        }
    }

    /// Deletes a range of keys.
    pub async fn delete(
        &self,
        request: DeleteRangeRequest,
    ) -> Result<(Header, Deleted), OwnershipError> {
        match self.execute(TxnOp::DeleteRange(request)).await? {
            (header, TxnOpResult::DeleteRange { deleted, prev_kvs }) => {
                Ok((header, Deleted { deleted, prev_kvs }))
            }
            _ => Err(UNEXPECTED.into()),
        }
    }

    /// Runs a transaction.
    pub async fn txn(&self, request: TxnRequest) -> Result<(Header, TxnResult), OwnershipError> {
        match self.execute(TxnOp::Txn(request)).await? {
            (header, TxnOpResult::Txn(result)) => Ok((header, result)),
            _ => Err(UNEXPECTED.into()),
        }
    }

    async fn execute(&self, operation: TxnOp) -> Result<(Header, TxnOpResult), OwnershipError> {
        let request = TxnRequest {
            compare: vec![created_at(&self.key, self.token)],
            success: vec![operation],
            failure: Vec::new(),
        };
        let (header, mut result) = self.kv.txn(request).await?;
        match result.responses.pop() {
            Some(done) if result.succeeded => Ok((header, done)),
            None if !result.succeeded => Err(OwnershipError::NotOwner),
            _ => Err(UNEXPECTED.into()),
        }
    }
}
