//! What clients and operators do with the tables.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use fastrand::Rng;
use synod_base::Wire;
use synod_tables::{
    ConsensusProtocol, Expect, Router, Scan, Scheme, Settings, SiteChange, Splitting, TableChange,
    TableError, Tables, Txn,
};

use super::checker::{Account, Shared};
use super::damage::Damage;

pub(super) const TABLES: [&str; 2] = ["ranges", "hashed"];

/// Coverage counters: each event must occur in some seed.
pub(super) const COUNTED: &str = "transfers audits scans scribbles splits merges moves alterations \
    backups table_snapshots replacements scanned_rows feed_changes undeletions purges \
    reused_names deleted_splits published_drafts expired_rows checked_scans index_builds \
    index_deletions index_scans checked_indexes";

pub(super) const ACCOUNTS: u64 = 8;
/// Account IDs are multiples of this. The rows of `write_own_rows` lie between them.
pub(super) const ACCOUNT_ID_STRIDE: u64 = 1_000_000;

/// Moves money between accounts, and reads them all.
pub(super) async fn bank(router: Router, checker: Shared, mut rng: Rng) {
    while !checker.open().is_closed {
        let table = TABLES[rng.usize(..3) % 2];
        let _answered_or_not = match rng.u32(..8) {
            0 => audit(&router, &checker, table).await,
            1 => scan(&router, &checker, table, rng.u32(3..20)).await.map(drop),
            _ => transfer(&router, &checker, table, &mut rng).await,
        };
        pause(&mut rng, 150).await;
    }
}

async fn read(
    router: &Router,
    checker: &Shared,
    table: &'static str,
    accounts: &[u64],
) -> Result<Vec<Account>, TableError> {
    let before = checker.open().newest.clone();
    let txn =
        accounts.iter().fold(Txn::default(), |txn, account| txn.get(account * ACCOUNT_ID_STRIDE));
    let values = router.transact(table, txn).await?.values;
    let found: Vec<Account> = values.iter().map(|value| Account::of(value.as_ref())).collect();
    for (account, seen) in accounts.iter().zip(&found) {
        checker.open().see(&before, (table, *account), *seen);
    }
    Ok(found)
}

async fn transfer(
    router: &Router,
    checker: &Shared,
    table: &'static str,
    rng: &mut Rng,
) -> Result<(), TableError> {
    let from = rng.u64(..ACCOUNTS);
    let to = (from + rng.u64(1..ACCOUNTS)) % ACCOUNTS;
    let writer = checker.open().number();
    let (mut txn, mut written) = (Txn::default(), Vec::new());
    for (account, amount) in [(from, writer.wrapping_neg()), (to, writer)] {
        let old = read(router, checker, table, &[account]).await?[0];
        let balance = old.balance.wrapping_add(amount);
        let new = Account { version: old.version + 1, writer, balance };
        let expect = if old.version == 0 { Expect::Absent } else { Expect::Value(old.to_bytes()) };
        txn = txn
            .when(account * ACCOUNT_ID_STRIDE, expect)
            .put(account * ACCOUNT_ID_STRIDE, new.to_bytes());
        written.push(((table, account), new));
    }
    let result = router.transact(table, txn).await;
    let mut checker = checker.open();
    match result {
        Ok(result) if result.succeeded => {
            written.into_iter().for_each(|(place, new)| checker.see(&BTreeMap::new(), place, new));
            checker.count("transfers");
        }
        Err(TableError::Unknown(_)) => {}
        _ => drop(checker.refused.insert(writer)),
    }
    Ok(())
}

pub(super) async fn audit(
    router: &Router,
    checker: &Shared,
    table: &'static str,
) -> Result<(), TableError> {
    let all = read(router, checker, table, &Vec::from_iter(0..ACCOUNTS)).await?;
    checker.open().audit(&all);
    Ok(())
}

/// Goes through a whole table, in reverse if the limit is odd; how many rows it has.
pub(super) async fn scan(
    router: &Router,
    checker: &Shared,
    table: &'static str,
    limit: u32,
) -> Result<u64, TableError> {
    let before = checker.open().newest.clone();
    let (all, is_reverse) = (Scan::default().limit(limit), limit % 2 == 1);
    let (mut rows, mut next) = (Vec::new(), Some(if is_reverse { all.reverse() } else { all }));
    while let Some(scan) = next {
        let page = router.scan_rows(table, &scan).await?;
        rows.extend(page.rows);
        next = page.next.map(|key| scan.cursor(key));
    }
    if is_reverse {
        rows.reverse();
    }
    let mut checker = checker.open();
    checker.require(rows.is_sorted_by(|a, b| a.0 < b.0), "scan-order", || format!("{rows:?}"));
    for account in 0..ACCOUNTS {
        let row = rows.iter().find(|(key, _)| key.id() == Some(account * ACCOUNT_ID_STRIDE));
        checker.see(&before, (table, account), Account::of(row.map(|(_, value)| value)));
    }
    checker.count("scans");
    Ok(rows.len() as u64)
}

/// Puts and deletes rows of its own without conditions, and always knows what they hold.
pub(super) async fn write_own_rows(router: Router, checker: Shared, mut rng: Rng) {
    let mut own: Vec<(u64, Option<Bytes>)> = Vec::new();
    while !checker.open().is_closed {
        pause(&mut rng, 80).await;
        let number = checker.open().number();
        if own.len() < 4 {
            own.push((rng.u64(..ACCOUNTS) * ACCOUNT_ID_STRIDE + number, None));
        }
        let which = rng.usize(..own.len());
        let (id, old) = own[which].clone();
        let new = (rng.u32(..3) > 0).then(|| Bytes::from(format!("{number:020}")));
        let txn = Txn { writes: vec![(id.into(), new.clone())], ..Txn::default().get(id) };
        match router.transact(TABLES[0], txn).await {
            Ok(found) => {
                let (mut checker, found) = (checker.open(), &found.values[0]);
                checker
                    .require(*found == old, "own-row", || format!("{id}: {found:?}, not {old:?}"));
                checker.count("scribbles");
                own[which].1 = new;
            }
            Err(TableError::Unknown(_)) => drop(own.remove(which)),
            Err(_) => {}
        }
    }
}

/// Makes the tables; then splits, merges, and changes where partitions belong.
pub(super) async fn operate(router: Router, checker: Shared, mut rng: Rng, nodes: u64) {
    let splitting = Splitting { bytes: 400, rate: 150, merge_after_seconds: 1 };
    for (table, scheme) in TABLES.into_iter().zip([Scheme::Range(splitting), Scheme::Hash(3)]) {
        let replicas = checker.open().allowed_replicas([3, 3, 3, 2, 1][rng.usize(..5)]);
        let settings = Settings { replicas, ..scheme.into() };
        while !matches!(router.create_table(table, settings).await, Err(TableError::Exists(_))) {
            pause(&mut rng, 300).await;
        }
    }
    while !checker.open().is_healed {
        let _done_or_not = reconfigure(&router, &checker, &mut rng, nodes).await;
        pause(&mut rng, 800 * nodes).await;
    }
}

async fn reconfigure(
    router: &Router,
    checker: &Shared,
    rng: &mut Rng,
    nodes: u64,
) -> Result<(), TableError> {
    let ranges = router.describe_table(TABLES[0]).await?.partitions;
    match rng.u32(..10) {
        0..3 if ranges.len() < 5 => {
            router.split(TABLES[0], rng.u64(..ACCOUNTS) * ACCOUNT_ID_STRIDE).await?;
            checker.open().count("splits");
        }
        0..6 => {
            router.merge(TABLES[0], ranges[rng.usize(..ranges.len())].from.clone()).await?;
            checker.open().count("merges");
        }
        6 if rng.bool() => drop(router.create_table("passing", Scheme::Modulo(2)).await?),
        6 => router.remove_table("passing").await?,
        7 => alter(router, checker, rng, &TABLES).await?,
        _ => change_site(router, checker, rng, nodes).await?,
    }
    Ok(())
}

/// Changes the number of replicas of one of these tables, and its protocol if the run allows that.
pub(super) async fn alter(
    router: &Router,
    checker: &Shared,
    rng: &mut Rng,
    tables: &[&str],
) -> Result<(), TableError> {
    let mut change = TableChange::default();
    change.replicas = Some(checker.open().allowed_replicas([3, 3, 3, 2, 1][rng.usize(..5)]));
    let protocol = ConsensusProtocol::ALL[rng.usize(..2)];
    change.consensus = checker.open().changes_protocols.then_some(protocol);
    router.alter_table(tables[rng.usize(..tables.len())], change).await?;
    checker.open().count("alterations");
    Ok(())
}

/// Changes where partitions belong.
pub(super) async fn change_site(
    router: &Router,
    checker: &Shared,
    rng: &mut Rng,
    nodes: u64,
) -> Result<(), TableError> {
    let zone = Some(["a", "b", "c"][rng.usize(..3)].to_owned());
    // Nodes of weight 0 could leave too few for three replicas.
    let least = u32::from(checker.open().damage != Damage::Never);
    let change = SiteChange { zone, weight: Some(rng.u32(..3).max(least)), drained: None };
    router.change_site(&format!("n{}", rng.u64(1..=nodes)), change).await?;
    router.overview().await?.moves().iter().for_each(|_| checker.open().count("moves"));
    Ok(())
}

pub(super) async fn pause(rng: &mut Rng, most_millis: u64) {
    tokio::time::sleep(Duration::from_millis(rng.u64(1..=most_millis))).await;
}
