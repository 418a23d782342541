//! [`AddOptions`]: the options of `ZADD`, which `ZINCRBY` and `GEOADD` are forms of.

use bytes::Bytes;
use synod_resp::{Reply, number};

use super::{put, score};
use crate::commands::args::Args;
use crate::db::{Db, EventClass, Object, Refusal};
use crate::error::{NOT_FLOAT, Result, SYNTAX, ensure};
use crate::kind::Kind;
use crate::merging::{Amount, Member, Write};

#[derive(Default)]
pub(crate) struct AddOptions {
    pub only_new: bool,
    pub only_old: bool,
    only_higher: bool,
    only_lower: bool,
    counts_changed: bool,
    increments: bool,
}

impl AddOptions {
    pub(in crate::commands) fn read(args: &mut Args<'_>, allowed: &[&'static str]) -> Self {
        let mut adding = AddOptions::default();
        while let Some(option) = args.one_of(allowed) {
            match option {
                "nx" => adding.only_new = true,
                "xx" => adding.only_old = true,
                "gt" => adding.only_higher = true,
                "lt" => adding.only_lower = true,
                "ch" => adding.counts_changed = true,
                _ => adding.increments = true,
            }
        }
        adding
    }

    /// There must be a member.
    pub fn run(&self, db: &mut Db, name: &Bytes, members: &[(&Bytes, f64)]) -> Result<Reply> {
        if self.only_new || self.only_higher || self.only_lower {
            db.refuse_merging(name, "adding with NX, GT or LT", Refusal::SingleWinner)?;
        }
        let set = match db.open(name, Kind::SortedSet)? {
            Some(set) => set,
            None if self.only_old => return Ok((!self.increments).then_some(0_u64).into()),
            None => db.create_key(name, Kind::SortedSet)?,
        };
        let (mut added, mut changed, mut last) = (0, 0, None);
        for (member, given) in members {
            last = self.new_score(db, set, member, *given)?;
            if let Some(new) = last {
                if self.increments && !new.is_finite() {
                    db.refuse_merging(
                        name,
                        "an increment with an infinite result",
                        Refusal::NoMergeRule,
                    )?;
                }
                db.report(name, || self.to_write(member, *given));
                let old = put(db, set, member, new)?;
                added += i64::from(old.is_none());
                changed += i64::from(old != last);
            }
        }
        if changed > 0 {
            db.signal_modified(
                name,
                EventClass::SortedSet,
                if self.increments { "zincr" } else { "zadd" },
            );
        }
        let count = if self.counts_changed { changed } else { added };
        Ok(if self.increments { last.into() } else { count.into() })
    }

    fn to_write(&self, member: &[u8], given: f64) -> Write {
        let member = Member::new(Kind::SortedSet, member);
        match self.increments {
            true => Write::IncrementMember { member, amount: Amount::of_score(given) },
            false => Write::SetMember { member, value: given.to_le_bytes().to_vec().into() },
        }
    }

    /// `None`: the member is left alone.
    fn new_score(
        &self,
        db: &mut Db,
        set: Object,
        member: &[u8],
        given: f64,
    ) -> Result<Option<f64>> {
        let AddOptions { only_new, only_old, only_higher, only_lower, increments, .. } = *self;
        let must_load = only_new || only_old || only_higher || only_lower || increments;
        let old = if must_load { score(db, set.tree(), member)? } else { None };
        let Some(old) = old else { return Ok((!only_old).then_some(given)) };
        let new = if increments { old + given } else { given };
        ensure(only_new || !new.is_nan(), "ERR resulting score is not a number (NaN)")?;
        let stays = only_new || (only_higher && new <= old) || (only_lower && new >= old);
        Ok((!stays).then_some(new))
    }
}

pub(super) fn add(db: &mut Db, args: &mut Args<'_>, increments: bool) -> Result<Reply> {
    let name = args.word()?;
    let mut adding = AddOptions::read(args, &["nx", "xx", "gt", "lt", "ch", "incr"]);
    adding.increments |= increments;
    let (pairs @ [_, ..], []) = args.rest.as_chunks() else { return Err(SYNTAX) };
    let AddOptions { only_new, only_old, only_higher, only_lower, increments, .. } = adding;
    ensure(!(only_new && only_old), "ERR XX and NX options at the same time are not compatible")?;
    let clash = "ERR GT, LT, and/or NX options at the same time are not compatible";
    ensure(u8::from(only_new) + u8::from(only_higher) + u8::from(only_lower) <= 1, clash)?;
    let too_many = "ERR INCR option supports a single increment-element pair";
    ensure(!increments || pairs.len() == 1, too_many)?;
    if let [[score, member]] = pairs {
        return adding.run(db, name, &[(member, number::float(score).ok_or(NOT_FLOAT)?)]);
    }
    let members = pairs.iter().map(|[score, member]| Some((member, number::float(score)?)));
    adding.run(db, name, &members.collect::<Option<Vec<_>>>().ok_or(NOT_FLOAT)?)
}
