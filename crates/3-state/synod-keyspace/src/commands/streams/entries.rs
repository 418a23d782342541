//! The commands that add, show and delete entries.

use synod_resp::Reply;

use super::id::Id;
use super::stream::Stream;
use super::syntax::ALL;
use super::trim::Trim;
use crate::commands::args::Args;
use crate::db::{Db, EventClass};
use crate::error::{NO_KEY, Result, ensure};

/// The id that `XADD` is asked for.
#[derive(Clone, Copy, PartialEq)]
enum IdSpec {
    Any,
    Within(u64),
    Exactly(Id),
}

impl IdSpec {
    fn parse(word: &[u8]) -> Result<IdSpec> {
        Ok(match word {
            b"*" => IdSpec::Any,
            [ms @ .., b'-', b'*'] if !ms.contains(&b'-') => IdSpec::Within(Id::parse(ms)?.ms),
            _ => IdSpec::Exactly(Id::parse(word)?),
        })
    }

    fn after(self, last: Id, now: u64) -> Result<Id> {
        let full = "ERR The stream has exhausted the last possible ID, unable to add more items";
        let least = last.next().ok_or(full)?;
        let id = match self {
            IdSpec::Any => least.max(Id { ms: now, seq: 0 }),
            IdSpec::Within(ms) if ms == least.ms => least,
            IdSpec::Within(ms) => Id { ms, seq: 0 },
            IdSpec::Exactly(id) => id,
        };
        let low =
            "ERR The ID specified in XADD is equal or smaller than the target stream top item";
        ensure(id >= least, low).map(|()| id)
    }
}

pub(super) fn add(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let (name, mut trim, mut may_make) = (args.word()?, Trim::default(), true);
    loop {
        if args.flag("nomkstream") {
            may_make = false;
        } else if !trim.take(args)? {
            break;
        }
    }
    let refusal = "ERR Synod does not support the options IDMP and IDMPAUTO";
    ensure(args.one_of(&["idmp", "idmpauto"]).is_none(), refusal)?;
    let wanted = args.word().map_or(Ok(IdSpec::Any), |word| IdSpec::parse(word))?;
    trim.check(db, false)?;
    if args.pairs()?.is_empty() {
        return Ok(args.spec.wrong_arity());
    }
    let zero = "ERR The ID specified in XADD must be greater than 0-0";
    ensure(wanted != IdSpec::Exactly(Id::ZERO), zero)?;
    let mut stream = match Stream::open(db, name)? {
        Some(stream) => stream,
        None if may_make => Stream::create_key(db, name)?,
        None => return Ok(Reply::Nil),
    };
    let id = wanted.after(stream.counters.last_id, db.now())?;
    stream.append(db, id, args.rest)?;
    stream.counters.last_id = id;
    stream.counters.added += 1;
    stream.save(db)?;
    db.signal_modified(name, EventClass::Stream, "xadd");
    if trim.apply(db, &stream)? > 0 {
        db.notify(name, EventClass::Stream, "xtrim");
    }
    Ok(id.into())
}

pub(super) fn trim(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let (name, mut trim) = (args.word()?, Trim::default());
    while trim.take(args)? {}
    args.end().and(trim.check(db, true))?;
    let count = Stream::open(db, name)?.map_or(Ok(0), |stream| trim.apply(db, &stream))?;
    if count > 0 {
        db.signal_modified(name, EventClass::Stream, "xtrim");
    }
    Ok(count.into())
}

pub(super) fn delete(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let (name, mut count) = (args.word()?, 0);
    let Some(mut stream) = Stream::open(db, name)? else { return Ok(Reply::Int(0)) };
    for word in args.rest {
        count += i64::from(stream.delete(db, Id::parse(word)?)?);
    }
    if count > 0 {
        stream.save(db)?;
        db.signal_modified(name, EventClass::Stream, "xdel");
    }
    Ok(Reply::Int(count))
}

pub(super) fn range(db: &mut Db, args: &mut Args<'_>, is_backwards: bool) -> Result<Reply> {
    let (name, from, to) = (args.word()?, args.word()?, args.word()?);
    let (first, last) = if is_backwards { (to, from) } else { (from, to) };
    let (ids, mut count) = ((Id::parse_start(first)?, Id::parse_end(last)?), ALL);
    while args.flag("count") {
        count = args.int()?.max(0) as u64;
    }
    args.end()?;
    Ok(match Stream::open(db, name)? {
        None => Reply::Array(Vec::new()),
        Some(_) if count == 0 => Reply::NilArray,
        Some(stream) if is_backwards => Reply::array(stream.newest(db, ids, count)?),
        Some(stream) => Reply::array(stream.oldest(db, ids, count)?),
    })
}

pub(super) fn set_id(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let (name, id) = (args.word()?, Id::parse(args.word()?)?);
    let smaller = |what, than| format!("ERR The {what} specified in XSETID is smaller than {than}");
    let (mut added, mut deleted_id) = (None, Id::ZERO);
    while let Some(option) = args.one_of(&["entriesadded", "maxdeletedid"]) {
        if option == "entriesadded" {
            added = Some(u64::try_from(args.int()?).or(Err("ERR entries_added must be positive"))?);
        } else {
            deleted_id = Id::parse(args.word()?)?;
            ensure(deleted_id <= id, smaller("ID", "the provided max_deleted_entry_id"))?;
        }
    }
    args.end()?;
    let mut stream = Stream::open(db, name)?.ok_or(NO_KEY)?;
    ensure(id >= stream.counters.deleted_id, smaller("ID", "current max_deleted_entry_id"))?;
    let is_highest = stream.last(db)?.is_none_or(|last| last.id <= id);
    ensure(is_highest, smaller("ID", "the target stream top item"))?;
    let added = added.unwrap_or(stream.counters.added);
    ensure(added >= stream.entries.len(db)?, smaller("entries_added", "the target stream length"))?;
    (stream.counters.last_id, stream.counters.added) = (id, added);
    if deleted_id != Id::ZERO {
        stream.counters.deleted_id = deleted_id;
    }
    stream.save(db)?;
    db.notify(name, EventClass::Stream, "xsetid");
    Ok(Reply::OK)
}
