//! `XCLAIM` and `XAUTOCLAIM`: pending entries go to another consumer.

use bytes::Bytes;
use synod_resp::Reply;

use super::group::{Delivery, Group};
use super::id::Id;
use super::stream::Stream;
use super::syntax::{error_from_parts, no_key_or_group, option};
use crate::commands::args::Args;
use crate::db::Db;
use crate::error::{Result, ensure};

/// Of `XAUTOCLAIM`.
const DEFAULT_COUNT: u64 = 100;
const MAX_COUNT: u64 = i64::MAX as u64 / 16;
const ATTEMPTS_PER_CLAIM: u64 = 10;

struct Claim<'a> {
    key: &'a Bytes,
    stream: Stream,
    group: Group,
    consumer: &'a Bytes,
    /// The delivery time to record, in Unix milliseconds.
    at: u64,
    count: Option<u64>,
    is_just_ids: bool,
    taken: Vec<Reply>,
    /// Were pending, and are not in the stream any more.
    gone: Vec<Id>,
}

impl<'a> Claim<'a> {
    /// By the names of a key, a group and a consumer.
    fn open(db: &mut Db, names: &'a [Bytes]) -> Result<Self> {
        let (key, name, consumer, at) = (&names[0], &names[1], &names[2], db.now());
        let (stream, group) =
            Group::open(db, key, name)?.ok_or_else(|| no_key_or_group(key, name, b""))?;
        let (count, is_just_ids, taken, gone) = Default::default();
        Ok(Claim { key, stream, group, consumer, at, count, is_just_ids, taken, gone })
    }

    /// Takes an entry unless it was delivered less than `idle` ago.
    fn consider(&mut self, db: &mut Db, id: Id, old: Option<Delivery>, idle: u64) -> Result<()> {
        let Some(entry) = self.stream.entry(db, id)? else {
            self.gone.push(id);
            return self.group.acknowledge(db, id).map(drop);
        };
        if old.as_ref().is_some_and(|old| old.idle(db) < idle) {
            return Ok(());
        }
        let counted = old.map_or(1, |old| old.count).saturating_add(u64::from(!self.is_just_ids));
        let (consumer, count) =
            (self.consumer.clone(), self.count.unwrap_or(counted.min(i64::MAX as u64)));
        self.taken.push(if self.is_just_ids { id.into() } else { entry.into() });
        self.group.deliver(db, id, &Delivery { consumer, at: self.at, count })
    }
}

fn min_idle(args: &mut Args<'_>) -> Result<u64> {
    let name = args.spec.name;
    let refusal = |_| format!("ERR Invalid min-idle-time argument for {}", name.to_uppercase());
    Ok(args.int().map_err(refusal)?.max(0) as u64)
}

pub(super) fn by_id(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let (mut claim, idle) = (Claim::open(db, args.some(3)?)?, min_idle(args)?);
    let ids = Vec::from_iter(args.rest.iter().map_while(|word| Id::parse(word).ok()));
    args.some(ids.len())?;
    let (now, mut is_forced, mut last_id) = (db.now(), false, Id::ZERO);
    while args.has_more() {
        match option(args, &["IDLE", "TIME", "RETRYCOUNT", "LASTID"]) {
            Some("LASTID") => last_id = Id::parse(args.word()?)?,
            Some(word) => {
                let refusal = |_| format!("ERR Invalid {word} option argument for XCLAIM");
                let number = u64::try_from(args.int().map_err(refusal)?).ok();
                match word {
                    "IDLE" => claim.at = number.and_then(|ago| now.checked_sub(ago)).unwrap_or(now),
                    "TIME" => claim.at = number.unwrap_or(now).min(now),
                    _ => claim.count = number,
                }
            }
            None if args.flag("force") => is_forced = true,
            None if args.flag("justid") => claim.is_just_ids = true,
            None => {
                return Err(error_from_parts(&[
                    b"ERR Unrecognized XCLAIM option '",
                    args.word()?,
                    b"'",
                ]));
            }
        }
    }
    if last_id > claim.group.last_id {
        // Older Redis versions replicate `XREADGROUP` as only this, which would leave the group's lag wrong.
        if db.move_rules.suspends_expiry && ids == [last_id] {
            let (group, extent) = (&mut claim.group, claim.stream.extent(db)?);
            group.entries_read = extent.read_after(group.last_id, last_id, group.entries_read);
        }
        claim.group.last_id = last_id;
        claim.group.save(db)?;
    }
    for id in ids {
        let old = claim.group.delivery(db, id)?;
        if old.is_some() || is_forced {
            claim.consider(db, id, old, idle)?;
        }
    }
    claim.group.touch_consumer(db, claim.key, claim.consumer, !claim.taken.is_empty())?;
    Ok(Reply::Array(claim.taken))
}

pub(super) fn by_scan(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let (names, idle, first) = (args.some(3)?, min_idle(args)?, Id::parse_start(args.word()?)?);
    let (mut count, mut is_just_ids, bad_count) = (DEFAULT_COUNT, false, "ERR COUNT must be > 0");
    while let Some(option) = args.one_of(&["count", "justid"]) {
        match option {
            "count" => count = args.at_least(1, bad_count)?,
            _ => is_just_ids = true,
        }
        ensure(count <= MAX_COUNT, bad_count)?;
    }
    args.end()?;
    let mut claim = Claim { is_just_ids, ..Claim::open(db, names)? };
    let (looks, mut next) = (count * ATTEMPTS_PER_CLAIM, Id::ZERO);
    let pending = claim.group.pending(db, None, (first, Id::MAX), looks + 1, 0)?;
    for (looked, (id, old)) in (0..).zip(pending) {
        if looked == looks || (claim.taken.len() + claim.gone.len()) as u64 == count {
            next = id;
            break;
        }
        claim.consider(db, id, Some(old), idle)?;
    }
    claim.group.touch_consumer(db, claim.key, claim.consumer, !claim.taken.is_empty())?;
    Ok(Reply::array([next.into(), Reply::Array(claim.taken), Reply::array(claim.gone)]))
}
