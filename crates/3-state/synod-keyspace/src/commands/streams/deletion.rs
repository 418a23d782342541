//! `XDELEX` and `XACKDEL`, and the [`Policy`] that they share with trimming.

use synod_resp::Reply;

use super::group::Group;
use super::id::Id;
use super::stream::Stream;
use super::syntax::counted_ids;
use crate::commands::args::Args;
use crate::db::{Db, EventClass};
use crate::error::{Result, SYNTAX, ensure};
use crate::store::ELEMENT_COST;

/// How the deletion of an entry treats consumer groups.
#[derive(Clone, Copy, Default, PartialEq)]
pub(super) enum Policy {
    /// It stays pending.
    #[default]
    KeepRef,
    /// It stops being pending in all groups.
    DelRef,
    /// It is deleted only if all groups have read and acknowledged it.
    Acked,
}

impl Policy {
    pub fn read(args: &mut Args<'_>) -> Option<Policy> {
        Some(match args.one_of(&["keepref", "delref", "acked"])? {
            "keepref" => Policy::KeepRef,
            "delref" => Policy::DelRef,
            _ => Policy::Acked,
        })
    }

    /// The groups that [`Policy::prepare`] needs.
    pub fn groups(self, db: &mut Db, stream: &Stream) -> Result<Vec<Group>> {
        if self == Policy::KeepRef { Ok(Vec::new()) } else { stream.groups(db) }
    }

    /// Updates the groups, and returns whether the entry may be deleted.
    pub fn prepare(self, db: &mut Db, groups: &[Group], id: Id) -> Result<bool> {
        for group in groups {
            db.charge(ELEMENT_COST)?;
            if self == Policy::DelRef {
                group.acknowledge(db, id)?;
            } else if group.last_id < id || group.delivery(db, id)?.is_some() {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

pub(super) fn delete(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let key = args.word()?;
    let name = (args.spec.name == "xackdel").then(|| args.word()).transpose()?;
    let policy = Policy::read(args);
    ensure(args.flag("ids"), SYNTAX)?;
    let ids = counted_ids(args)?;
    let policy = policy.or_else(|| Policy::read(args)).unwrap_or_default();
    args.end()?;
    let mut codes = vec![MISSING; ids.len()];
    let Some(mut stream) = Stream::open(db, key)? else { return Ok(Reply::array(codes)) };
    let own = match name.map(|name| stream.group(db, name)).transpose()? {
        Some(None) => return Ok(Reply::array(codes)),
        own => own.flatten(),
    };
    let (groups, mut has_deleted) = (policy.groups(db, &stream)?, false);
    for (id, code) in ids.into_iter().zip(&mut codes) {
        if !own.as_ref().map_or(Ok(true), |own| own.acknowledge(db, id))? {
            continue;
        }
        if !policy.prepare(db, &groups, id)? {
            *code = REFERENCED;
        } else if stream.delete(db, id)? {
            (*code, has_deleted) = (DELETED, true);
        } else if own.is_some() {
            *code = DELETED;
        }
    }
    if has_deleted {
        stream.save(db)?;
        db.signal_modified(key, EventClass::Stream, "xdel");
    }
    Ok(Reply::array(codes))
}

const MISSING: i64 = -1;
const DELETED: i64 = 1;
const REFERENCED: i64 = 2;
