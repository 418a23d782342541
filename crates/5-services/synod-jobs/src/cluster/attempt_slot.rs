//! The two claim keys of a task, which allow one speculative attempt next to the original.
//!
//! A pending task is claimed on the first slot. If that attempt is a straggler, a backup attempt may claim
//! the free slot. The first attempt to commit frees both slots. An attempt that ends in any other way frees
//! only its own, and the task is pending again when both are free.

use crate::cluster::names::{JobKey, TaskId};
use crate::cluster::records::ClaimRecord;
use crate::cluster::view::{JobView, Versioned};
use std::collections::BTreeMap;

#[doc(hidden)]
pub use crate::deprecated::cluster_attempt_slot::*;

/// One of the two claims that a task can have at a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum AttemptSlot {
    /// `claim/<task>`.
    First,
    /// `backup/<task>`.
    Second,
}

impl AttemptSlot {
    /// Both slots, in the order in which they are claimed.
    pub const ALL: [AttemptSlot; 2] = [AttemptSlot::First, AttemptSlot::Second];

    /// The key of the claim of a task on this slot.
    pub fn key(self, task: TaskId) -> JobKey {
        match self {
            AttemptSlot::First => JobKey::Claim(task),
            AttemptSlot::Second => JobKey::Backup(task),
        }
    }

    /// The claims on this slot, by task.
    pub fn claims(self, job: &JobView) -> &BTreeMap<TaskId, Versioned<ClaimRecord>> {
        match self {
            AttemptSlot::First => &job.claims,
            AttemptSlot::Second => &job.backups,
        }
    }
}

impl JobView {
    /// The running attempts of a task.
    pub fn attempts_of(
        &self,
        task: TaskId,
    ) -> impl Iterator<Item = (AttemptSlot, &Versioned<ClaimRecord>)> {
        AttemptSlot::ALL
            .into_iter()
            .filter_map(move |slot| Some((slot, slot.claims(self).get(&task)?)))
    }

    /// The running attempts of all tasks.
    pub fn attempts(&self) -> impl Iterator<Item = (TaskId, AttemptSlot, &Versioned<ClaimRecord>)> {
        AttemptSlot::ALL.into_iter().flat_map(|slot| {
            slot.claims(self).iter().map(move |(task, claim)| (*task, slot, claim))
        })
    }

    /// If exactly one attempt of the task is running, returns it and the free slot.
    pub fn lone_attempt(&self, task: TaskId) -> Option<(AttemptSlot, &Versioned<ClaimRecord>)> {
        match (self.claims.get(&task), self.backups.get(&task)) {
            (Some(claim), None) => Some((AttemptSlot::Second, claim)),
            (None, Some(claim)) => Some((AttemptSlot::First, claim)),
            _ => None,
        }
    }
}
