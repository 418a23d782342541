//! Transactions that scan a few seats, and take one if any is free, while partitions move, split and merge.
//!
//! Each new row has its own key, so only the condition on the scan keeps two from taking the last seat.

use fastrand::Rng;
use synod_tables::{Router, Scan, TableError, Tables, Transaction};

use super::checker::Shared;
use super::work::{ACCOUNT_ID_STRIDE, ACCOUNTS, TABLES, pause};

pub(super) async fn book(router: Router, checker: Shared, mut rng: Rng) {
    while !checker.open().is_closed {
        let table = TABLES[rng.usize(..TABLES.len())];
        let attempt = || Box::pin(take_or_free_seat(&router, &checker, table));
        let _answered_or_not = tokio::join!(attempt(), attempt());
        pause(&mut rng, 1_500).await;
    }
}

async fn take_or_free_seat(
    router: &Router,
    checker: &Shared,
    table: &str,
) -> Result<(), TableError> {
    let seats = Scan::default().ids(FIRST_ID..);
    let (mut taken, mut next) = (Vec::new(), Some(seats.clone()));
    while let Some(scan) = next {
        let page = router.scan_rows(table, &scan).await?;
        taken.extend(page.rows.into_iter().map(|(key, _)| key));
        next = page.next.map(|key| scan.cursor(key));
    }
    let txn = Transaction::default().when_scan_finds(table, &seats, taken.clone());
    let txn = match taken.get(SEATS - 1) {
        Some(last) => txn.delete(table, last.clone()),
        // The values are so long that a table of ranges splits between the seats.
        None => txn.put(table, FIRST_ID + checker.open().number(), vec![b'x'; 150]),
    };
    if router.commit_transaction(txn).await?.succeeded {
        let mut checker = checker.open();
        checker.require(taken.len() <= SEATS, "phantom", || format!("{table} has seats {taken:?}"));
        checker.count("checked_scans");
    }
    Ok(())
}

const SEATS: usize = 3;
/// The accounts and the other clients' rows lie before it.
const FIRST_ID: u64 = ACCOUNTS * ACCOUNT_ID_STRIDE;
