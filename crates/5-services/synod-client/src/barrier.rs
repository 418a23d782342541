//! A reusable barrier: processes wait until a given number of them have arrived, then all continue.
//!
//! `NAME` holds the round number, and each arrival writes `NAME~<round>/<lease>`. Any party that sees
//! enough arrivals ends the round with one transaction that increments the number and deletes their keys. A
//! deleted key was therefore counted, and a key that outlives its round was not.

use bytes::Bytes;
use synod_base::LeaseId;
use synod_request::Happened;
use synod_request::kv::{
    DeleteRangeRequest, KeyRange, PutRequest, RangeRequest, TxnOp, TxnRequest,
};

use crate::cas::{self, NumberError, VersionedNumber};
use crate::changes::ChangeListener;
use crate::error::ClientError;
use crate::kv::{Consistency, Kv};
use crate::queue::{self, OwnershipError, queue_prefix};
use crate::swap::unchanged;

/// Waiting at a barrier failed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum BarrierError {
    /// The session ended during the wait, or a request failed.
    #[error(transparent)]
    Ownership(#[from] OwnershipError),
    /// The barrier's key does not contain a number.
    #[error(transparent)]
    Number(#[from] NumberError),
}

impl From<ClientError> for BarrierError {
    fn from(error: ClientError) -> Self {
        BarrierError::Ownership(error.into())
    }
}

/// Waits until `parties` have arrived, including the caller. Each lease is one party, until it expires.
pub async fn wait<K: Kv>(
    kv: &K,
    name: &[u8],
    lease: LeaseId,
    parties: u32,
) -> Result<(), BarrierError> {
    let key = Bytes::copy_from_slice(name);
    let mut round = cas::read(kv, &key).await?;
    loop {
        let arrivals = [name, b"~", round.number.to_string().as_bytes()].concat();
        let mut guard = queue::enqueue(kv, &arrivals, lease, Bytes::new()).await?;
        match wait_for_end(kv, &key, &arrivals, round, &guard.waiter.key, parties).await? {
            RoundEnd::Counted => {
                guard.disarm();
                return Ok(());
            }
            // The round had already ended when this party arrived.
            RoundEnd::Missed(next) => round = next,
        }
    }
}

enum RoundEnd {
    Counted,
    Missed(VersionedNumber),
}

async fn wait_for_end<K: Kv>(
    kv: &K,
    key: &Bytes,
    arrivals: &[u8],
    round: VersionedNumber,
    own: &Bytes,
    parties: u32,
) -> Result<RoundEnd, BarrierError> {
    let range = KeyRange::prefix(queue_prefix(arrivals));
    let mut changes = ChangeListener::of(kv, KeyRange::prefix(key.clone())).await?;
    loop {
        let request = RangeRequest { range: range.clone(), keys_only: true, ..Default::default() };
        let (_, arrived) = kv.range(request, Consistency::Linearizable).await?;
        let has_arrived = arrived.kvs.iter().any(|waiter| waiter.key == *own);
        let now = cas::read(kv, key).await?;
        if now.number != round.number {
            // Read again: the round may have ended between the two reads above.
            let own = kv.get(own.clone()).await?.1;
            return Ok(if own.is_some() { RoundEnd::Missed(now) } else { RoundEnd::Counted });
        }
        if !has_arrived {
            return Err(OwnershipError::SessionLost.into());
        }
        if arrived.kvs.len() >= parties as usize {
            end(kv, key, range.clone(), now).await?;
            continue;
        }
        changes.next().await?;
    }
}

/// Ends the round, unless somebody else has.
async fn end<K: Kv>(
    kv: &K,
    key: &Bytes,
    arrivals: KeyRange,
    round: VersionedNumber,
) -> Result<(), ClientError> {
    let value = (round.number + 1).to_string().into();
    let put = PutRequest { key: key.clone(), value, ..PutRequest::default() };
    let request = TxnRequest {
        compare: vec![unchanged(key, round.mod_revision)],
        success: vec![
            TxnOp::Put(put),
            TxnOp::DeleteRange(DeleteRangeRequest { range: arrivals, prev_kv: false }),
        ],
        failure: Vec::new(),
    };
    match kv.txn(request).await {
        Err(error) if error.happened() != Happened::Unknown => Err(error),
        // The caller's next read shows the outcome.
        _ => Ok(()),
    }
}
