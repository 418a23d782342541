//! Which commands may run on a connection's thread, and which always wait for their commit.

use std::sync::LazyLock;

use synod_resp::commands::{self, ALL_PARTITIONS, BLOCKS, Spec};

/// Whether the command takes time only in proportion to its arguments and to what the store charges.
pub(super) fn is_short(spec: &Spec) -> bool {
    /// These are not in the category `@fast`.
    #[rustfmt::skip]
    const NAMES: &[&str] = &[
        "getrange", "hgetall", "hkeys", "hvals", "lindex", "lrange", "smembers", "zrange",
        "zrevrange", "zrangebyscore", "zrevrangebyscore", "set", "setex", "psetex", "mset", "del",
        "lmove", "rpoplpush", "lrem", "ltrim", "zremrangebyscore", "xtrim",
    ];
    /// By the id of a [`Spec`].
    static IS_SHORT: LazyLock<Vec<bool>> = LazyLock::new(|| {
        let is_listed = |spec: &Spec| spec.is_in(b"fast") || NAMES.contains(&spec.name);
        commands::all().iter().map(|spec| is_listed(spec) && !spec.is(ALL_PARTITIONS)).collect()
    });
    IS_SHORT[spec.id]
}

/// Whether the reply waits for the commit even in a partition that commits asynchronously.
///
/// A fencing token or the position of a move must never be taken back. Commands that run in several
/// partitions or block take paths on which their connection does not note a term for `WAIT`.
pub(super) fn needs_commit(spec: &Spec) -> bool {
    spec.is(BLOCKS)
        || (spec.is(ALL_PARTITIONS) && !spec.only_reads())
        || spec.name.starts_with("synod.")
}
