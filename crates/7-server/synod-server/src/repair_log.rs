//! Records what the cluster does to heal itself: in the log, and in the key-value store for the console.

use synod_client::{ClientError, Consistency, Embedded, Kv};
use synod_state::kv::{Change, KeyRange, RangeRequest};
use synod_tables::REPAIRS_PREFIX;

pub(crate) async fn record(kv: Embedded, what: String) {
    tracing::warn!("{what}");
    if let Err(error) = store(&kv, what).await {
        tracing::warn!("cannot record that repair for the console: {error}");
    }
}

async fn store(kv: &Embedded, what: String) -> Result<(), ClientError> {
    let range = KeyRange::prefix(REPAIRS_PREFIX);
    let all = RangeRequest { range, keys_only: true, ..RangeRequest::default() };
    let old = kv.range(all, Consistency::Linearizable).await?.1.kvs;
    let time_ms = kv.cluster_clock().wait().await?.as_millis();
    let mut change = Change::new().put(format!("{REPAIRS_PREFIX}{time_ms:013}"), what);
    let oldest = old.iter().min_by_key(|record| record.mod_revision);
    if let Some(oldest) = oldest.filter(|_| old.len() >= MAX_RECORDS) {
        change = change.delete(oldest.key.clone());
    }
    kv.txn(change.into_txn()).await.map(drop)
}

const MAX_RECORDS: usize = 100;
