//! `XINFO`.

use synod_resp::Reply;

use super::group::Group;
use super::id::EVERY_ID;
use super::stream::{Extent, Stream};
use super::syntax::{ALL, bad_subcommand, no_group};
use super::trim;
use crate::commands::args::Args;
use crate::db::Db;
use crate::error::{NO_KEY, Result, ensure};

/// How long the lists of `FULL` are.
const DEFAULT_COUNT: u64 = 10;
const NEVER: Reply = Reply::Int(-1);

pub(super) fn stream(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let stream = Stream::open(db, args.word()?)?.ok_or(NO_KEY)?;
    let is_full = args.flag("full");
    let has_count = is_full && args.rest.len() == 2 && args.flag("count");
    let count = match has_count.then(|| args.int()).transpose()? {
        Some(0) => ALL,
        Some(count @ 1..) => count as u64,
        _ => DEFAULT_COUNT,
    };
    ensure(!args.has_more(), bad_subcommand(args))?;
    let extent = stream.extent(db)?;
    // There is no radix tree, but clients expect its numbers.
    let blocks = extent.length.div_ceil(trim::block(db));
    let mut fields = vec![
        ("length", extent.length.into()),
        ("radix-tree-keys", blocks.into()),
        ("radix-tree-nodes", (blocks + 1).into()),
        ("last-generated-id", stream.counters.last_id.into()),
        ("max-deleted-entry-id", stream.counters.deleted_id.into()),
        ("entries-added", stream.counters.added.into()),
        ("recorded-first-entry-id", extent.first_id.into()),
    ];
    if is_full {
        fields.push(("entries", Reply::array(stream.oldest(db, EVERY_ID, count)?)));
        let groups = each(stream.groups(db)?, |group| full_group_info(db, &group, &extent, count))?;
        fields.push(("groups", groups));
    } else {
        fields.push(("groups", stream.group_count(db)?.into()));
        fields.push(("first-entry", stream.entry(db, extent.first_id)?.into()));
        fields.push(("last-entry", stream.last(db)?.into()));
    }
    Ok(Reply::fields(fields))
}

fn full_group_info(db: &mut Db, group: &Group, extent: &Extent, count: u64) -> Result<Reply> {
    let pending = |db: &mut Db, consumer: Option<&[u8]>| {
        each(group.pending(db, consumer, EVERY_ID, count, 0)?, |(id, delivery)| {
            let mut row = vec![id.into()];
            row.extend(consumer.is_none().then_some(Reply::Bulk(delivery.consumer)));
            row.extend([delivery.at, delivery.count].map(Reply::from));
            Ok(Reply::Array(row))
        })
    };
    let consumers = each(group.consumers(db)?, |(name, seen_at)| {
        Ok(Reply::fields([
            ("name", name.clone().into()),
            ("seen-time", seen_at.into()),
            ("active-time", group.active_at(db, &name)?.map_or(NEVER, Reply::from)),
            ("pel-count", group.pending_count(db, Some(&name))?.into()),
            ("pending", pending(db, Some(&name))?),
        ]))
    })?;
    Ok(Reply::fields([
        ("name", group.name.clone().into()),
        ("last-delivered-id", group.last_id.into()),
        ("entries-read", group.entries_read.into()),
        ("lag", extent.lag(group.last_id, group.entries_read).into()),
        ("pel-count", group.pending_count(db, None)?.into()),
        ("pending", pending(db, None)?),
        ("consumers", consumers),
    ]))
}

pub(super) fn groups(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let stream = Stream::open(db, args.word()?)?.ok_or(NO_KEY)?;
    let extent = stream.extent(db)?;
    each(stream.groups(db)?, |group| {
        Ok(Reply::fields([
            ("name", group.name.clone().into()),
            ("consumers", group.consumer_count(db)?.into()),
            ("pending", group.pending_count(db, None)?.into()),
            ("last-delivered-id", group.last_id.into()),
            ("entries-read", group.entries_read.into()),
            ("lag", extent.lag(group.last_id, group.entries_read).into()),
        ]))
    })
}

pub(super) fn consumers(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let (key, name) = (args.word()?, args.word()?);
    let stream = Stream::open(db, key)?.ok_or(NO_KEY)?;
    let group = stream.group(db, name)?.ok_or_else(|| no_group(key, name))?;
    each(group.consumers(db)?, |(name, seen_at)| {
        Ok(Reply::fields([
            ("name", name.clone().into()),
            ("pending", group.pending_count(db, Some(&name))?.into()),
            ("idle", db.now().saturating_sub(seen_at).into()),
            (
                "inactive",
                group.active_at(db, &name)?.map_or(NEVER, |at| db.now().saturating_sub(at).into()),
            ),
        ]))
    })
}

fn each<T>(all: Vec<T>, show: impl FnMut(T) -> Result<Reply>) -> Result<Reply> {
    all.into_iter().map(show).collect::<Result<_>>().map(Reply::Array)
}
