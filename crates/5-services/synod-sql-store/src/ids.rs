//! `AUTO_INCREMENT` counters that are dense and ascending across routers.
//!
//! With compare-and-swap, a busy router next to the leader would starve the others. A counter is instead
//! built on the store's one atomic increment, the version of a key: its value is the number in `base`
//! plus, for each key `add/N`, N times that key's version. Taking five IDs puts `add/1` and `add/4` and
//! reads the counter, in one transaction that cannot conflict. A repeated request only leaves a gap.

use std::collections::BTreeMap;

use synod_client::Kv;
use synod_mysql_wire::{SqlError, code};
use synod_request::kv::{
    Compare, CompareResult, CompareTarget, KeyRange, TxnOp, TxnRequest, TxnResult,
};

use crate::requests::{delete, execute, keys_read, list, put};
use crate::{Store, keys};

/// Lower bounds of counters. They hold for one catalog version, because a reset changes the catalog.
#[derive(Debug, Default)]
pub(crate) struct KnownCounters {
    catalog_version: u64,
    next: BTreeMap<String, u64>,
}

impl<K: Kv> Store<K> {
    /// Raises the table's counter above `above`, takes `count` consecutive IDs, and returns the first.
    /// If `count` is 0, the result is only a lower bound of the next ID.
    pub async fn allocate_ids(&self, table: &str, count: u64, above: u64) -> Result<u64, SqlError> {
        let least = above.saturating_add(1);
        let known = self.known_counter(table).unwrap_or(FIRST_ID);
        if known < least {
            self.raise_ids(table, least).await?;
        }
        if count == 0 {
            return Ok(known.max(least));
        }
        let prefix = keys::counter(table);
        let steps = (0..u64::BITS).map(|bit| 1 << bit).filter(|step| count & step != 0);
        let puts = steps.map(|step: u64| put(format!("{prefix}{ADD}{step}"), "")).collect();
        match self.change_counter(table, puts).await?.next() {
            u64::MAX => Err(counter_error(table, "is exhausted")),
            next => Ok(next - count),
        }
    }

    /// The ID that the table's next row would get.
    pub async fn next_id(&self, table: &str) -> Result<u64, SqlError> {
        Ok(self.change_counter(table, Vec::new()).await?.next())
    }

    /// Makes sure that no ID below `next` is given out from now on.
    pub async fn raise_ids(&self, table: &str, next: u64) -> Result<(), SqlError> {
        let counter = self.change_counter(table, Vec::new()).await?;
        if counter.next() >= next {
            return Ok(());
        }
        // `added` only grows, so this base is high enough whatever others do meanwhile.
        let (key, base) = (base_key(table), encode_base(next - counter.added));
        let is_higher = Compare {
            range: KeyRange::one(key.clone()),
            result: CompareResult::Greater,
            target: CompareTarget::Value(base.clone().into()),
        };
        let (compare, failure) = (vec![is_higher], vec![put(key, base)]);
        let raise = TxnRequest { compare, success: Vec::new(), failure };
        self.change_counter(table, vec![TxnOp::Txn(raise)]).await.map(drop)
    }

    fn known_counter(&self, table: &str) -> Option<u64> {
        let version = self.catalog().version;
        let known = self.shared.counters.lock();
        known.next.get(table).copied().filter(|_| known.catalog_version == version)
    }

    /// Applies `operations` and reads the counter, atomically.
    async fn change_counter(
        &self,
        table: &str,
        mut operations: Vec<TxnOp>,
    ) -> Result<Counter, SqlError> {
        let (catalog_version, prefix) = (self.catalog().version, keys::counter(table));
        operations.push(list(KeyRange::prefix(prefix.clone())));
        let counter = Counter::decode(&prefix, &execute(&self.kv, operations).await?)
            .ok_or_else(|| counter_error(table, &format!("has an invalid key under {prefix}")))?;
        let mut known = self.shared.counters.lock();
        if known.catalog_version < catalog_version {
            *known = KnownCounters { catalog_version, next: BTreeMap::new() };
        }
        if known.catalog_version == catalog_version {
            known.next.insert(table.to_owned(), counter.next());
        }
        Ok(counter)
    }
}

/// The write that sets a counter, even to a lower value. Pass it to [`Store::update_if`] while the table is
/// paused: the catalog change applies it at most once, and makes routers forget the old value.
pub fn reset_ids_op(table: &str, next: u64) -> TxnOp {
    let additions = KeyRange::prefix(keys::counter(table) + ADD);
    let success = vec![delete(additions), put(base_key(table), encode_base(next))];
    TxnOp::Txn(TxnRequest { success, ..TxnRequest::default() })
}

struct Counter {
    base: u64,
    added: u64,
}

impl Counter {
    fn decode(prefix: &str, result: &TxnResult) -> Option<Counter> {
        let mut counter = Counter { base: FIRST_ID, added: 0 };
        for record in keys_read(result) {
            match keys::suffix(&record.key, prefix)? {
                BASE if record.value.len() == BASE_DIGITS => {
                    counter.base = str::from_utf8(&record.value).ok()?.parse().ok()?;
                }
                name => {
                    let step: u64 = name.strip_prefix(ADD)?.parse().ok()?;
                    let added = step.saturating_mul(record.version.unsigned_abs());
                    counter.added = counter.added.saturating_add(added);
                }
            }
        }
        Some(counter)
    }

    fn next(&self) -> u64 {
        self.base.saturating_add(self.added)
    }
}

fn base_key(table: &str) -> String {
    keys::counter(table) + BASE
}

fn encode_base(base: u64) -> String {
    format!("{:0BASE_DIGITS$}", base.max(FIRST_ID))
}

fn counter_error(table: &str, problem: &str) -> SqlError {
    SqlError::new(code::UNKNOWN, format_args!("the AUTO_INCREMENT counter of `{table}` {problem}"))
}

const BASE: &str = "base";
const ADD: &str = "add/";
/// The width is fixed, because the store compares values as bytes.
const BASE_DIGITS: usize = 20;
const FIRST_ID: u64 = 1;
