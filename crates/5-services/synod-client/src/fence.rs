//! Writes under a lock: refused once it is lost, however late they arrive.

use bytes::Bytes;
use synod_base::Revision;
use synod_request::Header;
use synod_request::kv::{
    DeleteRangeRequest, KeyValue, PutRequest, TxnOp, TxnOpResult, TxnRequest, TxnResult,
};

use crate::kv::{Deleted, Kv};
use crate::queue::{OwnershipError, created_at};
use crate::swap::UNEXPECTED;

/// Writes to the store as the owner of a lock. [`OwnershipError::NotOwner`]: it is lost, nothing was written.
#[derive(Clone, Debug)]
pub struct Fenced<K: Kv> {
    kv: K,
    key: Bytes,
    token: Revision,
}

impl<K: Kv> Fenced<K> {
    /// Under the lock whose owner's key is this one, created at `token`.
    pub fn new(kv: &K, key: Bytes, token: Revision) -> Self {
        Fenced { kv: kv.clone(), key, token }
    }

    /// Writes one key; answers with the key as it was, if asked for and there.
    pub async fn put(
        &self,
        request: PutRequest,
    ) -> Result<(Header, Option<KeyValue>), OwnershipError> {
        match self.do_one(TxnOp::Put(request)).await? {
            (header, TxnOpResult::Put { prev_kv }) => Ok((header, prev_kv)),
            _ => Err(UNEXPECTED.into()),
        }
    }

    /// Deletes keys.
    pub async fn delete(
        &self,
        request: DeleteRangeRequest,
    ) -> Result<(Header, Deleted), OwnershipError> {
        match self.do_one(TxnOp::DeleteRange(request)).await? {
            (header, TxnOpResult::DeleteRange { deleted, prev_kvs }) => {
                Ok((header, Deleted { deleted, prev_kvs }))
            }
            _ => Err(UNEXPECTED.into()),
        }
    }

    /// Compares, then does one branch.
    pub async fn txn(&self, request: TxnRequest) -> Result<(Header, TxnResult), OwnershipError> {
        match self.do_one(TxnOp::Txn(request)).await? {
            (header, TxnOpResult::Txn(result)) => Ok((header, result)),
            _ => Err(UNEXPECTED.into()),
        }
    }

    async fn do_one(&self, operation: TxnOp) -> Result<(Header, TxnOpResult), OwnershipError> {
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
