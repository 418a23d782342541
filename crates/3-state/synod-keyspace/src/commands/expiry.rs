//! The TTL of keys.

use bytes::Bytes;
use synod_resp::commands::printable;
use synod_resp::{Reply, number};

use super::args::{Args, Family};
use crate::db::{Db, EventClass};
use crate::error::{CommandError, NOT_INT, Result, ensure};
use crate::merging::Write;

pub(super) const COMMANDS: Family = &[
    ("expire", |db, args| expire(db, args, Unit::Seconds)),
    ("pexpire", |db, args| expire(db, args, Unit::Millis)),
    ("expireat", |db, args| expire(db, args, Unit::AtSecond)),
    ("pexpireat", |db, args| expire(db, args, Unit::AtMilli)),
    ("ttl", |db, args| get_ttl(db, args, Unit::Seconds)),
    ("pttl", |db, args| get_ttl(db, args, Unit::Millis)),
    ("expiretime", |db, args| get_ttl(db, args, Unit::AtSecond)),
    ("pexpiretime", |db, args| get_ttl(db, args, Unit::AtMilli)),
    ("persist", |db, args| Ok(persist(db, args.word()?)?.into())),
];

/// The unit and origin of a time argument.
#[derive(Clone, Copy)]
pub(super) enum Unit {
    Seconds,
    Millis,
    AtSecond,
    AtMilli,
}

impl Unit {
    pub fn named(option: &str) -> Option<Unit> {
        match option {
            "ex" => Some(Unit::Seconds),
            "px" => Some(Unit::Millis),
            "exat" => Some(Unit::AtSecond),
            "pxat" => Some(Unit::AtMilli),
            _ => None,
        }
    }

    /// The origin in Unix milliseconds, and the milliseconds per unit.
    pub fn scale(self, db: &Db) -> (u64, u64) {
        match self {
            Unit::Seconds => (db.now(), 1000),
            Unit::Millis => (db.now(), 1),
            Unit::AtSecond => (0, 1000),
            Unit::AtMilli => (0, 1),
        }
    }

    pub fn to_unix_ms(self, db: &Db, args: &Args<'_>, time: i64) -> Result<i64> {
        let (zero, step) = self.scale(db);
        let at = time.checked_mul(step as i64).and_then(|ms| ms.checked_add(zero as i64));
        at.ok_or_else(|| invalid(args))
    }

    /// Like `to_unix_ms`, for an argument with a lower bound: 1 for strings, and 0 for hash fields.
    pub fn at_least(self, least: i64, db: &Db, args: &Args<'_>, word: &[u8]) -> Result<u64> {
        match number::int(word).ok_or(NOT_INT)? {
            time if time >= least => Ok(self.to_unix_ms(db, args, time)? as u64),
            _ => Err(invalid(args)),
        }
    }
}

const CONDITIONS: [&str; 4] = ["nx", "xx", "gt", "lt"];

/// Reads all remaining words.
pub(super) fn conditions(args: &mut Args<'_>) -> Result<Vec<&'static str>> {
    let given = Vec::from_iter(std::iter::from_fn(|| args.one_of(&CONDITIONS)));
    if let Some(other) = args.rest.first() {
        return Err(format!("ERR Unsupported option {}", printable(other)).into());
    }
    let [nx, xx, gt, lt] = CONDITIONS.map(|word| given.contains(&word));
    let clash = "ERR NX and XX, GT or LT options at the same time are not compatible";
    ensure(!(nx && (xx || gt || lt)), clash)?;
    ensure(!(gt && lt), "ERR GT and LT options at the same time are not compatible")?;
    Ok(given)
}

/// No TTL counts as endless.
pub(super) fn allows(condition: &str, old: Option<u64>, new: i64) -> bool {
    match condition {
        "nx" => old.is_none(),
        "xx" => old.is_some(),
        "gt" => old.is_some_and(|old| new > old as i64),
        _ => old.is_none_or(|old| new < old as i64),
    }
}

fn expire(db: &mut Db, args: &mut Args<'_>, unit: Unit) -> Result<Reply> {
    let (name, time) = (args.word()?, args.word()?);
    let given = conditions(args)?;
    let at = unit.to_unix_ms(db, args, number::int(time).ok_or(NOT_INT)?)?;
    let holds = db.find(name)?.is_some_and(|o| given.iter().all(|c| allows(c, o.expires_at, at)));
    if holds {
        set(db, name, at)?;
    }
    Ok(holds.into())
}

/// The key must exist.
pub(super) fn set(db: &mut Db, name: &Bytes, at: i64) -> Result<()> {
    if at <= db.expiry_time() as i64 {
        return db.delete_as_expired(name);
    }
    db.report(name, || Write::Deadline(Some(at as u64)));
    db.signal_modified(name, EventClass::Generic, "expire");
    db.update_object(name, |object| object.expires_at = Some(at as u64))
}

pub(super) fn persist(db: &mut Db, name: &Bytes) -> Result<bool> {
    let had_one = db.find(name)?.is_some_and(|object| object.expires_at.is_some());
    if had_one {
        db.update_object(name, |object| object.expires_at = None)?;
        db.report(name, || Write::Deadline(None));
        db.signal_modified(name, EventClass::Generic, "persist");
    }
    Ok(had_one)
}

fn get_ttl(db: &mut Db, args: &mut Args<'_>, unit: Unit) -> Result<Reply> {
    let (zero, step) = unit.scale(db);
    let left = |at: u64| ((at - zero + step / 2) / step) as i64;
    Ok(Reply::Int(db.find(args.word()?)?.map_or(-2, |object| object.expires_at.map_or(-1, left))))
}

fn invalid(args: &Args<'_>) -> CommandError {
    format!("ERR invalid expire time in '{}' command", args.spec.name).into()
}
