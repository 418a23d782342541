//! Merges the value, the deadline and the members of one key together. Neither a command on the key nor
//! another site sees a part of them, so members stay with the deadline that was meant for them.

use bytes::Bytes;
use synod_resp::partition::DbKey;
use synod_resp::sites::LinkId;

use crate::commands::{Changed, show, show_contents};
use crate::db::{Db, KeyRecord};
use crate::error::Result;
use crate::merging::{Budget, Element, KeyMerge, Member};

/// What one batch has of a key.
pub(super) struct KeyChanges {
    pub key: DbKey,
    /// The value and the deadline.
    pub row: Option<[Element; 2]>,
    pub members: Vec<(Member, Element)>,
}

/// Also merges the key's staged changes. Returns false if that, or an expiry before it, needs further steps.
/// The key's database must be selected.
pub(super) fn merge(
    db: &mut Db,
    link: LinkId,
    KeyChanges { key, mut row, mut members }: KeyChanges,
    budget: &mut Budget,
) -> Result<bool> {
    let Some(mut record) = load_after_expiry(db, &key.1)? else { return Ok(false) };
    let mut merge = KeyMerge { link, key, had_ttl: false };
    let (site, store) = db.site_and_store();
    if site.staging.has_key(store, link, &merge.key)? {
        if budget.is_spent() {
            return Ok(false);
        }
        // They must follow the staged deletions.
        site.staging.put(store, link, &merge.key, None, &std::mem::take(&mut members))?;
        row = row.or(site.staging.take_row(store, &merge, budget)?);
    }
    if let Some(row) = &row {
        merge.had_ttl = record.expires_at().is_some() || row[1].expires_at().is_some();
        record.merge(db, row, link);
    }
    let is_done = step(db, record, &merge, members, budget)?;
    if !is_done {
        let (site, store) = db.site_and_store();
        site.staging.set_unfinished(store, Some(merge))?;
    }
    Ok(is_done)
}

/// Continues an unfinished merge, which does not need its link. Then discards what removed links have staged.
pub(super) fn maintain(db: &mut Db, mut budget: Budget) -> Result<()> {
    if let Some(merge) = db.site.staging.unfinished().cloned() {
        let resume = |db: &mut Db| {
            let mut record = KeyRecord::load_with_value(db, &merge.key.1)?;
            // Batches have skipped the row meanwhile.
            record.renumber(merge.link);
            step(db, record, &merge, Vec::new(), &mut budget)
        };
        if db.is_full || !db.with_db(merge.key.0, resume)? {
            return Ok(());
        }
        // For blocked commands that could not run.
        db.written.push(merge.key);
        let (site, store) = db.site_and_store();
        site.staging.set_unfinished(store, None)?;
    }
    let removed = db.site.staging.trees().filter(|(link, _)| !db.site.links.contains_key(link));
    for (link, tree) in Vec::from_iter(removed) {
        db.delete_tree(tree)?;
        let (site, store) = db.site_and_store();
        site.staging.remove_link(store, link)?;
    }
    Ok(())
}

/// Merges these members and some staged ones. Returns whether none are left.
fn step(
    db: &mut Db,
    mut record: KeyRecord,
    merge: &KeyMerge,
    members: Vec<(Member, Element)>,
    budget: &mut Budget,
) -> Result<bool> {
    let (site, store) = db.site_and_store();
    let (staged, is_last) = site.staging.take(store, merge, budget)?;
    update_hidden(db, &mut record)?;
    for (member, theirs) in members.into_iter().chain(staged) {
        let mut own = record.member(db, member)?;
        if !own.element.merge(&theirs, own.member.kind(), &db.site) {
            continue;
        }
        let source = if own.element == theirs { merge.link } else { 0 };
        record.save_member(db, &mut own, source)?;
        if !record.value.is_live() {
            show_contents(db, &record, Changed::Member(&own.member, &own.element))?;
        }
        update_hidden(db, &mut record)?;
    }
    if !is_last {
        show_contents(db, &record, Changed::NoMember)?;
        record.save(db)?;
    } else if record.has_changed() {
        let has_deleted = merge.had_ttl && record.delete_with_deadline(db)?;
        show(db, record, if has_deleted { Changed::AnyMember } else { Changed::NoMember })?;
    }
    Ok(is_last)
}

/// An expired key stays hidden while it has members, because their deletions may be about to be merged.
fn update_hidden(db: &mut Db, record: &mut KeyRecord) -> Result<()> {
    record.is_hidden =
        record.is_expired(db) || (record.is_hidden && record.visible_kind(db)?.is_some());
    Ok(())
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
