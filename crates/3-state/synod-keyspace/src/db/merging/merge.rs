//! Merges the row of a key from another site, so that no write outlives its TTL if that site is then lost.

use synod_resp::sites::LinkId;

use super::KeyRecord;
use crate::db::Db;
use crate::error::Result;
use crate::merging::Element;

/// What the merge of a key's row has changed.
pub(crate) enum Merged {
    Nothing,
    Row,
    RowAndMembers,
}

impl KeyRecord {
    pub fn merge(&mut self, db: &mut Db, theirs: &[Element; 2], link: LinkId) -> Result<Merged> {
        let ([value, deadline], old) = (theirs, self.deadline.clone());
        let seen = |site| db.site.seen(site);
        let has_new_value = self.value.merge(value, seen);
        self.deadline.merge_deadline(deadline, seen);

        let mut has_deleted = false;
        if (old.stands_for_others() || deadline.stands_for_others())
            && !self.deadline.stands_for_others()
        {
            if self.deadline.has_provisional_tombstone() {
                // The row at the end of the transfer decides, so that not every batch searches the members.
                self.apply_fallbacks(db, old.has_fallback() && deadline.is_in_transfer())?;
            } else if old.expires_at().is_some() {
                has_deleted = self.complete_deletion(db, &old, deadline)?;
            }
        }

        // A fallback depends on the members too, so the sender must decide again with those of this site.
        let has_fallback = self.deadline.has_fallback();
        let has_ended_theirs = deadline.has_fallback() && !has_fallback;
        if !has_new_value && self.deadline == old && !has_ended_theirs {
            return Ok(Merged::Nothing);
        }
        let is_theirs = self.value == *value && self.deadline == *deadline;
        self.change = Some(if is_theirs && !has_fallback && !has_deleted { link } else { 0 });
        Ok(if has_deleted { Merged::RowAndMembers } else { Merged::Row })
    }

    /// Gives the key its provisional deadline again, if the deletion that cancelled it has missed a write.
    fn apply_fallbacks(&mut self, db: &mut Db, was_missed: bool) -> Result<()> {
        let Some(fallbacks) = self.deadline.with_fallbacks() else { return Ok(()) };
        let (mut is_missed, mut rank) =
            (was_missed || self.deadline.lacks_share_for(&self.value), 0);
        while !is_missed && let Some(own) = self.live_member(db, rank)? {
            (is_missed, rank) = (self.deadline.lacks_share_for(&own.element), rank + 1);
        }
        if is_missed {
            self.deadline = fallbacks;
        }
        Ok(())
    }

    /// Deletes the members whose tombstones are still on their way. Returns whether there were any.
    fn complete_deletion(&mut self, db: &mut Db, old: &Element, theirs: &Element) -> Result<bool> {
        let (mut has_deleted, mut rank) = (false, 0);
        while let Some(mut own) = self.live_member(db, rank)? {
            // A member without a share may instead be from 0.3.0, and unknown to the deleting site. A row
            // that is not provisional follows the tombstones of its members, so it needs no such guess.
            let seen = |site| if theirs.is_in_transfer() { db.site.seen(site) } else { 0 };
            let replaced = |site| old.replaced_up_to(site, seen(site));
            let number = |site| replaced(site).max(self.deadline.deleted_up_to(site));
            if own.element.delete_up_to(number) {
                self.save_member(db, &mut own, 0)?;
                has_deleted = true;
            }
            rank += u64::from(own.element.is_live());
        }
        Ok(has_deleted)
    }
}
