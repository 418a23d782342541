//! The TTL of keys.

use bytes::Bytes;
use synod_resp::commands::shown;
use synod_resp::{Reply, number};

use super::{Args, Family};
use crate::db::{Class, Db};
use crate::fail::{Fail, NOT_INT, Result, demand};

pub(super) const COMMANDS: Family = &[
    ("expire", |db, args| expire(db, args, Unit::Seconds)),
    ("pexpire", |db, args| expire(db, args, Unit::Millis)),
    ("expireat", |db, args| expire(db, args, Unit::AtSecond)),
    ("pexpireat", |db, args| expire(db, args, Unit::AtMilli)),
    ("ttl", |db, args| tell(db, args, Unit::Seconds)),
    ("pttl", |db, args| tell(db, args, Unit::Millis)),
    ("expiretime", |db, args| tell(db, args, Unit::AtSecond)),
    ("pexpiretime", |db, args| tell(db, args, Unit::AtMilli)),
    ("persist", |db, args| Ok(persist(db, args.word()?)?.into())),
];

/// How a time is said.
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

    /// Where it counts from, and its milliseconds.
    pub fn scale(self, db: &Db) -> (u64, u64) {
        match self {
            Unit::Seconds => (db.now(), 1000),
            Unit::Millis => (db.now(), 1),
            Unit::AtSecond => (0, 1000),
            Unit::AtMilli => (0, 1),
        }
    }

    /// In milliseconds since 1970.
    pub fn moment(self, db: &Db, args: &Args<'_>, time: i64) -> Result<i64> {
        let (zero, step) = self.scale(db);
        let at = time.checked_mul(step as i64).and_then(|ms| ms.checked_add(zero as i64));
        at.ok_or_else(|| invalid(args))
    }

    /// The same of a word that must be above 0.
    pub fn positive(self, db: &Db, args: &Args<'_>, word: &[u8]) -> Result<u64> {
        match number::int(word).ok_or(NOT_INT)? {
            time @ 1.. => Ok(self.moment(db, args, time)? as u64),
            _ => Err(invalid(args)),
        }
    }
}

pub(super) const CONDITIONS: [&str; 4] = ["nx", "xx", "gt", "lt"];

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
    let given = Vec::from_iter(std::iter::from_fn(|| args.one_of(&CONDITIONS)));
    if let Some(other) = args.rest.first() {
        return Err(format!("ERR Unsupported option {}", shown(other)).into());
    }
    let [nx, xx, gt, lt] = CONDITIONS.map(|word| given.contains(&word));
    let clash = "ERR NX and XX, GT or LT options at the same time are not compatible";
    demand(!(nx && (xx || gt || lt)), clash)?;
    demand(!(gt && lt), "ERR GT and LT options at the same time are not compatible")?;
    let at = unit.moment(db, args, number::int(time).ok_or(NOT_INT)?)?;
    let holds = db.find(name)?.is_some_and(|o| given.iter().all(|c| allows(c, o.expires_at, at)));
    if holds {
        set(db, name, at)?;
    }
    Ok(holds.into())
}

/// Of a key that was found.
pub(super) fn set(db: &mut Db, name: &Bytes, at: i64) -> Result<()> {
    if at <= db.now() as i64 {
        return db.delete(name).map(drop);
    }
    db.changed(name, Class::Generic, "expire");
    db.amend(name, |object| object.expires_at = Some(at as u64))
}

pub(super) fn persist(db: &mut Db, name: &Bytes) -> Result<bool> {
    let had_one = db.find(name)?.is_some_and(|object| object.expires_at.is_some());
    if had_one {
        db.amend(name, |object| object.expires_at = None)?;
        db.changed(name, Class::Generic, "persist");
    }
    Ok(had_one)
}

fn tell(db: &mut Db, args: &mut Args<'_>, unit: Unit) -> Result<Reply> {
    let (zero, step) = unit.scale(db);
    let left = |at: u64| ((at - zero + step / 2) / step) as i64;
    Ok(Reply::Int(db.find(args.word()?)?.map_or(-2, |object| object.expires_at.map_or(-1, left))))
}

fn invalid(args: &Args<'_>) -> Fail {
    format!("ERR invalid expire time in '{}' command", args.spec.name).into()
}
