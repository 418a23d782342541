//! The hash commands that take `FIELDS`. Most of them set or read the TTL of fields.

use bytes::Bytes;
use synod_resp::Reply;

use super::args::{Args, Family};
use super::expiry::{Unit, allows, conditions};
use super::hashes::{self, Field, FieldEntry};
use super::write_options::Options;
use crate::db::{Db, EventClass};
use crate::error::{Result, SYNTAX, ensure};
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
    ("hgetex", get_and_expire),
    ("hgetdel", get_and_delete),
    ("hsetex", set),
];

/// Splits the remaining words into the options, and the fields of `width` words each. As in Redis 8, whose
/// replication keeps the client's order, options may also follow the fields.
fn split<'a>(args: &mut Args<'a>, width: usize) -> Result<(Vec<Bytes>, &'a [Bytes])> {
    let at = args.rest.iter().position(|word| word.eq_ignore_ascii_case(b"fields"));
    let before = args.some(at.ok_or(WRONG_COUNT)?)?;
    let fields = leading_fields(args, width)?;
    let is_option = |words: &[&'static str]| args.clone().one_of(words).is_some();
    ensure(
        !args.has_more() || is_option(SET_OPTIONS) || is_option(&["gt", "lt", "persist"]),
        WRONG_COUNT,
    )?;
    Ok(([before, args.rest].concat(), fields))
}

/// For a command without options.
fn only_fields<'a>(args: &mut Args<'a>) -> Result<&'a [Bytes]> {
    let fields = leading_fields(args, 1)?;
    ensure(!args.has_more(), WRONG_COUNT).map(|()| fields)
}

/// `FIELDS count field..`
fn leading_fields<'a>(args: &mut Args<'a>, width: usize) -> Result<&'a [Bytes]> {
    ensure(args.flag("fields"), SYNTAX)?;
    ensure(args.has_more(), WRONG_COUNT)?;
    let length = (args.int()?.max(0) as usize).saturating_mul(width);
    ensure((1..=args.rest.len()).contains(&length), WRONG_COUNT)?;
    args.some(length)
}

/// Returns a field's reply, and the event if it has changed the field.
type Work<'a> =
    &'a dyn Fn(&mut Db, &FieldEntry<'_>, &Field) -> Result<(Reply, Option<&'static str>)>;

/// Runs `work` on the fields that exist. The others get the reply `missing`.
fn each(
    db: &mut Db,
    name: &Bytes,
    members: &[Bytes],
    missing: Reply,
    work: Work<'_>,
) -> Result<Reply> {
    let (mut replies, mut last_event) = (vec![missing; members.len()], None);
    let Some(hash) = db.open(name, Kind::Hash)? else { return Ok(Reply::Array(replies)) };
    for (member, reply) in members.iter().zip(&mut replies) {
        let entry = FieldEntry::find(db, name, hash, member)?;
        if let Some(field) = &entry.field {
            let (own, event) = work(db, &entry, field)?;
            (*reply, last_event) = (own, event.or(last_event));
        }
    }
    if let Some(event) = last_event {
        db.signal_modified(name, EventClass::Hash, event);
        db.delete_if_empty(name, hash)?;
    }
    Ok(Reply::Array(replies))
}

/// Writes a field, or deletes it if the deadline has passed. Returns the event for a change of its TTL.
fn put(db: &mut Db, entry: &FieldEntry<'_>, value: &[u8], at: Option<u64>) -> Result<&'static str> {
    if at.is_some_and(|at| at <= db.expiry_time()) {
        db.counters.expired_fields += 1;
        return entry.delete(db).map(|_| EXPIRED);
    }
    entry.put(db, value, at).map(|()| if at.is_some() { "hexpire" } else { "hpersist" })
}

fn expire(db: &mut Db, args: &mut Args<'_>, unit: Unit) -> Result<Reply> {
    let (name, time, (options, members)) = (args.word()?, args.word()?, split(args, 1)?);
    let given = conditions(&mut Args { rest: &options, ..*args })?;
    let at = unit.at_least(0, db, args, time)?;
    each(db, name, members, NO_FIELD, &|db, entry, field| {
        if !given.iter().all(|condition| allows(condition, field.expires_at, at as i64)) {
            return Ok((Reply::Int(0), None));
        }
        let event = put(db, entry, &field.value, Some(at))?;
        Ok((Reply::Int(if event == EXPIRED { 2 } else { 1 }), Some(event)))
    })
}

fn get_ttl(db: &mut Db, args: &mut Args<'_>, unit: Unit) -> Result<Reply> {
    let (zero, step) = unit.scale(db);
    let left = |at: u64| ((at.saturating_sub(zero) + step / 2) / step) as i64;
    each(db, args.word()?, only_fields(args)?, NO_FIELD, &|_, _, field| {
        Ok((Reply::Int(field.expires_at.map_or(-1, left)), None))
    })
}

fn persist(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    each(db, args.word()?, only_fields(args)?, NO_FIELD, &|db, entry, field| {
        Ok(match field.expires_at {
            Some(_) => (Reply::Int(1), Some(put(db, entry, &field.value, None)?)),
            None => (Reply::Int(-1), None),
        })
    })
}

fn get_and_expire(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let (name, (words, members)) = (args.word()?, split(args, 1)?);
    let allowed = ["ex", "px", "exat", "pxat", "persist"];
    let options = Options::read(db, &mut Args { rest: &words, ..*args }, &allowed, 0)?;
    each(db, name, members, Reply::Nil, &|db, entry, field| {
        let changes = options.ttl.is_some() && options.expires_at.or(field.expires_at).is_some();
        let event = changes.then(|| put(db, entry, &field.value, options.expires_at));
        Ok((field.value.clone().into(), event.transpose()?))
    })
}

fn get_and_delete(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let (name, members, mut values) = (args.word()?, only_fields(args)?, Vec::new());
    hashes::delete(db, name, members, &mut |value| values.push(Reply::from(value)))?;
    values.resize(members.len(), Reply::Nil);
    Ok(Reply::Array(values))
}

/// Sets all fields or none.
fn set(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let (name, (words, fields)) = (args.word()?, split(args, 2)?);
    let options = Options::read(db, &mut Args { rest: &words, ..*args }, SET_OPTIONS, 0)?;
    let ((pairs, _), found) = (fields.as_chunks::<2>(), db.open(name, Kind::Hash)?);
    let needs_fields = options.field_condition == Some("fxx");
    if !options.allow_key(found.is_some()) || (needs_fields && found.is_none()) {
        return Ok(false.into());
    }
    let hash = found.map_or_else(|| db.create_key(name, Kind::Hash), Ok)?;
    for [member, _] in pairs.iter().filter(|_| options.field_condition.is_some()) {
        if FieldEntry::find(db, name, hash, member)?.field.is_some() != needs_fields {
            return Ok(false.into());
        }
    }
    for [member, value] in pairs {
        let entry = FieldEntry::find(db, name, hash, member)?;
        match options.expires_at {
            None => entry.put(db, value, options.deadline(entry.expires_at()))?,
            at => put(db, &entry, value, at).map(drop)?,
        }
    }
    db.signal_modified(name, EventClass::Hash, "hset");
    if options.expires_at.is_some() {
        db.notify(name, EventClass::Hash, "hexpire");
    }
    if options.is_past(db) {
        db.notify(name, EventClass::Hash, EXPIRED);
        db.delete_if_empty(name, hash)?;
    }
    Ok(true.into())
}

const SET_OPTIONS: &[&str] = &["ex", "px", "exat", "pxat", "keepttl", "fnx", "fxx", "nx", "xx"];
const EXPIRED: &str = "hexpired";
const NO_FIELD: Reply = Reply::Int(-2);
const WRONG_COUNT: &str =
    "ERR numfields should be greater than 0 and match the provided number of fields";
