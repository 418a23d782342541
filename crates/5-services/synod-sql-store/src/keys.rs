//! The names of keys and of XA transactions.

use synod_sql::ShardId;

pub(crate) const CATALOG: &str = "synod/sql/catalog/";
pub(crate) const ROOT: &str = "synod/sql/catalog/root";
pub(crate) const TABLES: &str = "synod/sql/catalog/tables/";
pub(crate) const PROGRAMS: &str = "synod/sql/catalog/programs/";
pub(crate) const ROUTERS: &str = "synod/sql/routers/";
pub(crate) const DECISIONS: &str = "synod/sql/decisions/";
pub(crate) const WAITS: &str = "synod/sql/waits/";
pub(crate) const SHARDS: &str = "synod/sql/shards/";
pub(crate) const OWNER: &str = "synod/sql/owner";
pub(crate) const JOB_RECORDS: &str = "synod/sql/jobs/records/";
pub(crate) const JOB_RUNNERS: &str = "synod/sql/jobs/runners/";

pub(crate) fn shard(id: ShardId) -> String {
    format!("{SHARDS}{}", id.0)
}

pub(crate) fn commits(id: ShardId) -> String {
    format!("synod/sql/commits/{}", id.0)
}

pub(crate) fn table(name: &str) -> String {
    format!("{TABLES}{name}")
}

pub(crate) fn programs(name: &str) -> String {
    format!("{PROGRAMS}{name}")
}

pub(crate) fn router(router_id: u64) -> String {
    format!("{ROUTERS}{router_id:016x}")
}

pub(crate) fn waits(router_id: u64) -> String {
    format!("{WAITS}{router_id:016x}")
}

pub(crate) fn decision(transaction_id: &str) -> String {
    format!("{DECISIONS}{transaction_id}")
}

/// The prefix of a counter's keys. Escaping keeps one table's prefix from containing another's.
pub(crate) fn counter(table: &str) -> String {
    format!("synod/sql/ids/{}/", table.replace('%', "%25").replace('/', "%2F"))
}

/// What follows `prefix` in a key.
pub(crate) fn suffix<'k>(key: &'k [u8], prefix: &str) -> Option<&'k str> {
    str::from_utf8(key).ok()?.strip_prefix(prefix)
}

/// A transaction's ID is this prefix and a number.
pub(crate) fn transaction_prefix(router_id: u64) -> String {
    format!("synod-{router_id:016x}-")
}

/// The router that began a transaction; `None` for one of another application.
pub(crate) fn owner_of(transaction_id: &str) -> Option<u64> {
    let (router, number) = transaction_id.strip_prefix("synod-")?.split_once('-')?;
    number.parse::<u64>().ok()?;
    u64::from_str_radix(router, 16).ok()
}
