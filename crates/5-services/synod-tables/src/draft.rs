//! A *draft* is a table or topic that a restore is still filling. This file changes a copy of the catalog;
//! `router/drafts.rs` stores it and marks the partitions. All of it came with format 6.
//!
//! Its name is the final one, a tilde and the ID of the restoring client's lease. No user's name has a tilde,
//! and listings leave drafts out. The reconciler removes a draft when its lease has ended.

use synod_base::{GroupId, LeaseId, wire};
use synod_request::groups::DeletionMark;

use crate::deletion::Deletion;
use crate::error::TableError;
use crate::router::records::Records;

/// A request about a draft.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DraftCall {
    /// Fails if `Publish` would be refused now. The draft need not exist yet.
    Check { replace: bool },
    /// Returns its `Table`.
    Describe,
    /// Gives the draft with this ID its final name. It may be repeated.
    Publish { id: GroupId, replace: bool },
}

wire!(enum DraftCall { 0 => Check { replace }, 1 => Describe, 2 => Publish { id, replace } });

/// The name of a table or topic while the holder of this lease restores it.
#[must_use]
pub fn draft_name(name: &str, lease: LeaseId) -> String {
    format!("{name}~{:016x}", lease.0)
}

/// The name that a draft will get. Any other name is returned as it is.
#[must_use]
pub fn final_name(name: &str) -> &str {
    parse_draft_name(name).map_or(name, |(name, _)| name)
}

/// Whether this is the name of a draft.
#[must_use]
pub fn is_draft(name: &str) -> bool {
    parse_draft_name(name).is_some()
}

pub(crate) fn parse_draft_name(draft: &str) -> Option<(&str, LeaseId)> {
    let (name, digits) = draft.split_once('~').filter(|(_, digits)| digits.len() == 16)?;
    Some((name, LeaseId(u64::from_str_radix(digits, 16).ok()? as _)))
}

impl Records {
    /// Gives a draft its final name. As after an undelete, it serves when its partitions have the new mark.
    pub fn publish(&mut self, draft: &str) -> Result<(), TableError> {
        let name = final_name(draft);
        let mark = DeletionMark { number: self.catalog.next_number(), is_deleted: false };
        self.rename(draft, name, Deletion::ending_with(mark))?;
        let (config, assignments) = (self.configs.remove(draft), self.assignments.remove(draft));
        self.configs.extend(config.map(|config| (name.into(), config)));
        self.assignments.extend(assignments.map(|all| (name.into(), all)));
        Ok(())
    }
}
