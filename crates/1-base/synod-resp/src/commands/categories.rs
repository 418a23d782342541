//! The names that an ACL rule may have besides Synod's commands. `table.rs` has each command's categories.

/// In the order of `ACL CAT`.
#[rustfmt::skip]
pub(super) const CATEGORIES: [&str; 21] = [
    "keyspace", "read", "write", "set", "sortedset", "list", "hash", "string", "bitmap",
    "hyperloglog", "geo", "stream", "pubsub", "admin", "fast", "slow", "blocking", "dangerous",
    "connection", "transaction", "scripting",
];

/// Commands of Redis that Synod lacks. Rules may name them, so that existing ACL scripts work.
pub(super) const UNSUPPORTED: &str = "
    bgrewriteaof client|import-source clusterscan cluster|addslots cluster|addslotsrange
    cluster|bumpepoch cluster|cancelslotmigrations cluster|count-failure-reports
    cluster|countkeysinslot cluster|delslots cluster|delslotsrange cluster|failover
    cluster|flushslot cluster|flushslots cluster|forget cluster|getkeysinslot
    cluster|getslotmigrations cluster|links cluster|meet cluster|migrateslots cluster|myshardid
    cluster|replicas cluster|replicate cluster|reset cluster|saveconfig cluster|set-config-epoch
    cluster|setslot cluster|slaves cluster|slot-stats cluster|syncslots command|getkeysandflags
    config|rewrite debug failover increx latency|graph lolwut memory|purge migrate module|load
    module|loadex module|unload pfdebug pfselftest psync replicaof restore-asking script|debug
    shutdown slaveof xcfgset xidmprecord";

pub(super) fn bit(category: &[u8]) -> Option<u32> {
    CATEGORIES.iter().position(|name| name.as_bytes() == category).map(|index| 1 << index)
}

/// The bits of a row's categories, with `@slow` unless it has `@fast`.
pub(super) fn bits(row: &str) -> u32 {
    let slow = (!row.contains("@fast")).then_some("@slow");
    let of = |name: &str| bit(&name.as_bytes()[1..]).expect("the table names only categories");
    row.split_whitespace().chain(slow).map(of).fold(0, |all, bit| all | bit)
}
