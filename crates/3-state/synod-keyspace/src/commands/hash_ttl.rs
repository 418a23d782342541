//! The TTL of the fields of hashes, with the commands of Redis 7.4.

use bytes::Bytes;
use synod_resp::Reply;

use super::args::{Args, Family};
use super::expiry::{CONDITIONS, Unit, allows};
use super::hashes::{Field, FieldEntry};
use crate::db::{Db, EventClass};
use crate::error::{Result, ensure};
use crate::kind::Kind;

pub(super) const COMMANDS: Family = &[
    ("hexpire", |db, args| expire(db, args, Unit::Seconds)),
    ("hpexpire", |db, args| expire(db, args, Unit::Millis)),
    ("hexpireat", |db, args| expire(db, args, Unit::AtSecond)),
    ("hpexpireat", |db, args| expire(db, args, Unit::AtMilli)),
    ("httl", |db, args| get_ttl(db, args, Unit::Seconds)),
    ("hpttl", |db, args| get_ttl(db, args, Unit::Millis)),
    ("hexpiretime", |db, args| get_ttl(db, args, Unit::AtSecond)),
    ("hpexpiretime", |db, args| get_ttl(db, args, Unit::AtMilli)),
    ("hpersist", persist),
];

/// A number for each of `FIELDS n field..`: -2 for one that is not there.
fn each(
    db: &mut Db,
    name: &Bytes,
    args: &mut Args<'_>,
    work: impl Fn(&mut Db, &FieldEntry<'_>, &Field) -> Result<i64>,
) -> Result<Vec<i64>> {
    let hash = db.open(name, Kind::Hash)?;
    let missing = "ERR Mandatory argument FIELDS is missing or not at the right position";
    ensure(args.flag("fields"), missing)?;
    let count = args.at_least(1, "ERR Parameter `numFields` should be greater than 0")? as usize;
    let other = "ERR The `numfields` parameter must match the number of arguments";
    ensure(count == args.rest.len(), other)?;
    let Some(hash) = hash else { return Ok(vec![-2; count]) };
    let one = |member: &Bytes| {
        let entry = FieldEntry::find(db, name, hash, member)?;
        entry.field.as_ref().map_or(Ok(-2), |field| work(db, &entry, field))
    };
    args.rest.iter().map(one).collect()
}

fn expire(db: &mut Db, args: &mut Args<'_>, unit: Unit) -> Result<Reply> {
    let (name, time, condition) = (args.word()?, args.int()?, args.one_of(&CONDITIONS));
    ensure(time >= 0, "ERR invalid expire time, must be >= 0")?;
    let at = unit.to_unix_ms(db, args, time)?;
    let done = each(db, name, args, |db, entry, field| match condition {
        Some(condition) if !allows(condition, field.expires_at, at) => Ok(0),
        _ if at as u64 <= db.expiry_time() => entry.delete(db).map(|_| 2),
        _ => entry.put(db, &field.value, Some(at as u64)).map(|()| 1),
    })?;
    if let Some(hash) = db.find(name)?.filter(|_| done.iter().any(|code| *code > 0)) {
        db.signal_modified(
            name,
            EventClass::Hash,
            if done.contains(&2) { "hdel" } else { "hexpire" },
        );
        db.delete_if_empty(name, hash)?;
    }
    Ok(Reply::array(done))
}

fn get_ttl(db: &mut Db, args: &mut Args<'_>, unit: Unit) -> Result<Reply> {
    let (zero, step) = unit.scale(db);
    let left = |at: u64| at.saturating_sub(zero).div_ceil(step) as i64;
    each(db, args.word()?, args, |_, _, field| Ok(field.expires_at.map_or(-1, left)))
        .map(Reply::array)
}

fn persist(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let name = args.word()?;
    let done = each(db, name, args, |db, entry, field| match field.expires_at {
        Some(_) => entry.put(db, &field.value, None).map(|()| 1),
        None => Ok(-1),
    })?;
    if done.contains(&1) {
        db.signal_modified(name, EventClass::Hash, "hpersist");
    }
    Ok(Reply::array(done))
}
