//! Merges a batch from another site. Everything is checked first, and its elements and the cursor then go
//! into one patch. If a key needs several steps, the batch is merged up to that key, and is repeated.

use std::collections::BTreeMap;

use synod_base::FormatVersion;
use synod_resp::limits::{DATABASES, MAX_KEY_BYTES};
use synod_resp::partition::DbKey;
use synod_resp::sites::{Batch, Change, Position, SiteResponse};
use synod_resp::slot;

use super::key_merge::{self, KeyChanges};
use super::{check_history, link_mut};
use crate::db::Db;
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
        } else if self.db.site.staging.unfinished().is_some() {
            return check_space(&self.db).map(|()| SiteResponse::Pending);
        } else if self.declare(&batch.prefixes, false)? == SiteResponse::Pending {
            return Ok(SiteResponse::Pending);
        }
        let db = &mut self.db;
        let acknowledged = batch.seen.get(&db.site.config.id).copied().unwrap_or(0);
        if acknowledged > db.site.position.number {
            check_history(db, Position { epoch: 0, number: acknowledged })?;
        }
        ensure(batch.up_to.number >= cursor.number && db.site.can_merge(&batch.seen), INVALID)?;
        if !batch.changes.is_empty() {
            check_space(db)?;
        }
        let states = batch.changes.iter().map(|change| check(db, change)).collect::<Result<_>>()?;
        if !self.merge_changes(batch, states)? {
            return Ok(SiteResponse::Pending);
        }
        advance(&mut self.db, batch, acknowledged).map(|()| SiteResponse::Cursor(batch.up_to))
    }

    /// Merges the keys of which all changes have arrived, and stages the members of the others. Returns false
    /// if a key needs further steps.
    fn merge_changes(&mut self, batch: &Batch, states: Vec<State>) -> Result<bool> {
        let (mut whole, mut partial) = (Vec::new(), BTreeMap::<DbKey, Vec<_>>::new());
        for (change, state) in batch.changes.iter().zip(states) {
            let key = (change.db, change.key.clone());
            match state {
                State::Member(member, element) => {
                    partial.entry(key).or_default().push((member, element));
                }
                State::Key(row) => {
                    let members = partial.remove(&key).unwrap_or_default();
                    whole.push(KeyChanges { key, row: Some(row), members });
                }
            }
        }
        // Release 0.3.0 would lose staged members. If there are some, the cluster has format 5.
        let may_stage = self.format >= FormatVersion::V5 || !self.db.site.staging.is_empty();
        if batch.is_complete || !may_stage {
            let without_row = |(key, members)| KeyChanges { key, row: None, members };
            whole.extend(std::mem::take(&mut partial).into_iter().map(without_row));
        }

        let (mut whole, mut budget) = (whole.into_iter(), self.replication.merge_budget());
        while let Some(changes) = next_key(&mut self.db, batch, &mut whole)? {
            let number = changes.key.0;
            let merge = |db: &mut Db| key_merge::merge(db, batch.link, changes, &mut budget);
            let is_done = self.db.without_limits(|db| db.with_db(number, merge))?;
            self.publish_effects();
            if !is_done {
                return Ok(false);
            }
        }
        // Only together with the cursor. Otherwise an older batch could complete these keys.
        for (key, members) in partial {
            self.db.without_limits(|db| {
                let (site, store) = db.site_and_store();
                site.staging.put(store, batch.link, &key, &members)
            })?;
            self.db.end_command();
        }
        Ok(true)
    }
}

/// A sender omits a row that this site has, so a complete batch also completes all staged keys.
fn next_key(
    db: &mut Db,
    batch: &Batch,
    in_batch: &mut impl Iterator<Item = KeyChanges>,
) -> Result<Option<KeyChanges>> {
    let next = in_batch.next();
    if next.is_some() || !batch.is_complete {
        return Ok(next);
    }
    let staged = db.without_limits(|db| {
        let (site, store) = db.site_and_store();
        site.staging.first_key(store, batch.link)
    })?;
    let Some(key) = staged else { return Ok(None) };
    check_space(db).map(|()| Some(KeyChanges { key, row: None, members: Vec::new() }))
}

fn check_space(db: &Db) -> Result<()> {
    match db.is_full {
        true => Err(format!("ERR site {} is out of space", db.site.config.name).into()),
        false => Ok(()),
    }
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
