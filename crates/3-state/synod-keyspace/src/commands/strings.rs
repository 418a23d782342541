//! Strings, and the numbers in them.

use bytes::Bytes;
use synod_resp::{Reply, number};
use xxhash_rust::xxh3::xxh3_64;

use super::args::{Args, Family};
use super::expiry::{self, Unit};
use super::merging::decimal_increment;
use super::write_options::Options;
use crate::db::{Db, EventClass, Object, Refusal};
use crate::error::{NOT_FLOAT, NOT_INT, Result, ensure};
use crate::kind::Kind;
use crate::merging::{Amount, Write};

pub(super) const COMMANDS: Family = &[
    ("get", |db, args| Ok(db.string(args.word()?)?.into())),
    ("set", set),
    ("setnx", |db, args| set_many(db, args, true).map(Reply::from)),
    ("msetnx", |db, args| set_many(db, args, true).map(Reply::from)),
    ("mset", |db, args| set_many(db, args, false).map(|_| Reply::OK)),
    ("msetex", set_many_with_options),
    ("setex", |db, args| set_for(db, args, Unit::Seconds)),
    ("psetex", |db, args| set_for(db, args, Unit::Millis)),
    ("getset", get_and_set),
    ("getdel", get_and_delete),
    ("delifeq", |db, args| delete_if(db, args.word()?, Some(("ifeq", args.word()?)))),
    ("delex", |db, args| {
        let name = args.word()?;
        let options = Options::read(db, args, &["ifeq", "ifne", "ifdeq", "ifdne"], 1)?;
        delete_if(db, name, options.condition.zip(options.operand))
    }),
    ("digest", |db, args| Ok(db.string(args.word()?)?.map(|value| digest(&value)).into())),
    ("getex", get_and_expire),
    ("mget", get_many),
    ("strlen", |db, args| Ok(length(db, args.word()?)?.into())),
    ("getrange", get_range),
    ("substr", get_range),
    ("setrange", set_range),
    ("append", append),
    ("incr", |db, args| add(db, args.word()?, 1)),
    ("decr", |db, args| add(db, args.word()?, -1)),
    ("incrby", |db, args| add(db, args.word()?, args.int()?)),
    ("decrby", |db, args| {
        add(db, args.word()?, args.int()?.checked_neg().ok_or("ERR decrement would overflow")?)
    }),
    ("incrbyfloat", add_float),
];

fn set(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let (name, value) = (args.word()?, args.word()?);
    let allowed = &[
        "nx", "px", "ex", "xx", "get", "exat", "pxat", "keepttl", "fence", "ifeq", "ifne", "ifdeq",
        "ifdne",
    ];
    let options = Options::read(db, args, allowed, 1)?;
    if let Some((command, why)) = options.single_winner() {
        db.refuse_merging(name, command, why)?;
    }
    store(db, name, value, &options)
}

fn set_for(db: &mut Db, args: &mut Args<'_>, unit: Unit) -> Result<Reply> {
    let (name, time, value) = (args.word()?, args.word()?, args.word()?);
    let expires_at = Some(unit.at_least(1, db, args, time)?);
    store(db, name, value, &Options { expires_at, ..Options::default() })
}

fn get_and_set(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    store(db, args.word()?, args.word()?, &Options { gets: true, ..Options::default() })
}

fn store(db: &mut Db, name: &Bytes, value: &Bytes, options: &Options<'_>) -> Result<Reply> {
    let was = options.gets.then(|| db.string(name).map(Reply::from)).transpose()?;
    let old = db.find(name)?;
    let highest = old.map_or(0, |old| old.fence);
    let fence = options.fence.unwrap_or(highest);
    db.caller.needs_commit |= options.fence.is_some();
    if fence < highest {
        return Err(format!("FENCED the token {fence} is older than {highest}").into());
    }
    let holds = match options.condition.zip(options.operand) {
        Some(comparison) => compare(db, name, comparison)?,
        None => options.allow_key(old.is_some()),
    };
    if !holds {
        return Ok(was.unwrap_or(Reply::Nil));
    } else if options.is_past(db) && !db.is_merging(name) {
        // For a merging key, it is still an assignment that competes with those of other sites.
        return db.delete_as_expired(name).map(|()| was.unwrap_or(Reply::OK));
    }
    let expires_at = options.deadline(old.and_then(|old| old.expires_at));
    let new = Object { expires_at, fence, ..db.new_object(Kind::String) };
    db.replace_string(name, old, new, value)?;
    db.report(name, || Write::Set { value: value.clone(), deadline: new.expires_at });
    db.signal_modified(name, EventClass::String, "set");
    if options.expires_at.is_some() {
        db.notify(name, EventClass::Generic, "expire");
    }
    Ok(was.unwrap_or(Reply::OK))
}

fn set_many(db: &mut Db, args: &Args<'_>, only_new: bool) -> Result<bool> {
    let pairs = args.pairs()?;
    for [name, _] in pairs.iter().filter(|_| only_new) {
        if db.find(name)?.is_some() {
            return Ok(false);
        }
    }
    for [name, value] in pairs {
        store(db, name, value, &Options::default())?;
    }
    Ok(true)
}

/// The condition must hold for all keys.
fn set_many_with_options(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let refusal = "ERR invalid numkeys value or out of range";
    let count = i32::try_from(args.at_least(1, refusal)?).or(Err(refusal))?;
    let (pairs, _) = args.some(2 * count as usize)?.as_chunks::<2>();
    let allowed = ["nx", "xx", "ex", "px", "exat", "pxat", "keepttl"];
    let mut options = Options::read(db, args, &allowed, 1)?;
    for [name, _] in pairs {
        if options.condition == Some("nx") {
            db.refuse_merging(name, "MSETEX NX", Refusal::SingleWinner)?;
        }
        if !options.allow_key(db.find(name)?.is_some()) {
            return Ok(false.into());
        }
    }
    options.condition = None;
    for [name, value] in pairs {
        store(db, name, value, &options)?;
    }
    Ok(true.into())
}

/// A missing key equals nothing.
fn compare(db: &mut Db, name: &Bytes, (how, operand): (&str, &Bytes)) -> Result<bool> {
    let is_equal = match db.string(name)? {
        Some(value) if how.starts_with("ifd") => {
            ensure(operand.len() == 16, "ERR must be exactly 16 hexadecimal characters")?;
            operand.eq_ignore_ascii_case(digest(&value).as_bytes())
        }
        value => value.is_some_and(|value| value == *operand),
    };
    Ok(is_equal == how.ends_with("eq"))
}

fn digest(value: &[u8]) -> String {
    format!("{:016x}", xxh3_64(value))
}

fn delete_if(db: &mut Db, name: &Bytes, comparison: Option<(&str, &Bytes)>) -> Result<Reply> {
    let holds = comparison.map_or(Ok(true), |comparison| compare(db, name, comparison))?;
    Ok((holds && db.delete(name)?).into())
}

fn get_and_delete(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let name = args.word()?;
    let value = db.string(name)?;
    db.delete(name).map(|_| value.into())
}

fn get_and_expire(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let name = args.word()?;
    let options = Options::read(db, args, &["ex", "px", "exat", "pxat", "persist"], 1)?;
    let Some(value) = db.string(name)? else { return Ok(Reply::Nil) };
    if let Some(at) = options.expires_at {
        expiry::set(db, name, at as i64)?;
    } else if options.ttl.is_some() {
        expiry::persist(db, name)?;
    }
    Ok(value.into())
}

fn get_many(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let get = |name| match db.find(name)? {
        Some(one) if one.kind == Kind::String => Ok(db.read_string(name, one, 0..u64::MAX)?.into()),
        _ => Ok(Reply::Nil),
    };
    args.rest.iter().map(get).collect::<Result<_>>().map(Reply::Array)
}

fn length(db: &mut Db, name: &Bytes) -> Result<u64> {
    Ok(db.open(name, Kind::String)?.map_or(0, |object| object.length))
}

fn get_range(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let (name, first, last) = (args.word()?, args.int()?, args.int()?);
    let found = db.open(name, Kind::String)?.filter(|_| first >= 0 || first <= last);
    let Some(object) = found else { return Ok("".into()) };
    // Unlike in a list, an index before the start is clamped to it.
    let place = |at: i64| if at < 0 { object.length.saturating_add_signed(at) } else { at as u64 };
    Ok(db.read_string(name, object, place(first)..place(last) + 1)?.into())
}

fn set_range(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let (name, offset, bytes) = (args.word()?, args.int()?, args.word()?);
    ensure(offset >= 0, "ERR offset is out of range")?;
    if bytes.is_empty() {
        return Ok(length(db, name)?.into());
    }
    let length = db.write_string(name, offset as u64, bytes)?;
    db.signal_modified(name, EventClass::String, "setrange");
    Ok(length.into())
}

fn append(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let name = args.word()?;
    let end = length(db, name)?;
    let length = db.write_string(name, end, args.word()?)?;
    db.signal_modified(name, EventClass::String, "append");
    Ok(length.into())
}

/// A missing key is 0.
fn number_in(db: &mut Db, name: &Bytes) -> Result<(Option<Object>, Vec<u8>)> {
    let old = db.open(name, Kind::String)?;
    let text = old.map(|old| db.read_string(name, old, 0..u64::MAX)).transpose()?;
    Ok((old, text.unwrap_or_else(|| b"0".into())))
}

fn add(db: &mut Db, name: &Bytes, more: i64) -> Result<Reply> {
    let (old, text) = number_in(db, name)?;
    let sum = number::int(&text).ok_or(NOT_INT)?.checked_add(more).ok_or(OVERFLOW)?;
    db.update_string(name, old, &number::int_text(sum))?;
    db.report(name, || Write::Increment(Amount::of_int(more)));
    db.signal_modified(name, EventClass::String, "incrby");
    Ok(sum.into())
}

fn add_float(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let (name, more) = (args.word()?, args.word()?);
    let (old, text) = number_in(db, name)?;
    number::float(&text).and(number::float(more)).ok_or(NOT_FLOAT)?;
    let sum = number::decimal_sum(&text, more).ok_or(NOT_FINITE)?;
    db.update_string(name, old, sum.as_bytes())?;
    if db.is_merging(name) {
        let amount = decimal_increment(&text, more, sum.as_bytes())?;
        db.report(name, || Write::Increment(amount));
    }
    db.signal_modified(name, EventClass::String, "incrbyfloat");
    Ok(sum.into())
}

pub(super) const OVERFLOW: &str = "ERR increment or decrement would overflow";
pub(super) const NOT_FINITE: &str = "ERR increment would produce NaN or Infinity";
