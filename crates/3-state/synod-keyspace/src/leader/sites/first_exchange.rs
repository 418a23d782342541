//! Keeps a key's old contents apart from its new ones while two sites exchange their keys over a new link.
//!
//! The other site may have deleted what this site has, and dropped the tombstones. It recreates them when it
//! gets this site's keys, and only then sends its version vector. Until that arrives, a key that exists here
//! is staged: merged earlier, its new members and TTL would join the deleted ones.

use synod_resp::sites::LinkId;

use super::key_merge::KeyChanges;
use crate::db::{Db, KeyRecord};
use crate::error::Result;
use crate::kind::Kind;
use crate::merging::Element;

/// Whether this site has uncancelled writes to the key, even hidden ones. Its database must be selected.
pub(super) fn must_wait(db: &mut Db, changes: &KeyChanges) -> Result<bool> {
    Ok(KeyRecord::load(db, &changes.key.1)?.visible_kind(db)?.is_some())
}

/// Recreates this site's dropped tombstones for changes that are about to be staged, because the other site
/// waits for them too. Then removes the changes that this site already has, unless they may have to replace
/// staged ones. Their database must be selected.
pub(super) fn prepare_to_stage(db: &mut Db, link: LinkId, changes: &mut KeyChanges) -> Result<()> {
    let (site, store) = db.site_and_store();
    let has_staged = site.staging.has_key(store, link, &changes.key)?;
    let mut record = KeyRecord::load(db, &changes.key.1)?;
    for (member, theirs) in std::mem::take(&mut changes.members) {
        let (kind, mut own) = (member.kind(), record.member(db, member)?);
        if own.element.recreate_tombstones(&theirs, kind, &db.site) {
            record.save_member(db, &mut own, 0)?;
        }
        if has_staged || would_change(db, &own.element, &theirs, kind) {
            changes.members.push((own.member, theirs));
        }
    }
    if let Some(row @ [value, deadline]) = &changes.row {
        record.recreate_tombstones(db, row);
        if !has_staged
            && !would_change(db, &record.value, value, Kind::String)
            && !would_change(db, &record.deadline, deadline, Kind::String)
        {
            changes.row = None;
        }
    }
    if record.has_changed() { record.save(db) } else { Ok(()) }
}

fn would_change(db: &Db, own: &Element, theirs: &Element, kind: Kind) -> bool {
    own.clone().merge(theirs, kind, &db.site)
}
