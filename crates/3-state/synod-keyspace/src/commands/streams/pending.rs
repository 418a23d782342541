//! `XACK`, `XNACK` and `XPENDING`.

use synod_resp::Reply;

use super::group::Group;
use super::id::Id;
use super::syntax::{counted_ids, no_key_or_group};
use crate::commands::args::Args;
use crate::commands::keys::count;
use crate::db::Db;
use crate::error::{Result, SYNTAX, ensure};

pub(super) fn acknowledge(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    match Group::open(db, args.word()?, args.word()?)? {
        Some((_, group)) => count(args, |id| group.acknowledge(db, Id::parse(id)?)),
        None => Ok(Reply::Int(0)),
    }
}

/// `XNACK`. Its mode says whether the failed delivery counts.
pub(super) fn release(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let (key, name) = (args.word()?, args.word()?);
    let (stream, group) =
        Group::open(db, key, name)?.ok_or_else(|| no_key_or_group(key, name, b""))?;
    let mode = args.one_of(&["silent", "fail", "fatal"]);
    let mode = mode.ok_or("ERR mode must be SILENT, FAIL, or FATAL")?;
    let (mut ids, mut is_forced, mut released) = (None, false, 0);
    let mut fixed_count = (mode == "fatal").then_some(i64::MAX as u64);
    while args.has_more() {
        match args.one_of(&["ids", "retrycount", "force"]).ok_or(SYNTAX)? {
            "ids" => ids = Some(counted_ids(args)?),
            "force" => is_forced = true,
            _ => fixed_count = Some(args.at_least(0, "ERR Invalid RETRYCOUNT value")?),
        }
    }
    for id in ids.ok_or(SYNTAX)? {
        let old = group.delivery(db, id)?;
        if old.is_some() || (is_forced && stream.entry(db, id)?.is_some()) {
            let counted = old.map_or(0, |old| old.count.saturating_sub((mode == "silent").into()));
            group.release(db, id, fixed_count.unwrap_or(counted))?;
            released += 1;
        }
    }
    Ok(Reply::Int(released))
}

pub(super) fn list(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let (key, name) = (args.word()?, args.word()?);
    let open =
        |db: &mut Db| Group::open(db, key, name)?.ok_or_else(|| no_key_or_group(key, name, b""));
    if !args.has_more() {
        return open(db).and_then(|(_, group)| summary(db, &group));
    }
    ensure((3..=6).contains(&args.rest.len()), SYNTAX)?;
    let idle = if args.flag("idle") { args.int()?.max(0) as u64 } else { 0 };
    let (first, last, count) = (args.word()?, args.word()?, args.int()?.max(0) as u64);
    let ids = (Id::parse_start(first)?, Id::parse_end(last)?);
    let consumer = args.rest.first().map(|name| &name[..]);
    let pending = open(db)?.1.pending(db, consumer, ids, count, idle)?;
    Ok(Reply::array(pending.into_iter().map(|(id, delivery)| {
        let is_released = delivery.consumer.is_empty() && delivery.at == 0;
        let idle = if is_released { -1 } else { delivery.idle(db) as i64 };
        Reply::Array(vec![id.into(), delivery.consumer.into(), idle.into(), delivery.count.into()])
    })))
}

fn summary(db: &mut Db, group: &Group) -> Result<Reply> {
    let Some((first, last)) = group.pending_ends(db)? else {
        return Ok(Reply::array([Reply::Int(0), Reply::Nil, Reply::Nil, Reply::NilArray]));
    };
    let mut owners = Vec::new();
    for (name, _) in group.consumers(db)? {
        let count = group.pending_count(db, Some(&name))?;
        if count > 0 {
            owners.push(Reply::array([name, count.to_string().into()]));
        }
    }
    let count = group.pending_count(db, None)?;
    Ok(Reply::array([count.into(), first.into(), last.into(), Reply::Array(owners)]))
}
