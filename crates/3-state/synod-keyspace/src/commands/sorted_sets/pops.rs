//! Taking the lowest or the highest members of a sorted set, at once or when there are some.

use bytes::Bytes;
use synod_resp::Reply;

use super::order::Direction::{self, Down, Up};
use super::{Scored, cut, to_reply};
use crate::commands::args::{Args, keys_to_try, timeout, wait};
use crate::db::Db;
use crate::error::{Result, SYNTAX, ensure};
use crate::kind::Kind;

pub(super) fn pop(db: &mut Db, args: &mut Args<'_>, direction: Direction) -> Result<Reply> {
    ensure(args.rest.len() <= 2, SYNTAX)?;
    let (name, count) = (args.word()?, args.count()?);
    let taken = take(db, name, direction, count.unwrap_or(1))?;
    Ok(match count {
        Some(_) => to_reply(db, taken, true),
        None => Reply::array(taken.into_iter().flat_map(pair)),
    })
}

pub(super) fn pop_or_wait(db: &mut Db, args: &mut Args<'_>, direction: Direction) -> Result<Reply> {
    let (names, timeout) = (args.some(args.rest.len() - 1)?, timeout(args.word()?)?);
    for name in keys_to_try(db, names) {
        if let Some((member, score)) = take(db, &name, direction, 1)?.pop() {
            return Ok(Reply::Array(vec![name.into(), member.into(), score.into()]));
        }
    }
    wait(db, Kind::SortedSet, Some(timeout), Reply::NilArray)
}

pub(super) fn pop_many(db: &mut Db, time: Option<&Bytes>, args: &mut Args<'_>) -> Result<Reply> {
    let (names, is_max, count) = args.multi_pop(["min", "max"])?;
    let timeout = time.map(|word| timeout(word)).transpose()?;
    for name in keys_to_try(db, names) {
        let taken = take(db, &name, if is_max { Down } else { Up }, count)?;
        if !taken.is_empty() {
            let pairs = taken.into_iter().map(pair).map(Reply::array);
            return Ok(Reply::Array(vec![name.into(), Reply::array(pairs)]));
        }
    }
    wait(db, Kind::SortedSet, timeout, Reply::NilArray)
}

/// The outermost first.
fn take(db: &mut Db, name: &Bytes, direction: Direction, count: u64) -> Result<Vec<Scored>> {
    let Some(set) = db.open(name, Kind::SortedSet)? else { return Ok(Vec::new()) };
    let (ranks, event) = match direction {
        Up => (0..count, "zpopmin"),
        Down => (Down.part(0..set.tree().len(db)?, 0, count), "zpopmax"),
    };
    Ok(direction.arrange(cut(db, name, set, ranks, event)?))
}

fn pair((member, score): Scored) -> [Reply; 2] {
    [member.into(), score.into()]
}
