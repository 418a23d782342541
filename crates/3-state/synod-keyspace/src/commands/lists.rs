//! Lists: a tree of values without keys.

use bytes::Bytes;
use synod_resp::Reply;

use super::args::{Args, Family, keys_to_try, ranks, timeout, wait};
use super::members::{length, tree_of};
use crate::db::{Db, EventClass};
use crate::error::{NO_KEY, Result, SYNTAX, ensure};
use crate::kind::Kind;
use crate::tree::Tree;
use End::{Left, Right};

pub(super) const COMMANDS: Family = &[
    ("lpush", |db, args| push(db, args.word()?, Left, args.rest)),
    ("rpush", |db, args| push(db, args.word()?, Right, args.rest)),
    ("lpushx", |db, args| push_if_exists(db, args, Left)),
    ("rpushx", |db, args| push_if_exists(db, args, Right)),
    ("lpop", |db, args| pop(db, args, Left)),
    ("rpop", |db, args| pop(db, args, Right)),
    ("blpop", |db, args| pop_or_wait(db, args, Left)),
    ("brpop", |db, args| pop_or_wait(db, args, Right)),
    ("lmpop", |db, args| pop_many(db, None, args)),
    ("blmpop", |db, args| pop_many(db, Some(args.word()?), args)),
    ("lmove", |db, args| move_element(db, args, None)),
    ("blmove", |db, args| move_element(db, args, None)),
    ("rpoplpush", |db, args| move_element(db, args, Some((Right, Left)))),
    ("brpoplpush", |db, args| move_element(db, args, Some((Right, Left)))),
    ("llen", |db, args| length(db, args, Kind::List)),
    ("lindex", index),
    ("lrange", range),
    ("lset", set),
    ("linsert", insert),
    ("lrem", remove),
    ("ltrim", trim),
    ("lpos", position),
];

#[derive(Clone, Copy, PartialEq, Eq)]
enum End {
    Left,
    Right,
}

const ENDS: [&str; 2] = ["left", "right"];

impl End {
    fn read(args: &mut Args<'_>) -> Result<End> {
        Ok(if args.one_of(&ENDS).ok_or(SYNTAX)? == "left" { Left } else { Right })
    }

    fn pick<T>(self, left: T, right: T) -> T {
        if self == Left { left } else { right }
    }
}

fn push(db: &mut Db, name: &Bytes, end: End, values: &[Bytes]) -> Result<Reply> {
    let tree = db.open_or_create(name, Kind::List)?.tree();
    values.iter().try_for_each(|value| tree.insert_at(db, end.pick(0, u64::MAX), &[], value))?;
    db.signal_modified(name, EventClass::List, end.pick("lpush", "rpush"));
    Ok(tree.len(db)?.into())
}

fn push_if_exists(db: &mut Db, args: &mut Args<'_>, end: End) -> Result<Reply> {
    let name = args.word()?;
    db.open(name, Kind::List)?.map_or(Ok(Reply::Int(0)), |_| push(db, name, end, args.rest))
}

/// Takes values out of the tree, the outermost first.
fn cut(db: &mut Db, tree: Tree, end: End, count: u64) -> Result<Vec<Bytes>> {
    let span = match end {
        Left => 0..count,
        Right => tree.len(db).map(|length| length.saturating_sub(count)..length)?,
    };
    let values = tree.items(db, span.clone())?.into_iter().map(|item| item.value);
    tree.remove_ranks(db, span)?;
    Ok(if end == Left { values.collect() } else { values.rev().collect() })
}

fn take(db: &mut Db, name: &Bytes, end: End, count: u64) -> Result<Option<Vec<Bytes>>> {
    let Some(list) = db.open(name, Kind::List)? else { return Ok(None) };
    let values = cut(db, list.tree(), end, count)?;
    if count > 0 {
        db.signal_modified(name, EventClass::List, end.pick("lpop", "rpop"));
    }
    db.delete_if_empty(name, list).map(|()| Some(values))
}

fn pop(db: &mut Db, args: &mut Args<'_>, end: End) -> Result<Reply> {
    if args.rest.len() > 2 {
        return Ok(args.spec.wrong_arity());
    }
    let (name, count) = (args.word()?, args.count()?);
    let values = take(db, name, end, count.unwrap_or(1))?;
    Ok(match count {
        Some(_) => values.map_or(Reply::NilArray, Reply::array),
        None => values.and_then(|mut one| one.pop()).into(),
    })
}

fn pop_or_wait(db: &mut Db, args: &mut Args<'_>, end: End) -> Result<Reply> {
    let (names, timeout) = (args.some(args.rest.len() - 1)?, timeout(args.word()?)?);
    for name in keys_to_try(db, names) {
        if let Some(one) = take(db, &name, end, 1)? {
            return Ok(Reply::array([name].into_iter().chain(one)));
        }
    }
    wait(db, Kind::List, Some(timeout), Reply::NilArray)
}

fn pop_many(db: &mut Db, time: Option<&Bytes>, args: &mut Args<'_>) -> Result<Reply> {
    let (names, is_right, count) = args.multi_pop(ENDS)?;
    let timeout = time.map(|word| timeout(word)).transpose()?;
    for name in keys_to_try(db, names) {
        if let Some(values) = take(db, &name, if is_right { Right } else { Left }, count)? {
            return Ok(Reply::Array(vec![name.into(), Reply::array(values)]));
        }
    }
    wait(db, Kind::List, timeout, Reply::NilArray)
}

fn move_element(db: &mut Db, args: &mut Args<'_>, ends: Option<(End, End)>) -> Result<Reply> {
    let (from, to) = (args.word()?, args.word()?);
    let (out, into) = match ends {
        Some(ends) => ends,
        None => (End::read(args)?, End::read(args)?),
    };
    let timeout = args.rest.first().map(|word| timeout(word)).transpose()?;
    let Some(list) = db.open(from, Kind::List)? else {
        return wait(db, Kind::List, timeout, Reply::Nil);
    };
    let mut one = cut(db, list.tree(), out, 1)?;
    push(db, to, into, &one)?;
    db.signal_modified(from, EventClass::List, out.pick("lpop", "rpop"));
    db.delete_if_empty(from, list).map(|()| one.pop().into())
}

fn rank_of(db: &mut Db, tree: Tree, index: i64) -> Result<Option<u64>> {
    Ok(ranks(index, index, tree.len(db)?).next())
}

fn index(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let Some(list) = db.open(args.word()?, Kind::List)? else { return Ok(Reply::Nil) };
    let Some(rank) = rank_of(db, list.tree(), args.int()?)? else { return Ok(Reply::Nil) };
    Ok(list.tree().at(db, rank)?.map(|item| item.value).into())
}

fn range(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let tree = tree_of(db, args, Kind::List)?;
    let span = ranks(args.int()?, args.int()?, tree.len(db)?);
    Ok(Reply::array(tree.items(db, span)?.into_iter().map(|item| item.value)))
}

fn set(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let name = args.word()?;
    let tree = db.open(name, Kind::List)?.ok_or(NO_KEY)?.tree();
    let rank = rank_of(db, tree, args.int()?)?.ok_or("ERR index out of range")?;
    tree.remove_ranks(db, rank..rank + 1)?;
    tree.insert_at(db, rank, &[], args.word()?)?;
    db.signal_modified(name, EventClass::List, "lset");
    Ok(Reply::OK)
}

/// The ranks of at most `max_count` items with this value, among the `within` at one end, from there.
fn search(
    db: &mut Db,
    tree: Tree,
    value: &[u8],
    end: End,
    max_count: u64,
    within: u64,
) -> Result<Vec<u64>> {
    let length = tree.len(db)?;
    let (mut walk, mut found) = (tree.walk(0..length, end == Right), Vec::new());
    for step in 0..length.min(within) {
        if found.len() as u64 == max_count {
            break;
        } else if walk.next(db)?.is_some_and(|item| item.value == value) {
            found.push(end.pick(step, length - 1 - step));
        }
    }
    Ok(found)
}

fn insert(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let (name, side) = (args.word()?, args.one_of(&["before", "after"]).ok_or(SYNTAX)?);
    let Some(list) = db.open(name, Kind::List)? else { return Ok(Reply::Int(0)) };
    let found = search(db, list.tree(), args.word()?, Left, 1, u64::MAX)?;
    let [pivot] = found[..] else { return Ok(Reply::Int(-1)) };
    list.tree().insert_at(db, pivot + u64::from(side == "after"), &[], args.word()?)?;
    db.signal_modified(name, EventClass::List, "linsert");
    Ok(list.tree().len(db)?.into())
}

fn remove(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let (name, count, value) = (args.word()?, args.int()?, args.word()?);
    let Some(list) = db.open(name, Kind::List)? else { return Ok(Reply::Int(0)) };
    let (end, max_count) = (if count < 0 { Right } else { Left }, or_all(count.unsigned_abs()));
    let mut found = search(db, list.tree(), value, end, max_count, u64::MAX)?;
    found.sort_unstable();
    for run in found.chunk_by(|a, b| a + 1 == *b).rev() {
        list.tree().remove_ranks(db, run[0]..run[0] + run.len() as u64)?;
    }
    if !found.is_empty() {
        db.signal_modified(name, EventClass::List, "lrem");
    }
    db.delete_if_empty(name, list).map(|()| found.len().into())
}

fn trim(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let (name, first, last) = (args.word()?, args.int()?, args.int()?);
    let Some(list) = db.open(name, Kind::List)? else { return Ok(Reply::OK) };
    let kept = ranks(first, last, list.tree().len(db)?);
    list.tree().remove_ranks(db, kept.end..u64::MAX)?;
    list.tree().remove_ranks(db, 0..kept.start)?;
    db.signal_modified(name, EventClass::List, "ltrim");
    db.delete_if_empty(name, list).map(|()| Reply::OK)
}

fn position(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let (tree, value) = (tree_of(db, args, Kind::List)?, args.word()?);
    let (mut rank, mut count, mut within) = (1, None, 0);
    while let Some(option) = args.one_of(&["rank", "count", "maxlen"]) {
        match option {
            "rank" => rank = args.signed()?,
            "count" => count = Some(args.at_least(0, "ERR COUNT can't be negative")?),
            _ => within = args.at_least(0, "ERR MAXLEN can't be negative")?,
        }
    }
    let zero = "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use \
        negative to start from the end of the list";
    ensure(rank != 0, zero).and(args.end())?;
    let (end, skipped) = (if rank < 0 { Right } else { Left }, rank.unsigned_abs() - 1);
    let max_count = skipped.saturating_add(count.map_or(1, or_all));
    let found = search(db, tree, value, end, max_count, or_all(within))?;
    let mut wanted = found.into_iter().skip(skipped as usize);
    Ok(if count.is_some() { Reply::array(wanted) } else { wanted.next().into() })
}

fn or_all(limit: u64) -> u64 {
    if limit == 0 { u64::MAX } else { limit }
}
