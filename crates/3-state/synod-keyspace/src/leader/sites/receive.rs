//! Merges a batch from another site. Everything is checked first, and its elements and the cursor then go
//! into one patch. If a key needs several steps, the batch is merged up to that key, and is repeated.

use std::collections::BTreeMap;

use synod_base::FormatVersion;
use synod_resp::limits::{DATABASES, MAX_KEY_BYTES};
use synod_resp::partition::DbKey;
use synod_resp::sites::{Batch, Change, LinkId, Position, SiteResponse};
use synod_resp::slot;

use super::key_merge::{self, KeyChanges};
use super::{check_history, first_exchange, link_mut};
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
        advance(&mut self.db, batch)?;
        if batch.is_complete {
            self.replication.unconfirmed.on_merged(&mut self.db, batch)?;
        }
        Ok(SiteResponse::Cursor(batch.up_to))
    }

    /// Merges the keys of which all changes have arrived, and stages the others. Returns false if a key needs
    /// further steps.
    fn merge_changes(&mut self, batch: &Batch, states: Vec<State>) -> Result<bool> {
        let (mut whole, mut staged) = group_by_key(batch, states);
        // Release 0.3.0 would lose staged changes. If there are some, the cluster has format 5.
        let may_stage = self.format >= FormatVersion::V5 || !self.db.site.staging.is_empty();
        if batch.is_complete || !may_stage {
            whole.append(&mut staged);
        }
        let is_first_exchange = self.track_first_exchange(batch)? && may_stage;
        if is_first_exchange {
            for changes in std::mem::take(&mut whole) {
                let must_wait = |db: &mut Db| first_exchange::must_wait(db, &changes);
                match self.db.without_limits(|db| db.with_db(changes.key.0, must_wait))? {
                    true => staged.push(changes),
                    false => whole.push(changes),
                }
            }
        }

        let (mut whole, mut budget) = (whole.into_iter(), self.replication.merge_budget());
        // A sender omits a row that this site has, so a complete batch also completes all staged keys.
        let completed = (batch.is_complete && !is_first_exchange).then_some(batch.link);
        while let Some(changes) = next_key(&mut self.db, &mut whole, completed)? {
            let number = changes.key.0;
            let merge = |db: &mut Db| key_merge::merge(db, batch.link, changes, &mut budget);
            let is_done = self.db.without_limits(|db| db.with_db(number, merge))?;
            self.publish_effects();
            if !is_done {
                return Ok(false);
            }
        }
        // Only together with the cursor. Otherwise an older batch could complete these keys.
        for changes in staged {
            self.db.without_limits(|db| stage(db, batch.link, changes, is_first_exchange))?;
            self.db.end_command();
        }
        Ok(true)
    }

    /// Notes the link's first version vector, and returns whether the batch precedes it. Merging the staged
    /// keys takes many turns, and the batches that arrive meanwhile must not add to them.
    fn track_first_exchange(&mut self, batch: &Batch) -> Result<bool> {
        let ends = &mut self.replication.first_vectors;
        if link_mut(&mut self.db, batch.link)?.acknowledged > 0 {
            ends.remove(&batch.link);
            return Ok(false);
        } else if !batch.seen.is_empty() {
            ends.entry(batch.link).or_insert(batch.up_to.number);
            return Ok(false);
        }
        Ok(ends.get(&batch.link).is_none_or(|end| batch.up_to.number < *end))
    }
}

/// Returns the keys whose row is in the batch, and those with only members.
fn group_by_key(batch: &Batch, states: Vec<State>) -> (Vec<KeyChanges>, Vec<KeyChanges>) {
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
    let without_row = |(key, members)| KeyChanges { key, row: None, members };
    (whole, partial.into_iter().map(without_row).collect())
}

/// The keys of the batch, and then those that the `completed` link has staged.
fn next_key(
    db: &mut Db,
    in_batch: &mut impl Iterator<Item = KeyChanges>,
    completed: Option<LinkId>,
) -> Result<Option<KeyChanges>> {
    let next = in_batch.next();
    let Some(link) = completed.filter(|_| next.is_none()) else { return Ok(next) };
    let staged = db.without_limits(|db| {
        let (site, store) = db.site_and_store();
        site.staging.first_key(store, link)
    })?;
    let Some(key) = staged else { return Ok(None) };
    check_space(db).map(|()| Some(KeyChanges { key, row: None, members: Vec::new() }))
}

fn stage(
    db: &mut Db,
    link: LinkId,
    mut changes: KeyChanges,
    is_first_exchange: bool,
) -> Result<()> {
    if is_first_exchange {
        db.with_db(changes.key.0, |db| first_exchange::prepare_to_stage(db, link, &mut changes))?;
    }
    let (KeyChanges { key, row, members }, (site, store)) = (changes, db.site_and_store());
    if row.is_none() && members.is_empty() {
        return Ok(());
    }
    site.staging.put(store, link, &key, row.as_ref(), &members)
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

/// Moves the cursor.
fn advance(db: &mut Db, batch: &Batch) -> Result<()> {
    let has_staged = db.site.staging.has_link(batch.link);
    let (now, link) = (db.now(), link_mut(db, batch.link)?);
    let stored_part =
        |link: &Link| (link.cursor, link.has_copy, link.caught_up_at_ms / LAG_PRECISION_MS);
    let before = stored_part(link);
    (link.cursor, link.clock_offset_ms) = (batch.up_to, batch.time_ms.wrapping_sub(now) as i64);
    link.has_copy |= batch.is_complete;
    if batch.is_complete && !has_staged {
        link.caught_up_at_ms = now;
    }
    let changed = (stored_part(link) != before).then(|| link.clone());
    let (site, store) = db.site_and_store();
    changed.map_or(Ok(()), |link| site.put_link(store, batch.link, link))
}

const INVALID: &str = "ERR the other site sent an invalid batch";

/// An idle link is stored this often, so a new leader overestimates its lag by at most this much.
const LAG_PRECISION_MS: u64 = 30_000;
