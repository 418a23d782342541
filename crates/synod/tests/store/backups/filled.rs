//! A store with all that a store can have: keys that were written again, deleted, made anew, keys on leases,
//! leases that ended, transactions, long values, and a compaction in the middle.

use synod::client::{Kv, Remote};
use synod::kv::{DeleteRangeRequest, KeyRange, PutRequest, TxnOp, TxnRequest};
use synod::{LeaseId, Revision};

/// Operations in a transaction.
const OPS: usize = 100;

/// How many keys a test fills a store with.
pub fn key_count() -> usize {
    std::env::var("SYNOD_BACKUP_KEYS").map_or(3_000, |keys| keys.parse().unwrap())
}

/// Fills it; the compacted revision.
pub async fn fill(kv: &Remote, keys: usize) -> Revision {
    let lease = kv.lease_grant(LeaseId(0x1234), 5_000).await.unwrap().1.id;
    kv.lease_grant(LeaseId(i64::MAX), 7_000).await.unwrap();
    let ended = kv.lease_grant(LeaseId::NONE, 5_000).await.unwrap().1.id;
    for first in (0..keys).step_by(OPS) {
        let ops = (first..keys.min(first + OPS)).map(|number| {
            let lease = match number % 10 {
                3 => lease,
                4 if number < 1_000 => ended,
                _ => LeaseId::NONE,
            };
            put(number, &format!("value {number}"), lease)
        });
        write(kv, ops.collect()).await;
    }
    // Longer than any page.
    write(kv, vec![put(5, &"long ".repeat(200_000), LeaseId::NONE)]).await;
    write(kv, (0..50).map(|number| put(number, "again", LeaseId::NONE)).collect()).await;
    delete(kv, KeyRange { key: name(20).into(), range_end: name(40).into() }).await;
    kv.lease_revoke(ended).await.unwrap();
    let header =
        kv.put(PutRequest { key: name(25).into(), ..PutRequest::default() }).await.unwrap().0;
    // At a deletion: who watches from there is told of it.
    let compacted = delete(kv, KeyRange::one(name(30 + keys / 2))).await;
    assert!(compacted > header.revision);
    for number in 0..keys.min(500) {
        let value = vec![number as u8; number * 10];
        let key = name(number * 7 % keys).into();
        kv.put(PutRequest { key, value: value.into(), lease, ..PutRequest::default() })
            .await
            .unwrap();
    }
    kv.compact(compacted).await.unwrap();
    delete(kv, KeyRange { key: name(100).into(), range_end: name(120).into() }).await;
    compacted
}

fn name(number: usize) -> String {
    format!("/registry/things/{number:08}")
}

fn put(number: usize, value: &str, lease: LeaseId) -> TxnOp {
    let (key, value) = (name(number).into(), value.to_owned().into());
    TxnOp::Put(PutRequest { key, value, lease, ..PutRequest::default() })
}

async fn write(kv: &Remote, success: Vec<TxnOp>) {
    kv.txn(TxnRequest { success, ..TxnRequest::default() }).await.unwrap();
}

async fn delete(kv: &Remote, range: KeyRange) -> Revision {
    let deleted = kv.delete(DeleteRangeRequest { range, prev_kv: false }).await.unwrap();
    assert!(deleted.1.deleted > 0);
    deleted.0.revision
}
