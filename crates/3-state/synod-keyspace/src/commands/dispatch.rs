//! Maps a command to its handler and runs it. Scripts call back into this module for `redis.call`.

use std::sync::LazyLock;

use bytes::Bytes;
use synod_resp::Reply;
use synod_resp::commands::{self, ALL_PARTITIONS, GROWS, READ, SCRIPT, Spec, WRITE};

use super::admission::{SMALL_CHANGE_BYTES, check_change_fits, check_pause, check_writable};
use super::args::{Args, Family, Handler};
use super::timing::{is_short, needs_commit};
use super::{
    bitmaps, databases, dump, expiry, following, functions, geo, hash_ttl, hashes, hyperloglog,
    keys, lcs, lists, merging, pubsub, scripts, sets, sort, sorted_sets, streams, strings,
};
use crate::db::Db;
use crate::error::{CommandError, Result, ensure, needs_turn};

const FAMILIES: &[Family] = &[
    bitmaps::COMMANDS,
    databases::COMMANDS,
    dump::COMMANDS,
    expiry::COMMANDS,
    following::COMMANDS,
    functions::COMMANDS,
    geo::COMMANDS,
    hash_ttl::COMMANDS,
    hashes::COMMANDS,
    hyperloglog::COMMANDS,
    keys::COMMANDS,
    lcs::COMMANDS,
    lists::COMMANDS,
    pubsub::COMMANDS,
    scripts::COMMANDS,
    sets::COMMANDS,
    sort::COMMANDS,
    sorted_sets::COMMANDS,
    streams::COMMANDS,
    strings::COMMANDS,
];

/// By the id of a [`Spec`].
static HANDLERS: LazyLock<Vec<Option<Handler>>> = LazyLock::new(|| {
    let mut handlers = vec![None; commands::all().len()];
    for (name, handler) in FAMILIES.iter().copied().flatten() {
        handlers[commands::named(name.as_bytes()).expect("it has a row").id] = Some(*handler);
    }
    handlers
});

/// Client errors are returned as replies, so `Err` is always a halt. `forbidden_flags` is
/// [`ALL_PARTITIONS`] if the command is not also sent to the other partitions.
pub(crate) fn run(db: &mut Db, words: &[Bytes], forbidden_flags: u16) -> Result<Reply> {
    commands::find(words).map_or_else(Ok, |spec| run_spec(db, spec, words, forbidden_flags))
}

pub(crate) fn run_spec(
    db: &mut Db,
    spec: &'static Spec,
    words: &[Bytes],
    forbidden_flags: u16,
) -> Result<Reply> {
    if db.is_cache_only && !is_short(spec) {
        return Err(needs_turn());
    }
    db.caller.needs_commit |= db.settings.is_async && needs_commit(spec);
    db.renew_access_limit();
    db.counts_lookups = spec.flags == READ;
    let done = db.atomically(|db| {
        let handler = HANDLERS[spec.id].ok_or("ERR Command not allowed inside a transaction")?;
        if let Some(permissions) = &db.caller.permissions {
            permissions
                .check(db.caller.db, spec, words)
                .map_err(|denial| denial.in_partition(db.caller.is_script))?;
        }
        if db.is_paused() {
            check_pause(db, spec)?;
        }
        check_writable(db, spec.flags)?;
        ensure(
            db.partitions == 1 || !spec.is(forbidden_flags & ALL_PARTITIONS),
            NEEDS_ALL_PARTITIONS,
        )?;
        merging::check_command(db, spec, words)?;
        let (reported, stored_bytes) = (db.merging_writes.len(), db.header.bytes);
        let (rules, args) = (db.move_rules, &mut Args::new(spec, words));
        let reply = match rules.suspends_expiry && rules.is_read_only && spec.is(READ) {
            true => following::read(db, args, handler),
            false => handler(db, args),
        }?;
        // As in Redis, a change to a consumer group does not mark its key as written.
        if let Some(list) = db.changed_keys.as_mut().filter(|_| spec.is(WRITE)) {
            spec.keys_in(words).for_each(|name| list.add(db.caller.db, name));
        }
        if db.merging_writes.len() > reported {
            merging::record_writes(db, reported)?;
        }
        if spec.is(GROWS) || db.header.bytes > stored_bytes + SMALL_CHANGE_BYTES as u64 {
            check_change_fits(db)?;
        }
        if db.tracks_usage() && is_access(spec, db.caller.is_no_touch) {
            spec.keys_in(words).try_for_each(|name| db.record_access(name))?;
        }
        Ok(reply)
    });
    db.counts_lookups = false;
    match done {
        Err(CommandError::Reply(words)) => Ok(Reply::Error(words)),
        other => other,
    }
}

/// Whether the command counts as a use of its keys for eviction. A script's own commands do.
fn is_access(spec: &Spec, is_no_touch: bool) -> bool {
    if is_no_touch {
        // A new key without an access would be the first to be evicted.
        return spec.is(GROWS) || spec.name == "touch";
    }
    let is_inspection = matches!(spec.name, "type" | "exists" | "ttl" | "pttl" | "memory|usage");
    !is_inspection && !spec.is(SCRIPT) && !spec.name.starts_with("object|")
}

const NEEDS_ALL_PARTITIONS: &str =
    "ERR this command affects all partitions and is not allowed in a script or a transaction";

#[cfg(test)]
mod tests {
    #[test]
    fn every_command_that_a_partition_is_sent_has_its_function() {
        use synod_resp::commands::{LOCAL, all};
        let missing = all().iter().filter(|s| !s.is(LOCAL) && super::HANDLERS[s.id].is_none());
        assert_eq!(Vec::from_iter(missing.map(|spec| spec.name)), [""; 0]);
    }
}
