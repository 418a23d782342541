//! Sorted sets: a tree of members whose values are their scores, and a second one in the order of the scores.
//! This file keeps the two in step, and has the commands about single members.

mod algebra;
mod order;
mod pops;
mod ranges;
mod zadd;

pub(super) use order::{Scored, rank_from, scored};
pub(super) use zadd::AddOptions;

use std::ops::Range;

use bytes::Bytes;
use synod_resp::{Reply, number};

use super::args::{Args, Family};
use super::keys::count;
use super::members::{self, key_of, member_of, tree_of};
use crate::db::{Db, EventClass, Object};
use crate::error::Result;
use crate::kind::Kind;
use crate::merging::{Member, Write};
use crate::tree::{Item, Tree};
use algebra::SetOperation::{Difference, Intersection, Union};
use order::Direction::{self, Down, Up};
use order::{By, score_key};

pub(super) const COMMANDS: Family = &[
    ("zadd", |db, args| zadd::add(db, args, false)),
    ("zincrby", |db, args| zadd::add(db, args, true)),
    ("zrem", remove),
    ("zcard", |db, args| members::length(db, args, Kind::SortedSet)),
    ("zscore", |db, args| Ok(scores(db, args)?[0].into())),
    ("zmscore", |db, args| scores(db, args).map(Reply::array)),
    ("zrank", |db, args| rank(db, args, Up)),
    ("zrevrank", |db, args| rank(db, args, Down)),
    ("zrandmember", random),
    ("zscan", |db, args| members::scan(db, args, Kind::SortedSet, |page, _| flat(&page))),
    ("zcount", |db, args| ranges::count(db, args, By::Score)),
    ("zlexcount", |db, args| ranges::count(db, args, By::Member)),
    ("zrange", |db, args| ranges::show(db, args, None)),
    ("zrevrange", |db, args| ranges::show(db, args, Some((By::Rank, Down)))),
    ("zrangebyscore", |db, args| ranges::show(db, args, Some((By::Score, Up)))),
    ("zrevrangebyscore", |db, args| ranges::show(db, args, Some((By::Score, Down)))),
    ("zrangebylex", |db, args| ranges::show(db, args, Some((By::Member, Up)))),
    ("zrevrangebylex", |db, args| ranges::show(db, args, Some((By::Member, Down)))),
    ("zrangestore", ranges::store),
    ("zremrangebyrank", |db, args| ranges::remove(db, args, By::Rank)),
    ("zremrangebyscore", |db, args| ranges::remove(db, args, By::Score)),
    ("zremrangebylex", |db, args| ranges::remove(db, args, By::Member)),
    ("zpopmin", |db, args| pops::pop(db, args, Up)),
    ("zpopmax", |db, args| pops::pop(db, args, Down)),
    ("bzpopmin", |db, args| pops::pop_or_wait(db, args, Up)),
    ("bzpopmax", |db, args| pops::pop_or_wait(db, args, Down)),
    ("zmpop", |db, args| pops::pop_many(db, None, args)),
    ("bzmpop", |db, args| pops::pop_many(db, Some(args.word()?), args)),
    ("zunion", |db, args| algebra::show(db, args, Union)),
    ("zinter", |db, args| algebra::show(db, args, Intersection)),
    ("zdiff", |db, args| algebra::show(db, args, Difference)),
    ("zunionstore", |db, args| algebra::store(db, args, Union)),
    ("zinterstore", |db, args| algebra::store(db, args, Intersection)),
    ("zdiffstore", |db, args| algebra::store(db, args, Difference)),
    ("zintercard", algebra::count_common),
];

/// Gives the score that the member had. The new one must be a number; -0 is kept as 0.
pub(super) fn put(db: &mut Db, set: Object, member: &[u8], score: f64) -> Result<Option<f64>> {
    let old = set.tree().put(db, &key_of(member), &(score + 0.0).to_le_bytes())?;
    let old = old.as_deref().map(score_in);
    if old != Some(score) {
        if let Some(old) = old {
            set.second_tree().remove(db, &score_key(old, member))?;
        }
        set.second_tree().put(db, &score_key(score, member), &[])?;
    }
    Ok(old)
}

/// Returns whether the member existed.
pub(super) fn delete(db: &mut Db, set: Object, member: &[u8]) -> Result<bool> {
    let Some(old) = set.tree().remove(db, &key_of(member))? else { return Ok(false) };
    set.second_tree().remove(db, &score_key(score_in(&old), member)).map(|_| true)
}

/// The lowest first.
pub(super) fn all(db: &mut Db, set: Object) -> Result<Vec<(Bytes, f64)>> {
    within(db, set, 0..u64::MAX)
}

pub(super) fn within(db: &mut Db, set: Object, ranks: Range<u64>) -> Result<Vec<Scored>> {
    Ok(set.second_tree().items(db, ranks)?.iter().map(scored).collect())
}

/// `tree` is the set's member tree.
pub(super) fn score(db: &mut Db, tree: Tree, member: &[u8]) -> Result<Option<f64>> {
    Ok(tree.get(db, &key_of(member))?.as_deref().map(score_in))
}

/// Of `key member..`.
pub(super) fn scores(db: &mut Db, args: &mut Args<'_>) -> Result<Vec<Option<f64>>> {
    let tree = tree_of(db, args, Kind::SortedSet)?;
    args.rest.iter().map(|member| score(db, tree, member)).collect()
}

/// Replaces the key with these members, or deletes it if there are none.
pub(super) fn replace(
    db: &mut Db,
    name: &Bytes,
    members: &[Scored],
    event: &'static str,
) -> Result<Reply> {
    if members.is_empty() {
        db.delete(name)?;
    } else {
        let set = db.create_key(name, Kind::SortedSet)?;
        members.iter().try_for_each(|(member, score)| put(db, set, member, *score).map(drop))?;
        db.signal_modified(name, EventClass::SortedSet, event);
    }
    Ok(members.len().into())
}

/// Takes these ranks out, the lowest first.
fn cut(
    db: &mut Db,
    name: &Bytes,
    set: Object,
    ranks: Range<u64>,
    event: &'static str,
) -> Result<Vec<Scored>> {
    let taken = within(db, set, ranks.clone())?;
    if !taken.is_empty() {
        set.second_tree().remove_ranks(db, ranks)?;
        for (member, _) in &taken {
            set.tree().remove(db, &key_of(member))?;
            db.report(name, || Write::DeleteMember(Member::new(Kind::SortedSet, member)));
        }
        db.signal_modified(name, EventClass::SortedSet, event);
        db.delete_if_empty(name, set)?;
    }
    Ok(taken)
}

/// The members of a plain set have no value, and count as 1.
fn score_in(value: &[u8]) -> f64 {
    value.try_into().map_or(1.0, f64::from_le_bytes)
}

fn remove(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let name = args.word()?;
    let Some(set) = db.open(name, Kind::SortedSet)? else { return Ok(Reply::Int(0)) };
    let removed = count(args, |member| {
        let existed = delete(db, set, member)?;
        if existed {
            db.report(name, || Write::DeleteMember(Member::new(Kind::SortedSet, member)));
        }
        Ok(existed)
    })?;
    if removed != Reply::Int(0) {
        db.signal_modified(name, EventClass::SortedSet, "zrem");
    }
    db.delete_if_empty(name, set).map(|()| removed)
}

fn rank(db: &mut Db, args: &mut Args<'_>, direction: Direction) -> Result<Reply> {
    let (name, member) = (args.word()?, args.word()?);
    if args.rest.len() > 1 {
        return Ok(args.spec.wrong_arity());
    }
    let with_score = args.flag("withscore");
    args.end()?;
    let missing = if with_score { Reply::NilArray } else { Reply::Nil };
    let Some(set) = db.open(name, Kind::SortedSet)? else { return Ok(missing) };
    let Some(score) = score(db, set.tree(), member)? else { return Ok(missing) };
    let rank = set.second_tree().rank(db, &score_key(score, member))?;
    let rank = Reply::from(if direction == Up { rank } else { set.tree().len(db)? - 1 - rank });
    Ok(if with_score { Reply::Array(vec![rank, score.into()]) } else { rank })
}

fn random(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let score = |item: &Item| score_in(&item.value).into();
    members::random(db, args, Kind::SortedSet, Some(("withscores", score)))
}

/// A scan has scores as text in both protocols.
fn flat(page: &[Item]) -> Vec<Reply> {
    let mut page = Vec::from_iter(page.iter().map(|item| (member_of(item), score_in(&item.value))));
    order::sort(&mut page);
    let pair = |(member, score): Scored| [member.into(), number::float_text(score).into()];
    page.into_iter().flat_map(pair).collect()
}

fn to_reply(db: &Db, members: Vec<Scored>, with_scores: bool) -> Reply {
    let pairs = members.into_iter().map(|(member, score)| (Reply::Bulk(member), score.into()));
    match with_scores {
        true => Reply::pairs(db.caller.protocol, pairs),
        false => Reply::array(pairs.map(|(member, _)| member)),
    }
}
