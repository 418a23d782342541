//! What merging keys refuse. A command that writes is refused unless it is listed here, so a new command
//! cannot bypass replication. Handlers check options, such as `NX`, themselves.

use bytes::Bytes;
use synod_resp::commands::{Keys, STORES, Spec, WRITE};
use synod_resp::number;

use crate::db::{Db, Refusal};
use crate::error::{Result, ensure};
use crate::merging::{Amount, Member, Write};

/// Fails if the command would write a merging key without reporting it.
pub(crate) fn check_command(db: &Db, spec: &Spec, words: &[Bytes]) -> Result<()> {
    let may_merge = db.site.is_named() || !db.borrowed.is_empty();
    if !may_merge || !spec.is(WRITE) || reports_writes(spec.name) {
        return Ok(());
    }
    let (skipped, written) = match spec.keys {
        // `Args::target` checks the destination.
        Keys::Stored(_) => (0, 0),
        _ if spec.is(STORES) => (0, 1),
        _ => (usize::from(spec.name == "copy"), usize::MAX),
    };
    let why = if has_winner(spec.name) { Refusal::SingleWinner } else { Refusal::NoMergeRule };
    let mut names =
        spec.keys_in(words).skip(skipped).take(written).filter(|name| db.is_merging(name));
    names.try_for_each(|name| {
        db.refuse_merging(name, &spec.name.to_uppercase().replace('|', " "), why)
    })
}

/// These report their writes too, but two sites can both succeed.
#[rustfmt::skip]
fn has_winner(command: &str) -> bool {
    matches!(command,
        "setnx" | "msetnx" | "hsetnx" | "getset" | "getdel" | "rename" | "renamenx" | "smove"
        | "spop" | "zpopmin" | "zpopmax" | "zmpop" | "bzpopmin" | "bzpopmax" | "bzmpop"
        | "delifeq" | "delex" | "hgetdel"
    )
}

#[rustfmt::skip]
fn reports_writes(command: &str) -> bool {
    matches!(command,
        "set" | "setex" | "psetex" | "mset" | "incr" | "decr" | "incrby" | "decrby" | "incrbyfloat"
        | "del" | "unlink" | "expire" | "pexpire" | "expireat" | "pexpireat" | "persist" | "getex"
        | "hset" | "hmset" | "hdel" | "hincrby" | "hincrbyfloat" | "sadd" | "srem"
        | "zadd" | "zincrby" | "geoadd" | "zrem" | "msetex"
        | "zremrangebyrank" | "zremrangebyscore" | "zremrangebylex"
    )
}

/// Fails if the selected database may have merging keys. Database 0 always may, so that all partitions
/// refuse `FLUSHALL`.
pub(crate) fn check_database(db: &Db) -> Result<()> {
    let config = &db.site.config;
    let refusal = "MERGING a database with merging keys cannot be flushed or swapped, because that \
        cannot be merged with the writes of other sites; use SCAN and DEL";
    ensure(config.prefixes.is_empty() || (config.databases | 1) & 1 << db.caller.db == 0, refusal)
}

/// The amount of an increment that is given as text, if all three numbers can be added exactly.
pub(crate) fn decimal_increment(old: &[u8], more: &[u8], sum: &[u8]) -> Result<Amount> {
    let refusal = "MERGING counters beyond 1.7e20 cannot be merged exactly; use a larger unit";
    Ok(Amount(number::fixed(old).and(number::fixed(sum)).and(number::fixed(more)).ok_or(refusal)?))
}

pub(super) fn check_size(write: &Write) -> Result<()> {
    if let Write::Set { value, .. } | Write::SetMember { value, .. } = write {
        let refusal = "MERGING the value exceeds the limit of 8 MiB for merging keys; split it";
        ensure(value.len() <= MAX_VALUE_BYTES, refusal)?;
    }
    if let Write::SetMember { member, .. } | Write::IncrementMember { member, .. } = write {
        let refusal = "ERR member or field name exceeds the limit of 1 MiB";
        ensure(member.name().len() <= Member::MAX_NAME_BYTES, refusal)?;
    }
    Ok(())
}

/// With its names and the values of other sites, it must fit into a frame between nodes.
const MAX_VALUE_BYTES: usize = 8 * 1024 * 1024;
