//! `XGROUP`.

use bytes::Bytes;
use synod_resp::Reply;

use super::group::Group;
use super::id::Id;
use super::stream::Stream;
use super::syntax::{bad_subcommand, no_group, option};
use crate::commands::args::Args;
use crate::db::{Db, EventClass};
use crate::error::{Result, ensure};

const NEEDS_KEY: &str = "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want \
    to use the MKSTREAM option to create an empty stream automatically.";

/// `ENTRIESREAD`, and whether there is `MKSTREAM`.
fn options(args: &mut Args<'_>, is_create: bool) -> Result<(Option<u64>, bool)> {
    let (mut read, mut may_make) = (-1, false);
    while args.has_more() {
        if is_create && args.flag("mkstream") {
            may_make = true;
        } else {
            option(args, &["entriesread"]).ok_or_else(|| bad_subcommand(args))?;
            read = args.int()?;
            ensure(read >= -1, "ERR value for ENTRIESREAD must be positive or -1")?;
        }
    }
    Ok((u64::try_from(read).ok(), may_make))
}

fn open(db: &mut Db, key: &Bytes, name: &Bytes) -> Result<(Stream, Group)> {
    let stream = Stream::open(db, key)?.ok_or(NEEDS_KEY)?;
    let group = stream.group(db, name)?.ok_or_else(|| no_group(key, name))?;
    Ok((stream, group))
}

pub(super) fn create(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let (key, name, id, more) = (args.word()?, args.word()?, args.word()?, args.rest.len());
    let (entries_read, may_make) = options(args, true)?;
    let mut stream = match Stream::open(db, key)? {
        Some(stream) => stream,
        None if may_make => Stream::create_key(db, key).inspect(|_| db.touch(key))?,
        None => return Err(NEEDS_KEY.into()),
    };
    ensure(more <= 3, bad_subcommand(args))?;
    let id = if id == "$" { stream.counters.last_id } else { Id::parse(id)? };
    ensure(stream.group(db, name)?.is_none(), "BUSYGROUP Consumer Group name already exists")?;
    stream.add_group(db, name.clone(), id, entries_read)?;
    db.notify(key, EventClass::Stream, "xgroup-create");
    Ok(Reply::OK)
}

pub(super) fn set_id(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let (key, name, id, more) = (args.word()?, args.word()?, args.word()?, args.rest.len());
    let (entries_read, _) = options(args, false)?;
    let (stream, mut group) = open(db, key, name)?;
    ensure(more <= 2, bad_subcommand(args))?;
    group.last_id = if id == "$" { stream.counters.last_id } else { Id::parse_bound(id, 0)? };
    group.entries_read = entries_read;
    group.save(db)?;
    db.notify(key, EventClass::Stream, "xgroup-setid");
    Ok(Reply::OK)
}

pub(super) fn destroy(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let key = args.word()?;
    let stream = Stream::open(db, key)?.ok_or(NEEDS_KEY)?;
    let Some(group) = stream.group(db, args.word()?)? else { return Ok(false.into()) };
    group.destroy(db)?;
    // Unlike other changes of groups this counts as a write, so that its readers wake.
    db.signal_modified(key, EventClass::Stream, "xgroup-destroy");
    Ok(true.into())
}

pub(super) fn create_consumer(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let (key, name, consumer) = (args.word()?, args.word()?, args.word()?);
    let (_, group) = open(db, key, name)?;
    let is_new = group.seen_at(db, consumer)?.is_none();
    if is_new {
        group.touch_consumer(db, key, consumer, false)?;
    }
    Ok(is_new.into())
}

pub(super) fn delete_consumer(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let (key, name, consumer) = (args.word()?, args.word()?, args.word()?);
    let pending = open(db, key, name)?.1.remove_consumer(db, consumer)?;
    if pending.is_some() {
        db.notify(key, EventClass::Stream, "xgroup-delconsumer");
    }
    Ok(pending.unwrap_or(0).into())
}
