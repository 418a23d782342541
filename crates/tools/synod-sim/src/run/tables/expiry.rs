//! Rows that expire between the accounts, while their partitions move, split and merge.
//!
//! Each transaction gives two rows a deadline. One must never be seen after it, nor return once it has gone.
//! The other is written again without a deadline, and must stay.

use std::time::Duration;

use fastrand::Rng;
use synod_tables::{Router, Scan, TableError, Tables, Transaction};

use super::checker::Shared;
use super::work::{ACCOUNT_ID_STRIDE, ACCOUNTS, TABLES, pause};

pub(super) async fn write(router: Router, checker: Shared, mut rng: Rng) {
    while !checker.open().is_closed {
        let _answered_or_not = Box::pin(check_two_rows(&router, &checker, &mut rng)).await;
        pause(&mut rng, 1_000).await;
    }
}

async fn check_two_rows(
    router: &Router,
    checker: &Shared,
    rng: &mut Rng,
) -> Result<(), TableError> {
    let [expiring, kept] =
        [(); 2].map(|()| rng.u64(..ACCOUNTS) * ACCOUNT_ID_STRIDE + checker.open().number());
    let (table, ttl) = (TABLES[rng.usize(..3) % 2], Duration::from_millis(rng.u64(1..800)));
    let txn = [expiring, kept].into_iter().fold(Transaction::default(), |txn, id| {
        txn.put(table, id, "1").expire(table, id, ttl).add(table, id, 1, ..)
    });
    // The cluster time may go back, so it is read on both sides of a request.
    let began = router.clock().wait().await?;
    router.commit_transaction(txn).await?;
    let deadline = began.max(router.clock().wait().await?) + ttl + CLOCK_ADJUSTMENT;
    router.put_row(table, kept, "kept").await?;
    let mut has_gone = false;
    for _ in 0..5 {
        pause(rng, 600).await;
        let began = router.clock().wait().await?;
        let exists = if rng.bool() {
            router.get_row(table, expiring).await?.is_some()
        } else {
            let scan = Scan::default().ids(expiring..=expiring).reverse();
            !router.scan_rows(table, &scan).await?.rows.is_empty()
        };
        let may_exist = !has_gone && began.min(router.clock().wait().await?) < deadline;
        checker.open().require(may_exist || !exists, "expiry", || {
            format!("{table} {expiring} has expired, but exists")
        });
        has_gone = !exists;
    }
    let exists = router.get_row(table, kept).await?.is_some();
    checker
        .open()
        .require(exists, "expiry", || format!("{table} {kept} has no deadline, but is gone"));
    if has_gone {
        checker.open().count("expired_rows");
    }
    router.delete_row(table, kept).await
}

const CLOCK_ADJUSTMENT: Duration = Duration::from_millis(100);
