//! All keys of a database, as far as this partition has them; and what scripts may ask of the server.

use bytes::Bytes;
use synod_resp::Reply;
use synod_resp::limits::DATABASES;

use super::members::Scan;
use super::{Args, Family};
use crate::db::{Db, cells_of};
use crate::fail::{Halt, Result, demand};
use crate::hashing::{ORDER_BYTES, cursor_of, order_at};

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
];

pub(super) fn database(number: i64) -> Result<u32> {
    let refusal = "ERR value is out of range, value must between -2147483648 and 2147483647";
    demand(i32::try_from(number).is_ok(), refusal)?;
    let is_one = (0..i64::from(DATABASES)).contains(&number);
    demand(is_one, "ERR DB index is out of range").map(|()| number as u32)
}

fn keys(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let all = Scan { cursor: 0, count: u64::MAX, pattern: Some(args.word()?), kind: None };
    Ok(Reply::array(page(db, &all)?.0))
}

/// Above the bits of an order, a cursor has its partition's place.
fn scan(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let (names, next) = page(db, &Scan::read(args)?)?;
    let place = if next.is_some() { db.place } else { (db.place + 1) % db.partitions };
    let cursor = u64::from(place) << synod_resp::slot::CURSOR_BITS | next.unwrap_or(0);
    Ok(Reply::Array(vec![cursor.to_string().into(), Reply::array(names)]))
}

fn random_key(db: &mut Db, _: &mut Args<'_>) -> Result<Reply> {
    // Gaps between hashes differ; a draw among some neighbours evens that out.
    let (start, mut names) = (db.dice.u64(..), Vec::new());
    for cursor in [start, 0] {
        let count = NEIGHBOURS.saturating_sub(names.len() as u64);
        let mut next = Some(cursor).filter(|_| count > 0);
        while let Some(cursor) = next {
            let (more, after) = page(db, &Scan { cursor, count, pattern: None, kind: None })?;
            next = after.filter(|_| more.is_empty());
            names.extend(more);
        }
    }
    names.sort();
    names.dedup();
    Ok(db.dice.choice(names).into())
}

/// Names, and the order at which more may come.
fn page(db: &mut Db, scan: &Scan<'_>) -> Result<(Vec<Bytes>, Option<u64>)> {
    let ((prefix, end), start) = (cells_of(db.database().id), order_at(scan.cursor));
    let (mut from, mut left) = (Bytes::from([&prefix[..], &start].concat()), scan.count);
    let must_look = db.database().expiring > 0 || scan.kind.is_some();
    let mut names = Vec::new();
    while db.database().keys > 0 {
        let (cells, next) = db.list(&from, &end, left.clamp(1, LISTED) as usize)?;
        // Cells that have just been deleted count for little.
        left = left.saturating_sub(cells.len().max(1) as u64);
        for name in cells.iter().map(|cell| cell.slice(prefix.len() + ORDER_BYTES..)) {
            if scan.wants(db, &name)? && (!must_look || is_shown(db, &name, scan.kind)?) {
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

fn is_shown(db: &mut Db, name: &Bytes, kind: Option<&Bytes>) -> Result<bool> {
    let found = if db.reach(name).is_ok() { db.find(name)? } else { db.peek(name)? };
    Ok(found.is_some_and(|o| kind.is_none_or(|k| k.eq_ignore_ascii_case(o.kind.name().as_bytes()))))
}

fn flush(db: &mut Db, args: &mut Args<'_>, numbers: std::ops::Range<u32>) -> Result<Reply> {
    args.one_of(&["async", "sync"]);
    args.end()?;
    for number in numbers {
        db.within(number, |db| shake(db).and_then(|()| db.flush()))?;
    }
    Ok(Reply::OK)
}

fn swap(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let mut index = || args.int().ok().filter(|number| i32::try_from(*number).is_ok());
    let a = index().ok_or("ERR invalid first DB index")?;
    let b = index().ok_or("ERR invalid second DB index")?;
    let both = [database(a)?, database(b)?];
    if a != b {
        both.iter().try_for_each(|number| db.within(*number, shake))?;
        db.head.databases.0.swap(a as usize, b as usize);
        db.head_changed();
        both.iter().try_for_each(|number| db.within(*number, shake))?;
    }
    Ok(Reply::OK)
}

/// All keys that the selected database has count as written.
fn shake(db: &mut Db) -> Result<()> {
    if let Some(holder) = db.lent.values().next() {
        return Err(Halt::Locked(*holder).into());
    }
    db.is_shaken = true;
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

/// What a partition knows of it.
fn info(_: &mut Db, _: &mut Args<'_>) -> Result<Reply> {
    let version = synod_resp::REDIS_VERSION;
    Ok(Reply::text(format!(
        "# Server\r\nredis_version:{version}\r\n\r\n# Replication\r\nrole:master\r\n"
    )))
}

const LISTED: u64 = 1024;
const NEIGHBOURS: u64 = 16;
