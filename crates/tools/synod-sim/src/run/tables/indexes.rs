//! Indexes that are built, deleted and read while partitions move, split and merge.
//!
//! - `index-derived`: the entries of a replica differ from those that follow from its rows.
//! - `index-scan`: a scan does not find exactly what its client's acknowledged writes have left.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use fastrand::Rng;
use serde_json::{Value, json};
use synod_state::rows::verify_indexes;
use synod_storage::engine::{EngineRead, MemoryEngine, Scope, Space};
use synod_tables::{IndexScan, Key, Router, Scan, TableError, Tables, Transaction};

use super::checker::Shared;
use super::corruption::state_prefixes;
use super::work::{ACCOUNT_ID_STRIDE, ACCOUNTS, TABLES, pause};

/// It has the fields `o` and `n`, and is never deleted.
const LASTING: &str = "lasting";
/// Its first field is `o`, and the others change.
const REUSED: &str = "reused";

/// The rows of one client, whose field `o` is `number`. Each has its field `n` if it exists.
struct Owner {
    number: u64,
    rows: BTreeMap<(&'static str, u64), Option<u64>>,
}

pub(super) async fn operate(router: Router, checker: Shared, mut rng: Rng, nodes: u64) {
    while !checker.open().is_healed {
        pause(&mut rng, 500 * nodes).await;
        let table = TABLES[rng.usize(..TABLES.len())];
        let (event, result) = match rng.usize(..6) {
            0..3 => ("index_builds", router.create_index(table, LASTING, &["o", "n"]).await),
            3 => ("index_deletions", router.remove_index(table, REUSED).await),
            _ => {
                let fields = ["o", ["n", "absent"][rng.usize(..2)]];
                ("index_builds", router.create_index(table, REUSED, &fields).await)
            }
        };
        if result.is_ok() {
            checker.open().count(event);
        }
    }
}

pub(super) async fn write_and_scan(router: Router, checker: Shared, mut rng: Rng) {
    let mut owner = Owner::new(&checker, &mut rng);
    while !checker.open().is_closed {
        pause(&mut rng, 500).await;
        let number = checker.open().number();
        match Box::pin(owner.write(&router, number, &mut rng)).await {
            Ok(()) => {
                let _answered_or_not =
                    Box::pin(owner.scan(&router, &checker, number, &mut rng)).await;
            }
            Err(TableError::Unknown(_)) => owner = Owner::new(&checker, &mut rng),
            Err(_) => {}
        }
    }
}

impl Owner {
    fn new(checker: &Shared, rng: &mut Rng) -> Self {
        let mut id = || rng.u64(..ACCOUNTS) * ACCOUNT_ID_STRIDE + checker.open().number();
        let rows = TABLES.repeat(2).into_iter().map(|table| ((table, id()), None)).collect();
        Owner { number: checker.open().number(), rows }
    }

    /// With rows of both tables, it is acknowledged while some of its parts are only prepared.
    async fn write(
        &mut self,
        router: &Router,
        number: u64,
        rng: &mut Rng,
    ) -> Result<(), TableError> {
        let (mut txn, mut rows) = (Transaction::default(), self.rows.clone());
        let spared = rng.usize(..rows.len());
        for (place, (&(table, id), field)) in rows.iter_mut().enumerate() {
            if place != spared {
                *field = (rng.u32(..3) > 0).then_some(number);
                txn = match field {
                    Some(_) => txn.put(table, id, document(self.number, number)),
                    None => txn.delete(table, id),
                };
            }
        }
        router.commit_transaction(txn).await?;
        self.rows = rows;
        Ok(())
    }

    async fn scan(
        &self,
        router: &Router,
        checker: &Shared,
        last_written: u64,
        rng: &mut Rng,
    ) -> Result<(), TableError> {
        let (table, index) = (TABLES[rng.usize(..TABLES.len())], [LASTING, REUSED][rng.usize(..2)]);
        let mut scan = IndexScan::new(index).equal(self.number).limit(rng.u32(1..4));
        // This range has none of the values that a prepared write replaces.
        let lowest = if index == LASTING && rng.bool() { last_written } else { 0 };
        if lowest > 0 {
            scan = scan.at_least(lowest);
        }
        let mut found =
            read_all(router, table, if rng.bool() { scan.reverse() } else { scan }).await?;
        found.sort();
        let expected = self.rows.iter().filter_map(|(&(of, id), field)| {
            let number = field.filter(|number| of == table && *number >= lowest)?;
            Some((Key::from(id), document(self.number, number)))
        });
        let (expected, mut checker) = (Vec::from_iter(expected), checker.open());
        checker.require(found == expected, "index-scan", || {
            format!("index {index} of {table} has {found:?}, not {expected:?}")
        });
        checker.count("index_scans");
        Ok(())
    }
}

fn document(owner: u64, number: u64) -> Bytes {
    json!({ "o": owner, "n": number }).to_string().into()
}

async fn read_all(
    router: &Router,
    table: &str,
    scan: IndexScan,
) -> Result<Vec<(Key, Bytes)>, TableError> {
    let (mut rows, mut next) = (Vec::new(), Some(scan));
    while let Some(scan) = next {
        let page = router.scan_index(table, &scan).await?;
        rows.extend(page.rows);
        next = page.next.map(|cursor| scan.cursor(cursor));
    }
    Ok(rows)
}

/// Compares the entries of each replica on a host with its rows.
pub(super) fn check_replicas(engine: &MemoryEngine, checker: &Shared) {
    for prefix in state_prefixes(engine) {
        let mark = engine.get(Space::Data, &[&[GARBAGE][..], &prefix[1..]].concat());
        // A state that is being received or deleted is incomplete.
        if mark.expect("a memory engine can be read").is_none() {
            let result = verify_indexes(&Scope::new(Arc::new(engine.clone()), prefix.into()));
            let mut checker = checker.open();
            checker.require(result.is_ok(), "index-derived", || format!("{result:?}"));
            if result.is_ok_and(|entries| entries > 0) {
                checker.count("checked_indexes");
            }
        }
    }
}

/// After healing, every index becomes ready without its client, and has the rows in the right order.
pub(super) async fn inspect(router: &Router, table: &str) -> Result<Vec<String>, TableError> {
    let (mut rows, mut next) = (Vec::new(), Some(Scan::default()));
    while let Some(scan) = next {
        let page = router.scan_rows(table, &scan).await?;
        rows.extend(page.rows);
        next = page.next.map(|key| scan.cursor(key));
    }
    let field = |value: &Bytes, pointer: &str| {
        serde_json::from_slice::<Value>(value).ok()?.pointer(pointer)?.as_u64()
    };
    rows.retain(|(_, value)| field(value, "/o").is_some());
    let mut problems = Vec::new();
    for index in router.list_indexes(table).await? {
        rows.sort_by_cached_key(|(key, value)| {
            (Vec::from_iter(index.fields.iter().map(|pointer| field(value, pointer))), key.clone())
        });
        if !index.is_ready || read_all(router, table, IndexScan::new(&index.name)).await? != rows {
            problems.push(format!("{index:?} of {table} does not have its {} rows", rows.len()));
        }
    }
    Ok(problems)
}

/// The mark of an incomplete state starts with this byte (`synod-groups/src/record.rs`).
const GARBAGE: u8 = 2;
