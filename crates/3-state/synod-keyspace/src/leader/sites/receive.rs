//! Merges a batch from another site. Everything is checked first, and its elements and the cursor then go
//! into one patch. A batch that meets an unfinished expiry is merged in part, and is then sent again.

use std::collections::BTreeSet;

use bytes::Bytes;
use synod_resp::limits::{DATABASES, MAX_KEY_BYTES};
use synod_resp::sites::{Batch, Change, LinkId, Position, SiteResponse};
use synod_resp::slot;

use super::{check_history, link_mut};
use crate::commands::{Changed, show};
use crate::db::{Db, KeyRecord, Merged};
use crate::error::{Result, ensure};
use crate::leader::Leader;
use crate::merging::{Element, Link, Member, decode_elements};

/// A decoded [`Change`].
enum State {
    /// The value and the deadline.
    Key([Element; 2]),
    Member(Member, Element),
}

impl Leader {
    pub(super) fn merge(&mut self, batch: &Batch) -> Result<SiteResponse> {
        let cursor = link_mut(&mut self.db, batch.link)?.cursor;
        check_history(&mut self.db, batch.cursor)?;
        if batch.after != cursor {
            return Ok(SiteResponse::Cursor(cursor));
        } else if self.declare(&batch.prefixes, false)? == SiteResponse::Pending {
            return Ok(SiteResponse::Pending);
        }
        let db = &mut self.db;
        let acknowledged = batch.seen.get(&db.site.config.id).copied().unwrap_or(0);
        if acknowledged > db.site.position.number {
            check_history(db, Position { epoch: 0, number: acknowledged })?;
        }
        ensure(batch.up_to.number >= cursor.number && db.site.can_merge(&batch.seen), INVALID)?;
        if db.is_full && !batch.changes.is_empty() {
            return Err(format!("ERR site {} is out of space", db.site.config.name).into());
        }
        let states = batch.changes.iter().map(|change| check(db, change));
        // After an unfinished expiry, the keys that were begun. They must not stay without their deadline.
        let mut to_complete: Option<BTreeSet<(u32, &Bytes)>> = None;
        for (index, state) in states.collect::<Result<Vec<_>>>()?.into_iter().enumerate() {
            let change = &batch.changes[index];
            if to_complete.as_ref().is_some_and(|keys| !keys.contains(&key_of(change))) {
                continue;
            }
            let merge = |db: &mut Db| {
                let record = load_after_expiry(db, &change.key)?;
                record.map(|record| merge_state(db, record, state, batch.link)).transpose()
            };
            let merged = self.db.without_limits(|db| db.with_db(change.db, merge))?;
            self.publish_effects();
            if merged.is_none() {
                let begun = || batch.changes[..index].iter().map(key_of).collect();
                to_complete.get_or_insert_with(begun).remove(&key_of(change));
            }
        }
        if to_complete.is_some() {
            return Ok(SiteResponse::Pending);
        }
        advance(&mut self.db, batch, acknowledged).map(|()| SiteResponse::Cursor(batch.up_to))
    }
}

fn key_of(change: &Change) -> (u32, &Bytes) {
    (change.db, &change.key)
}

/// Fails with `Locked` if the key is lent.
fn check(db: &mut Db, change: &Change) -> Result<State> {
    let is_ours = change.db < DATABASES
        && change.key.len() <= MAX_KEY_BYTES
        && db.site.prefix_of(&change.key).is_some()
        && slot::partition_of(&change.key, db.partitions) == db.partition;
    ensure(is_ours, INVALID)?;
    db.with_db(change.db, |db| db.check_key_access(&change.key))?;
    if change.member.is_empty() {
        let elements: [Element; 2] = decode_elements(&change.state).ok_or(INVALID)?;
        let is_time = |at: &[u8]| at.is_empty() || at.len() == 8;
        ensure(elements[1].values().all(|(_, at)| is_time(at)), INVALID)?;
        return Ok(State::Key(elements));
    }
    let [element] = decode_elements(&change.state).ok_or(INVALID)?;
    Ok(State::Member(Member::parse(change.member.clone()).ok_or(INVALID)?, element))
}

/// An expiry that is due comes first, as before a command. `None` while it needs further steps, which would
/// also delete what is merged.
fn load_after_expiry(db: &mut Db, name: &Bytes) -> Result<Option<KeyRecord>> {
    let is_expiring = |db: &Db, record: &KeyRecord| record.is_hidden && record.is_deleted_here(db);
    db.find(name)?;
    let mut record = KeyRecord::load_with_value(db, name)?;
    if is_expiring(db, &record) {
        show(db, record, Changed::NoMember)?;
        record = KeyRecord::load_with_value(db, name)?;
    }
    Ok((!is_expiring(db, &record)).then_some(record))
}

fn merge_state(db: &mut Db, mut record: KeyRecord, state: State, link: LinkId) -> Result<()> {
    match state {
        State::Key(theirs) => match record.merge(db, &theirs, link)? {
            Merged::Nothing => Ok(()),
            Merged::Row => show(db, record, Changed::NoMember),
            Merged::RowAndMembers => show(db, record, Changed::AnyMember),
        },
        State::Member(member, theirs) => {
            let mut own = record.member(db, member)?;
            if !own.element.merge(&theirs, |site| db.site.seen(site)) {
                return Ok(());
            }
            own.element.delete_up_to(|site| record.deadline.deleted_up_to(site));
            let source = if own.element == theirs { link } else { 0 };
            record.save_member(db, &mut own, source)?;
            show(db, record, Changed::Member(&own.member, &own.element))
        }
    }
}

/// Moves the cursor, and takes the acknowledgement and the version vector of a complete batch.
fn advance(db: &mut Db, batch: &Batch, acknowledged: u64) -> Result<()> {
    let (now, link) = (db.now(), link_mut(db, batch.link)?);
    let stored_part = |link: &Link| {
        (link.cursor, link.has_copy, link.acknowledged, link.caught_up_at_ms / LAG_PRECISION_MS)
    };
    let before = stored_part(link);
    (link.cursor, link.clock_offset_ms) = (batch.up_to, batch.time_ms.wrapping_sub(now) as i64);
    if batch.is_complete {
        (link.has_copy, link.caught_up_at_ms) = (true, now);
        link.acknowledged = link.acknowledged.max(acknowledged);
    }
    let changed = (stored_part(link) != before).then(|| link.clone());
    let (site, store) = db.site_and_store();
    if batch.is_complete {
        site.merge_version_vector(store, &batch.seen)?;
    }
    changed.map_or(Ok(()), |link| site.put_link(store, batch.link, link))
}

const INVALID: &str = "ERR the other site sent an invalid batch";

/// An idle link is stored this often, so a new leader overestimates its lag by at most this much.
const LAG_PRECISION_MS: u64 = 30_000;
