//! Unions, intersections and differences of sorted sets, in which plain sets may take part.

use synod_resp::{Reply, number};

use super::{Scored, order, replace, score_in, to_reply};
use crate::commands::args::Args;
use crate::commands::members::member_of;
use crate::db::Db;
use crate::error::{Result, SYNTAX, WRONG_TYPE};
use crate::kind::Kind;
use crate::tree::Tree;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum SetOperation {
    Union,
    Intersection,
    Difference,
}

pub(super) fn show(db: &mut Db, args: &mut Args<'_>, algebra: SetOperation) -> Result<Reply> {
    let formula = SetQuery::read(db, args, algebra, &["weights", "aggregate", "withscores"])?;
    let members = formula.members(db)?;
    Ok(to_reply(db, members, formula.with_scores))
}

pub(super) fn store(db: &mut Db, args: &mut Args<'_>, algebra: SetOperation) -> Result<Reply> {
    let name = args.word()?;
    let members = SetQuery::read(db, args, algebra, &["weights", "aggregate"])?.members(db)?;
    replace(db, name, &members, args.spec.name)
}

pub(super) fn count_common(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    Ok(SetQuery::read(db, args, SetOperation::Intersection, &["limit"])?
        .filter_first(db)?
        .len()
        .into())
}

struct Source {
    tree: Tree,
    length: u64,
    weight: f64,
}

struct SetQuery {
    algebra: SetOperation,
    sources: Vec<Source>,
    aggregate: &'static str,
    with_scores: bool,
    /// 0 means no limit.
    limit: u64,
}

impl SetQuery {
    fn read(
        db: &mut Db,
        args: &mut Args<'_>,
        algebra: SetOperation,
        allowed: &[&'static str],
    ) -> Result<Self> {
        let mut sources = sources(db, args)?;
        let (mut aggregate, mut with_scores, mut limit) = ("sum", false, 0);
        while args.has_more() {
            match args.one_of(allowed).ok_or(SYNTAX)? {
                "withscores" => with_scores = true,
                _ if algebra == SetOperation::Difference || !args.has_more() => return Err(SYNTAX),
                "limit" => limit = args.at_least(0, "ERR LIMIT can't be negative")?,
                "aggregate" => {
                    aggregate = args.one_of(&["sum", "min", "max", "count"]).ok_or(SYNTAX)?
                }
                _ => {
                    for (word, source) in args.some(sources.len())?.iter().zip(&mut sources) {
                        source.weight =
                            number::float(word).ok_or("ERR weight value is not a float")?;
                    }
                }
            }
        }
        if algebra != SetOperation::Difference {
            // Also of a union: the last digit of a sum depends on its order.
            synod_base::sort::by_key(&mut sources, |source| source.length);
        }
        Ok(SetQuery { algebra, sources, aggregate, with_scores, limit })
    }

    fn members(&self, db: &mut Db) -> Result<Vec<Scored>> {
        let mut members = if self.algebra == SetOperation::Union {
            self.unite(db)?
        } else {
            self.filter_first(db)?
        };
        order::sort(&mut members);
        Ok(members)
    }

    fn unite(&self, db: &mut Db) -> Result<Vec<Scored>> {
        let mut all = Vec::new();
        for source in &self.sources {
            let items = source.tree.all(db)?.into_iter();
            all.extend(items.map(|item| (or_zero(self.weighted(source, &item.value)), item)));
        }
        all.sort_by(|a, b| a.1.key.cmp(&b.1.key));
        let united = all.chunk_by(|a, b| a.1.key == b.1.key).map(|same| {
            let score = same[1..].iter().fold(same[0].0, |score, next| self.join(score, next.0));
            (member_of(&same[0].1), score)
        });
        Ok(united.collect())
    }

    /// The members of the first that are in all others, or in none.
    fn filter_first(&self, db: &mut Db) -> Result<Vec<Scored>> {
        let first = &self.sources[0];
        let (mut walk, mut kept) = (first.tree.walk(0..first.length, false), Vec::new());
        'members: while let Some(item) = walk.next(db)? {
            let mut score = or_zero(self.weighted(first, &item.value));
            for other in &self.sources[1..] {
                db.charge(item.key.len())?;
                match (self.algebra, other.tree.get(db, &item.key)?) {
                    (SetOperation::Intersection, Some(value)) => {
                        score = self.join(score, self.weighted(other, &value));
                    }
                    (SetOperation::Difference, None) => {}
                    _ => continue 'members,
                }
            }
            kept.push((member_of(&item), score));
            if kept.len() as u64 == self.limit {
                break;
            }
        }
        Ok(kept)
    }

    fn weighted(&self, source: &Source, value: &[u8]) -> f64 {
        source.weight * if self.aggregate == "count" { 1.0 } else { score_in(value) }
    }

    fn join(&self, score: f64, next: f64) -> f64 {
        match self.aggregate {
            "sum" | "count" => or_zero(score + next),
            "min" if next < score => next,
            "max" if next > score => next,
            _ => score,
        }
    }
}

/// `numkeys key..`
fn sources(db: &mut Db, args: &mut Args<'_>) -> Result<Vec<Source>> {
    let (count, command) = (args.int()?, args.spec.name);
    if count < 1 {
        return Err(format!("ERR at least 1 input key is needed for '{command}' command").into());
    }
    let source = |name| {
        let tree = match db.find(name)? {
            None => Tree(0),
            Some(set) if matches!(set.kind, Kind::Set | Kind::SortedSet) => set.tree(),
            Some(_) => return Err(WRONG_TYPE),
        };
        Ok(Source { tree, length: tree.len(db)?, weight: 1.0 })
    };
    args.some(count as usize)?.iter().map(source).collect()
}

/// Replaces the NaN of zero times infinity, or of the sum of opposite infinities.
fn or_zero(score: f64) -> f64 {
    if score.is_nan() { 0.0 } else { score }
}
