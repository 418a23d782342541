//! Which keys are merging keys, and how commands report their writes to them.

mod members;
mod record;
mod writes;

pub(crate) use record::KeyRecord;

use bytes::Bytes;
use synod_resp::commands::printable;

use super::Db;
use crate::error::{CommandError, Halt, Result};
use crate::merging::{Site, Write};
use crate::store::Store;

/// Why a command cannot run on a merging key.
#[derive(Clone, Copy)]
pub(crate) enum Refusal {
    /// A prefix with local conditions allows it, with one winner at each site.
    SingleWinner,
    Fencing,
    NoMergeRule,
}

impl Db {
    /// For a borrowed key, its own partition has decided, because it may know a prefix earlier or later.
    #[inline]
    pub fn is_merging(&self, name: &Bytes) -> bool {
        self.borrowed_as_merging(name).unwrap_or_else(|| self.site.prefix_of(name).is_some())
    }

    /// Reports a write, if the key is a merging key. It is recorded when the command has succeeded.
    #[inline]
    pub fn report(&mut self, name: &Bytes, write: impl FnOnce() -> Write) {
        if self.is_merging(name) {
            self.merging_writes.push(((self.caller.db, name.clone()), write()));
        }
    }

    /// Fails if the key is a merging key, unless its prefix allows the command.
    pub fn refuse_merging(&self, name: &Bytes, command: &str, why: Refusal) -> Result<()> {
        if !self.is_merging(name) {
            return Ok(());
        }
        let option = match why {
            Refusal::SingleWinner if self.site.has_local_conditions(name) => return Ok(()),
            Refusal::SingleWinner => {
                ", or allow a winner per site with `synod sites init --local-conditions`"
            }
            Refusal::Fencing | Refusal::NoMergeRule => "",
        };
        let why = match why {
            Refusal::SingleWinner | Refusal::Fencing => {
                "needs one order of writes, but all sites write this key"
            }
            Refusal::NoMergeRule => "cannot be merged with the writes of other sites",
        };
        let prefix = printable(self.site.prefix_of(name).unwrap_or(name));
        Err(format!(
            "MERGING {command} {why}; use a key that does not start with '{prefix}'{option}"
        )
        .into())
    }

    pub fn site_and_store(&mut self) -> (&mut Site, &mut Store) {
        (&mut self.site, &mut self.store)
    }

    /// For work that must complete, whatever the size of the key.
    pub fn without_limits<T>(&mut self, work: impl FnOnce(&mut Db) -> T) -> T {
        let had_limits = std::mem::replace(&mut self.has_limits, false);
        let result = work(self);
        self.has_limits = had_limits;
        result
    }

    /// The outcome of a command on a key that is partly merged. The client's node repeats a paused command.
    #[cold]
    pub(super) fn unfinished_merge(&self) -> CommandError {
        let stopped =
            "OOM the disk became full while this key was merged from another site; free some space";
        if self.is_full { Halt::Exceeded(stopped.into()) } else { Halt::Paused }.into()
    }

    /// Whether this may be an expired merging key that is not yet deleted.
    pub(super) fn may_be_hidden(&mut self, name: &Bytes) -> Result<bool> {
        Ok(match self.borrowed_as_merging(name) {
            Some(is_merging) => is_merging,
            None => self.is_merging(name) && KeyRecord::load(self, name)?.is_hidden,
        })
    }

    /// Called before the visible key is removed.
    pub(super) fn expire_merging(&mut self, name: &Bytes) -> Result<()> {
        if self.borrowed_as_merging(name).is_some() {
            self.report(name, || Write::Expired);
            return Ok(());
        }
        let mut record = KeyRecord::load_with_value(self, name)?;
        record.check_expiry(self)?;
        record.save(self)
    }

    #[inline]
    fn borrowed_as_merging(&self, name: &Bytes) -> Option<bool> {
        match self.borrowed.is_empty() {
            true => None,
            false => self.borrowed.get(&(self.caller.db, name.clone())).copied(),
        }
    }
}
