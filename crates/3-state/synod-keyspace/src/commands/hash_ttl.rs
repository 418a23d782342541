//! The TTL of the fields of hashes, with the commands of Redis 7.4.

use bytes::Bytes;
use synod_resp::Reply;

use super::expiry::{CONDITIONS, Unit, allows};
use super::hashes::{Field, Place};
use super::{Args, Family};
use crate::db::{Class, Db, Kind, Object};
use crate::fail::{Result, demand};

pub(super) const COMMANDS: Family = &[
    ("hexpire", |db, args| expire(db, args, Unit::Seconds)),
    ("hpexpire", |db, args| expire(db, args, Unit::Millis)),
    ("hexpireat", |db, args| expire(db, args, Unit::AtSecond)),
    ("hpexpireat", |db, args| expire(db, args, Unit::AtMilli)),
    ("httl", |db, args| tell(db, args, Unit::Seconds)),
    ("hpttl", |db, args| tell(db, args, Unit::Millis)),
    ("hexpiretime", |db, args| tell(db, args, Unit::AtSecond)),
    ("hpexpiretime", |db, args| tell(db, args, Unit::AtMilli)),
    ("hpersist", persist),
];

/// Deletes fields whose time is over, at most so many.
pub(crate) fn expire_fields(db: &mut Db, name: &Bytes, hash: Object, most: u64) -> Result<()> {
    let (deadlines, now, began) = (hash.second_tree(), db.now().to_be_bytes(), db.spent);
    for _ in 0..deadlines.rank(db, &now)?.min(most) {
        let Some(first) = deadlines.at(db, 0)? else { break };
        hash.tree().remove(db, &first.key[now.len()..])?;
        deadlines.remove_ranks(db, 0..1)?;
        // Large fields count for many.
        if ((db.spent - began) / FIELD_BYTES) as u64 > most {
            break;
        }
    }
    note_first(db, name, hash)?;
    db.changed(name, Class::Hash, "hexpired");
    db.delete_if_empty(name, hash)
}

/// Tells the key when its first field expires.
pub(super) fn note_first(db: &mut Db, name: &Bytes, hash: Object) -> Result<()> {
    let first = hash.second_tree().at(db, 0)?;
    let at = first.and_then(|item| item.key.first_chunk().copied().map(u64::from_be_bytes));
    db.amend(name, |object| object.fields_expire_at = at)
}

/// A number for each of `FIELDS n field..`: -2 for one that is not there.
fn each(
    db: &mut Db,
    name: &Bytes,
    args: &mut Args<'_>,
    work: impl Fn(&mut Db, &Place<'_>, &Field) -> Result<i64>,
) -> Result<Vec<i64>> {
    let hash = db.open(name, Kind::Hash)?;
    let missing = "ERR Mandatory argument FIELDS is missing or not at the right position";
    demand(args.flag("fields"), missing)?;
    let count = args.at_least(1, "ERR Parameter `numFields` should be greater than 0")? as usize;
    let other = "ERR The `numfields` parameter must match the number of arguments";
    demand(count == args.rest.len(), other)?;
    let Some(hash) = hash else { return Ok(vec![-2; count]) };
    let one = |member: &Bytes| {
        let place = Place::find(db, name, hash, member)?;
        place.field.as_ref().map_or(Ok(-2), |field| work(db, &place, field))
    };
    args.rest.iter().map(one).collect()
}

fn expire(db: &mut Db, args: &mut Args<'_>, unit: Unit) -> Result<Reply> {
    let (name, time, condition) = (args.word()?, args.int()?, args.one_of(&CONDITIONS));
    demand(time >= 0, "ERR invalid expire time, must be >= 0")?;
    let at = unit.moment(db, args, time)?;
    let done = each(db, name, args, |db, place, field| match condition {
        Some(condition) if !allows(condition, field.expires_at, at) => Ok(0),
        _ if at as u64 <= db.now() => place.delete(db).map(|_| 2),
        _ => place.put(db, &field.value, Some(at as u64)).map(|()| 1),
    })?;
    if let Some(hash) = db.find(name)?.filter(|_| done.iter().any(|code| *code > 0)) {
        db.changed(name, Class::Hash, if done.contains(&2) { "hdel" } else { "hexpire" });
        db.delete_if_empty(name, hash)?;
    }
    Ok(Reply::array(done))
}

fn tell(db: &mut Db, args: &mut Args<'_>, unit: Unit) -> Result<Reply> {
    let (zero, step) = unit.scale(db);
    let left = |at: u64| at.saturating_sub(zero).div_ceil(step) as i64;
    each(db, args.word()?, args, |_, _, field| Ok(field.expires_at.map_or(-1, left)))
        .map(Reply::array)
}

fn persist(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let name = args.word()?;
    let done = each(db, name, args, |db, place, field| match field.expires_at {
        Some(_) => place.put(db, &field.value, None).map(|()| 1),
        None => Ok(-1),
    })?;
    if done.contains(&1) {
        db.changed(name, Class::Hash, "hpersist");
    }
    Ok(Reply::array(done))
}

const FIELD_BYTES: usize = 4096;
