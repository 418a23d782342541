//! What lies between two bounds of a sorted set: shown, stored, counted or removed.

use synod_resp::Reply;

use super::order::Direction::{self, Down, Up};
use super::order::{By, Scored, Span};
use super::{cut, replace, to_reply, within};
use crate::commands::args::Args;
use crate::db::Db;
use crate::error::{Result, SYNTAX, ensure};
use crate::kind::Kind;

/// The range type implied by the command name; `None` if options select it.
type Form = Option<(By, Direction)>;

pub(super) fn show(db: &mut Db, args: &mut Args<'_>, form: Form) -> Result<Reply> {
    let (members, with_scores) = select(db, args, form, true)?;
    Ok(to_reply(db, members, with_scores))
}

pub(super) fn store(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let (name, (members, _)) = (args.word()?, select(db, args, None, false)?);
    replace(db, name, &members, "zrangestore")
}

pub(super) fn count(db: &mut Db, args: &mut Args<'_>, by: By) -> Result<Reply> {
    let (name, span) = (args.word()?, Span::read(by, Up, args.word()?, args.word()?)?);
    let Some(set) = db.open(name, Kind::SortedSet)? else { return Ok(Reply::Int(0)) };
    span.ranks(db, set.second_tree()).map(|ranks| (ranks.end - ranks.start).into())
}

pub(super) fn remove(db: &mut Db, args: &mut Args<'_>, by: By) -> Result<Reply> {
    let (name, span) = (args.word()?, Span::read(by, Up, args.word()?, args.word()?)?);
    let Some(set) = db.open(name, Kind::SortedSet)? else { return Ok(Reply::Int(0)) };
    let ranks = span.ranks(db, set.second_tree())?;
    Ok(cut(db, name, set, ranks, args.spec.name)?.len().into())
}

/// The members, and whether their scores were asked for.
fn select(
    db: &mut Db,
    args: &mut Args<'_>,
    form: Form,
    shows: bool,
) -> Result<(Vec<Scored>, bool)> {
    let (name, first, last) = (args.word()?, args.word()?, args.word()?);
    let (mut by, mut direction) = form.unzip();
    let (mut with_scores, mut skipped, mut count) = (false, 0, -1);
    while args.has_more() {
        match args.one_of(&["withscores", "limit", "rev", "byscore", "bylex"]) {
            Some("withscores") if shows => with_scores = true,
            Some("limit") => (skipped, count) = (args.int()?, args.int()?),
            Some("rev") if direction.is_none() => direction = Some(Down),
            Some("byscore") if by.is_none() => by = Some(By::Score),
            Some("bylex") if by.is_none() => by = Some(By::Member),
            _ => return Err(SYNTAX),
        }
    }
    let (by, direction) = (by.unwrap_or(By::Rank), direction.unwrap_or(Up));
    ensure(by != By::Rank || count == -1, NO_LIMIT)?;
    ensure(by != By::Member || !with_scores, NO_SCORES)?;
    let span = Span::read(by, direction, first, last)?;
    let Some(set) = db.open(name, Kind::SortedSet)? else { return Ok((Vec::new(), false)) };
    let mut ranks = span.ranks(db, set.second_tree())?;
    if by != By::Rank {
        // Negative numbers mean all, to skip as to take.
        ranks = direction.part(ranks, skipped as u64, count as u64);
    }
    Ok((direction.arrange(within(db, set, ranks)?), with_scores))
}

const NO_LIMIT: &str =
    "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX";
const NO_SCORES: &str = "ERR syntax error, WITHSCORES not supported in combination with BYLEX";
