//! Sets: a tree of members without values.

use bytes::Bytes;
use synod_resp::{Reply, number};

use super::keys::count;
use super::members::{self, SMALL, key_of, member_of, tree_of};
use super::{Args, Family};
use crate::db::{Class, Db, Kind};
use crate::fail::Result;
use crate::tree::{Item, Tree};

pub(super) const COMMANDS: Family = &[
    ("sadd", |db, args| add(db, args.word()?, args)),
    ("srem", |db, args| remove(db, args.word()?, args, "srem")),
    ("smove", shift),
    ("spop", pop),
    ("scard", |db, args| members::length(db, args, Kind::Set)),
    ("sismember", |db, args| Ok(are_members(db, args)?[0].into())),
    ("smismember", |db, args| are_members(db, args).map(Reply::array)),
    ("srandmember", |db, args| members::random(db, args, Kind::Set, None)),
    ("sscan", |db, args| members::scan(db, args, Kind::Set, |page, _| shown(&page))),
    ("smembers", |db, args| show(db, args, union)),
    ("sunion", |db, args| show(db, args, union)),
    ("sinter", |db, args| show(db, args, intersection)),
    ("sdiff", |db, args| show(db, args, difference)),
    ("sunionstore", |db, args| store(db, args, union)),
    ("sinterstore", |db, args| store(db, args, intersection)),
    ("sdiffstore", |db, args| store(db, args, difference)),
    ("sintercard", count_common),
];

/// Gives at least so many members, if there are, in the order of their keys.
type Algebra = fn(&mut Db, Vec<Tree>, usize) -> Result<Vec<Item>>;

fn add(db: &mut Db, name: &Bytes, members: &Args<'_>) -> Result<Reply> {
    let tree = db.open_or_make(name, Kind::Set)?.tree();
    let added = count(members, |member| Ok(tree.put(db, &key_of(member), &[])?.is_none()))?;
    if added != Reply::Int(0) {
        db.changed(name, Class::Set, "sadd");
    }
    Ok(added)
}

fn remove(db: &mut Db, name: &Bytes, members: &Args<'_>, event: &'static str) -> Result<Reply> {
    let Some(set) = db.open(name, Kind::Set)? else { return Ok(Reply::Int(0)) };
    let removed = count(members, |member| Ok(set.tree().remove(db, &key_of(member))?.is_some()))?;
    if removed != Reply::Int(0) {
        db.changed(name, Class::Set, event);
    }
    db.delete_if_empty(name, set).map(|()| removed)
}

fn shift(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let (from, to) = (args.word()?, args.word()?);
    let Some(set) = db.open(from, Kind::Set)? else { return Ok(false.into()) };
    db.open(to, Kind::Set)?;
    let is_there = set.tree().get(db, &key_of(&args.rest[0]))?.is_some();
    if is_there && from != to {
        remove(db, from, args, "srem")?;
        add(db, to, args)?;
    }
    Ok(is_there.into())
}

fn pop(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let (name, tree, count) = (&args.rest[0], tree_of(db, args, Kind::Set)?, args.count()?);
    args.end()?;
    let drawn = members::draw(db, tree, count.unwrap_or(1) as i64)?;
    let mut names = Vec::from_iter(drawn.iter().map(member_of));
    remove(db, name, &Args { rest: &names, ..*args }, "spop")?;
    Ok(if count.is_some() { Reply::Set(shown(&drawn)) } else { names.pop().into() })
}

fn are_members(db: &mut Db, args: &mut Args<'_>) -> Result<Vec<bool>> {
    let tree = tree_of(db, args, Kind::Set)?;
    args.rest.iter().map(|member| Ok(tree.get(db, &key_of(member))?.is_some())).collect()
}

fn shown(items: &[Item]) -> Vec<Reply> {
    arranged(items).into_iter().map(Reply::Bulk).collect()
}

/// A few numbers are in their order.
pub(super) fn arranged(items: &[Item]) -> Vec<Bytes> {
    let mut members = Vec::from_iter(items.iter().map(member_of));
    if members.len() as u64 <= SMALL && members.iter().all(|one| number::int(one).is_some()) {
        members.sort_by_cached_key(|member| number::int(member));
    }
    members
}

fn trees(db: &mut Db, args: &mut Args<'_>) -> Result<Vec<Tree>> {
    (0..args.rest.len()).map(|_| tree_of(db, args, Kind::Set)).collect()
}

fn show(db: &mut Db, args: &mut Args<'_>, algebra: Algebra) -> Result<Reply> {
    let trees = trees(db, args)?;
    Ok(Reply::Set(shown(&algebra(db, trees, usize::MAX)?)))
}

fn store(db: &mut Db, args: &mut Args<'_>, algebra: Algebra) -> Result<Reply> {
    let (name, trees) = (args.word()?, trees(db, args)?);
    let items = algebra(db, trees, usize::MAX)?;
    if items.is_empty() {
        db.delete(name)?;
    } else {
        let tree = db.make(name, Kind::Set)?.tree();
        items.iter().try_for_each(|item| tree.insert_at(db, u64::MAX, &item.key, &[]))?;
        db.changed(name, Class::Set, args.spec.name);
    }
    Ok(items.len().into())
}

fn count_common(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let count = args.at_least(1, "ERR numkeys should be greater than 0")? as usize;
    let too_few = "ERR Number of keys can't be greater than number of args";
    let (rest, mut limit) = (args.some(count).map_err(|_| too_few)?, 0);
    while args.flag("limit") {
        limit = args.at_least(0, "ERR LIMIT can't be negative")? as usize;
    }
    args.end()?;
    let trees = trees(db, &mut Args { rest, ..*args })?;
    Ok(intersection(db, trees, if limit == 0 { usize::MAX } else { limit })?.len().into())
}

fn union(db: &mut Db, trees: Vec<Tree>, _: usize) -> Result<Vec<Item>> {
    let mut all = Vec::new();
    for tree in trees {
        all.extend(tree.all(db)?);
    }
    all.sort_by(|a, b| a.key.cmp(&b.key));
    all.dedup();
    Ok(all)
}

fn intersection(db: &mut Db, trees: Vec<Tree>, most: usize) -> Result<Vec<Item>> {
    let sized = trees.into_iter().map(|tree| Ok((tree.len(db)?, tree)));
    let mut sized = sized.collect::<Result<Vec<_>>>()?;
    sized.sort_by_key(|(length, _)| *length);
    sift(db, &Vec::from_iter(sized.into_iter().map(|(_, tree)| tree)), true, most)
}

fn difference(db: &mut Db, trees: Vec<Tree>, most: usize) -> Result<Vec<Item>> {
    sift(db, &trees, false, most)
}

/// The members of the first that are in all others, or in none.
fn sift(db: &mut Db, trees: &[Tree], is_in: bool, most: usize) -> Result<Vec<Item>> {
    let (mut walk, mut kept) = (trees[0].walk(0..u64::MAX, false), Vec::new());
    'members: while let Some(item) = walk.next(db)?.filter(|_| kept.len() < most) {
        for other in &trees[1..] {
            if other.get(db, &item.key)?.is_some() != is_in {
                continue 'members;
            }
        }
        kept.push(item);
    }
    Ok(kept)
}
