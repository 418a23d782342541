//! `XACK` and `XPENDING`.

use synod_resp::Reply;

use super::group::Group;
use super::id::Id;
use super::syntax::no_key_or_group;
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
        let idle = delivery.idle(db);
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
