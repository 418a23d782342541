//! Commands on a whole database within this partition, and server commands available to scripts.

use bytes::Bytes;
use synod_resp::Reply;
use synod_resp::acl::Need;
use synod_resp::limits::DATABASES;

use super::args::{Args, Family};
use super::members::Scan;
use super::merging::check_database;
use crate::db::{Db, key_range_of};
use crate::error::{Halt, Result, ensure};
use crate::hashing::{SCAN_HASH_BYTES, cursor_of, scan_hash_at};
use crate::system_trees::LIBRARIES;

pub(super) const COMMANDS: Family = &[
    ("dbsize", |db, _| Ok(db.database().keys.into())),
    ("keys", keys),
    ("scan", scan),
    ("randomkey", random_key),
    ("flushdb", |db, args| flush(db, args, db.caller.db..db.caller.db + 1)),
    ("flushall", |db, args| flush(db, args, 0..DATABASES)),
    ("swapdb", swap),
    ("select", select),
    ("echo", |_, args| Ok(args.word()?.clone().into())),
    ("ping", ping),
    ("time", time),
    ("info", info),
    ("wait", |db, _| Ok(confirmed_copies(db)[1].into())),
    ("waitaof", |db, _| Ok(Reply::array(confirmed_copies(db)))),
];

/// The local and the other copies that a script or a transaction can vouch for. With asynchronous commit,
/// only the connection knows whether an earlier leader has lost its writes.
fn confirmed_copies(db: &Db) -> [u64; 2] {
    if db.settings.is_async { [0, 0] } else { [1, db.synced_replicas] }
}

pub(super) fn database(number: i64) -> Result<u32> {
    let refusal = "ERR value is out of range, value must between -2147483648 and 2147483647";
    ensure(i32::try_from(number).is_ok(), refusal)?;
    let is_one = (0..i64::from(DATABASES)).contains(&number);
    ensure(is_one, "ERR DB index is out of range").map(|()| number as u32)
}

fn keys(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let all = Scan { cursor: 0, count: u64::MAX, pattern: Some(args.word()?), ..Scan::default() };
    Ok(Reply::array(page(db, &all)?.0))
}

/// A cursor holds the partition index above the bits of the scan hash.
fn scan(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let (names, next) = page(db, &Scan::read(args)?)?;
    let partition = if next.is_some() { db.partition } else { (db.partition + 1) % db.partitions };
    let cursor = u64::from(partition) << synod_resp::slot::CURSOR_BITS | next.unwrap_or(0);
    Ok(Reply::Array(vec![cursor.to_string().into(), Reply::array(names)]))
}

fn random_key(db: &mut Db, _: &mut Args<'_>) -> Result<Reply> {
    // Gaps between hashes vary, so choose among several neighbors to reduce the bias.
    let (start, mut names) = (db.rng.u64(..), Vec::new());
    for cursor in [start, 0] {
        let mut count = RANDOM_KEY_CANDIDATES.saturating_sub(names.len() as u64);
        let mut next = (count > 0).then_some(cursor);
        while let Some(cursor) = next {
            let (more, after) = page(db, &Scan { cursor, count, ..Scan::default() })?;
            next = after.filter(|_| more.is_empty());
            names.extend(more);
            count = (2 * count).min(MAX_LIST_BATCH);
        }
    }
    synod_base::sort::by(&mut names, Ord::cmp);
    names.dedup();
    Ok(db.rng.choice(names).into())
}

/// Returns key names and the cursor of the next page.
fn page(db: &mut Db, scan: &Scan<'_>) -> Result<(Vec<Bytes>, Option<u64>)> {
    let ((prefix, end), start) = (key_range_of(db.database().id), scan_hash_at(scan.cursor));
    let (mut from, mut left) = (Bytes::from([&prefix[..], &start].concat()), scan.count);
    let must_load = db.database().expiring > 0 || scan.kind.is_some();
    let mut names = Vec::new();
    while db.database().keys > 0 {
        let (cells, next) = db.list(&from, &end, left.clamp(1, MAX_LIST_BATCH) as usize)?;
        // Cells that have just been deleted count for little.
        left = left.saturating_sub(cells.len().max(1) as u64);
        for name in cells.iter().map(|cell| cell.slice(prefix.len() + SCAN_HASH_BYTES..)) {
            if scan.wants(db, &name)?
                && db.may_access(&name, Need::Any)
                && (!must_load || is_listed(db, &name, scan.kind)?)
            {
                names.push(name);
            }
        }
        let Some(next) = next else { break };
        if left == 0 && !next[prefix.len()..].starts_with(&start) {
            return Ok((names, Some(cursor_of(&next[prefix.len()..]))));
        }
        from = next;
    }
    Ok((names, None))
}

fn is_listed(db: &mut Db, name: &Bytes, kind: Option<&Bytes>) -> Result<bool> {
    let found = if db.check_key_access(name).is_ok() { db.find(name)? } else { db.peek(name)? };
    Ok(found.is_some_and(|o| kind.is_none_or(|k| k.eq_ignore_ascii_case(o.kind.name().as_bytes()))))
}

fn flush(db: &mut Db, args: &mut Args<'_>, numbers: std::ops::Range<u32>) -> Result<Reply> {
    args.one_of(&["async", "sync"]);
    args.end()?;
    for number in numbers {
        db.with_db(number, |db| touch_all(db).and_then(|()| db.flush()))?;
    }
    Ok(Reply::OK)
}

/// Deletes all keys and libraries.
pub(crate) fn delete_everything(db: &mut Db) -> Result<()> {
    for number in 0..DATABASES {
        db.with_db(number, |db| touch_all(db).and_then(|()| db.flush()))?;
    }
    (db.header.scripts, db.lua) = (db.header.new_ids(1), None);
    db.delete_tree(LIBRARIES)
}

fn swap(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let mut index = || args.int().ok().filter(|number| i32::try_from(*number).is_ok());
    let a = index().ok_or("ERR invalid first DB index")?;
    let b = index().ok_or("ERR invalid second DB index")?;
    let both = [database(a)?, database(b)?];
    if a != b {
        both.iter().try_for_each(|number| db.with_db(*number, touch_all))?;
        db.header.databases.0.swap(a as usize, b as usize);
        db.mark_header_changed();
        both.iter().try_for_each(|number| db.with_db(*number, touch_all))?;
    }
    Ok(Reply::OK)
}

/// Marks every key of the selected database as modified.
fn touch_all(db: &mut Db) -> Result<()> {
    check_database(db)?;
    if let Some(holder) = db.lent.values().next() {
        return Err(Halt::Locked(*holder).into());
    }
    (db.all_keys_touched, db.is_flushed) = (true, true);
    for name in db.watches.names_in(db.caller.db) {
        if db.peek(&name)?.is_some() {
            db.touch(&name);
        }
    }
    Ok(())
}

fn select(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    db.caller.db = database(args.int()?)?;
    Ok(Reply::OK)
}

fn ping(_: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    Ok(match args.rest {
        [] => Reply::status("PONG"),
        [word] => word.clone().into(),
        _ => args.spec.wrong_arity(),
    })
}

fn time(db: &mut Db, _: &mut Args<'_>) -> Result<Reply> {
    Ok(Reply::array([db.now() / 1000, db.now() % 1000 * 1000].map(|part| part.to_string())))
}

/// The subset of `INFO` that scripts get.
fn info(_: &mut Db, _: &mut Args<'_>) -> Result<Reply> {
    let (redis, valkey) = (synod_resp::REDIS_VERSION, synod_resp::VALKEY_VERSION);
    Ok(Reply::text(format!(
        "# Server\r\nredis_version:{redis}\r\nvalkey_version:{valkey}\r\n\r\n# Replication\r\nrole:master\r\n"
    )))
}

const MAX_LIST_BATCH: u64 = 1024;
const RANDOM_KEY_CANDIDATES: u64 = 16;
