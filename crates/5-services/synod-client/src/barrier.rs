//! A barrier: processes wait for each other until so many are there, then all go on, and it can be used
//! again.
//!
//! `NAME` holds the number of the round, `NAME~<round>/<lease>` is who has arrived for it. Whoever sees that
//! enough are there ends the round: one transaction raises its number and removes those places. So a place
//! that is gone was counted, and one that stays behind its round was not.

use bytes::Bytes;
use synod_base::LeaseId;
use synod_request::Happened;
use synod_request::kv::{
    DeleteRangeRequest, KeyRange, PutRequest, RangeRequest, TxnOp, TxnRequest,
};

use crate::cas::{self, NumberError, Seen};
use crate::changes::Changes;
use crate::error::ClientError;
use crate::kv::{Consistency, Kv};
use crate::queue::{self, OwnershipError, line_of};
use crate::swap::unchanged;

/// Why a barrier cannot be passed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum BarrierError {
    /// The session ended while it waited, or the store has no answer.
    #[error(transparent)]
    Ownership(#[from] OwnershipError),
    /// Its key holds something else.
    #[error(transparent)]
    Number(#[from] NumberError),
}

impl From<ClientError> for BarrierError {
    fn from(error: ClientError) -> Self {
        BarrierError::Ownership(error.into())
    }
}

/// Waits until `parties` are there, this one among them. A lease is one party; one that ends has left.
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
        let mut place = queue::take_place(kv, &arrivals, lease, Bytes::new()).await?;
        match wait_for_end(kv, &key, &arrivals, round, &place.place.key, parties).await? {
            Ended::WithUs => {
                place.stay();
                return Ok(());
            }
            // It had ended when this place was taken.
            Ended::Before(next) => round = next,
        }
    }
}

enum Ended {
    WithUs,
    Before(Seen),
}

async fn wait_for_end<K: Kv>(
    kv: &K,
    key: &Bytes,
    arrivals: &[u8],
    round: Seen,
    own: &Bytes,
    parties: u32,
) -> Result<Ended, BarrierError> {
    let range = KeyRange::prefix(line_of(arrivals));
    let mut changes = Changes::of(kv, KeyRange::prefix(key.clone())).await?;
    loop {
        let request = RangeRequest { range: range.clone(), keys_only: true, ..Default::default() };
        let (_, there) = kv.range(request, Consistency::Linearizable).await?;
        let is_there = there.kvs.iter().any(|place| place.key == *own);
        let now = cas::read(kv, key).await?;
        if now.number != round.number {
            // Read once more: the round may have ended between the two.
            let own = kv.get(own.clone()).await?.1;
            return Ok(if own.is_some() { Ended::Before(now) } else { Ended::WithUs });
        }
        if !is_there {
            return Err(OwnershipError::SessionLost.into());
        }
        if there.kvs.len() >= parties as usize {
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
    round: Seen,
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
        // What came of it is read next.
        _ => Ok(()),
    }
}
