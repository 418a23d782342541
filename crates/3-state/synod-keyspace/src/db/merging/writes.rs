//! Records this site's writes and expirations in a key's elements.

use bytes::Bytes;

use super::KeyRecord;
use crate::db::Db;
use crate::error::Result;
use crate::kind::Kind;
use crate::merging::{Amount, Element, Member, WRITTEN_AT, Write, WriteId};

impl KeyRecord {
    /// Applies writes to the state that their command has seen, after deleting what it could not see.
    pub fn apply<'a>(
        &mut self,
        db: &mut Db,
        writes: impl Iterator<Item = &'a Write>,
    ) -> Result<()> {
        if self.is_hidden {
            self.delete(db)?;
        } else if let Some((_, visible)) = self.visible_kind(db)? {
            while self.delete_member_at(db, visible)? {}
        }
        for write in writes {
            self.apply_one(db, write)?;
        }
        Ok(())
    }

    /// Hides the key if it has expired, and deletes a bounded part of it if that is this site's job.
    pub fn check_expiry(&mut self, db: &mut Db) -> Result<()> {
        self.is_hidden = self.is_expired(db);
        if self.is_hidden && self.is_deleted_here(db) {
            let cost_limit = db.cost + EXPIRY_STEP_BYTES;
            for _ in 0..EXPIRY_STEP_MEMBERS {
                if !self.delete_member_at(db, 0)? {
                    return self.delete(db);
                } else if db.cost > cost_limit {
                    break;
                }
            }
        }
        Ok(())
    }

    /// Cancels all elements.
    pub fn delete(&mut self, db: &mut Db) -> Result<()> {
        while self.delete_member_at(db, 0)? {}
        if self.value.delete() | self.deadline.delete() {
            self.change = Some(0);
        }
        (self.is_hidden, self.is_value_omitted) = (false, false);
        Ok(())
    }

    /// A deadline that has only tombstones was deleted, together with the earlier writes of those sites.
    /// Over a new link, the tombstones of such members may be missing. Returns whether any were.
    pub fn delete_with_deadline(&mut self, db: &mut Db) -> Result<bool> {
        let (mut has_deleted, mut rank) = (false, 0);
        while !self.deadline.is_live()
            && let Some(mut own) = self.live_member(db, rank)?
        {
            if own.element.delete_up_to(&self.deadline) {
                self.save_member(db, &mut own, 0)?;
                has_deleted = true;
            }
            rank += u64::from(own.element.is_live());
        }
        Ok(has_deleted)
    }

    fn apply_one(&mut self, db: &mut Db, write: &Write) -> Result<()> {
        let (id, now) = (db.site.next_write(), db.now());
        match write {
            Write::Delete | Write::Expired => self.delete(db)?,
            Write::Deadline(at) => self.assign_deadline(id, *at),
            Write::Set { value, deadline } => {
                self.delete(db)?;
                self.value.assign(id, now, value.clone(), Amount::ZERO);
                self.assign_deadline(id, *deadline);
            }
            Write::Increment(amount) => {
                self.value.increment(id, |sum| sum.plus(*amount, Kind::String));
                self.change = Some(0);
                self.renew_deadline(id, now);
            }
            Write::SetMember { member, value } => {
                let time_ms = if member.kind() == Kind::Set { 0 } else { now };
                let sum = Amount::of_assignment(value, member.kind());
                self.change_member(db, member, |own| own.assign(id, time_ms, value.clone(), sum))?;
                self.renew_deadline(id, now);
            }
            Write::IncrementMember { member, amount } => {
                let add = |sum: Amount| sum.plus(*amount, member.kind());
                self.change_member(db, member, |own| own.increment(id, add))?;
                self.renew_deadline(id, now);
            }
            Write::DeleteMember(member) => {
                self.change_member(db, member, |own| _ = own.delete())?
            }
        }
        Ok(())
    }

    fn change_member(
        &mut self,
        db: &mut Db,
        member: &Member,
        change: impl FnOnce(&mut Element),
    ) -> Result<()> {
        let mut own = self.member(db, member.clone())?;
        change(&mut own.element);
        self.save_member(db, &mut own, 0)
    }

    /// Returns whether there was a member of this rank.
    fn delete_member_at(&mut self, db: &mut Db, rank: u64) -> Result<bool> {
        let Some(mut own) = self.live_member(db, rank)? else { return Ok(false) };
        own.element.delete();
        self.save_member(db, &mut own, 0).map(|()| true)
    }

    /// Otherwise a write that survives a concurrent expiry would never expire, and a deadline from
    /// another site would delete writes that were made after it passed.
    fn renew_deadline(&mut self, id: WriteId, now: u64) {
        if let at @ Some(_) = self.expires_at() {
            self.assign_deadline(id, at);
        } else if !self.deadline.is_persistent() {
            self.assign_deadline(id, Some(WRITTEN_AT | now));
        }
    }

    fn assign_deadline(&mut self, id: WriteId, at: Option<u64>) {
        let value = at.map_or_else(Bytes::new, |at| Bytes::copy_from_slice(&at.to_be_bytes()));
        self.deadline.assign(id, 0, value, Amount::ZERO);
        self.change = Some(0);
    }
}

/// Both are well within the limits of a command.
const EXPIRY_STEP_MEMBERS: usize = 20_000;
const EXPIRY_STEP_BYTES: usize = 32 * 1024 * 1024;
