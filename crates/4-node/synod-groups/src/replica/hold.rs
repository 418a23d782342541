//! A follower's part in a comparison of replicas, which needs views at the same log position.
//!
//! The follower stops applying, but still accepts and acknowledges entries, so clients notice nothing. The
//! leader then takes its view, and the follower applies exactly up to that position.

use std::time::Duration;

use synod_base::{Instant, LogIndex};
use synod_request::groups::CallError;

use super::Replica;
use crate::outbox::Outbox;
use crate::task::Capture;

#[derive(Clone, Copy)]
pub(super) struct Hold {
    pub backup: u64,
    pub until: Instant,
    /// Later entries stay in the apply queue.
    pub limit: LogIndex,
}

impl Replica {
    pub fn hold(&mut self, now: Instant, backup: u64) -> Result<(), CallError> {
        let is_torn = self.stored < self.status.consistent_from;
        if self.is_leader() || is_torn || self.hold.is_some() || self.capture.is_some() {
            return Err(CallError::Overloaded);
        }
        self.hold = Some(Hold { backup, until: now + MAX_HOLD, limit: LogIndex(0) });
        Ok(())
    }

    pub fn is_held(&self) -> bool {
        self.hold.is_some()
    }

    /// The view is at a later position if the replica was past `index` when it was held.
    pub fn capture_at(&mut self, capture: Capture, index: LogIndex) -> Result<(), CallError> {
        let hold = self.hold.filter(|hold| hold.backup == capture.backup);
        let hold = hold.ok_or(CallError::Overloaded)?;
        self.capture(capture)?;
        self.hold = Some(Hold { limit: index, ..hold });
        Ok(())
    }

    /// Returns whether a hold has ended.
    pub(super) fn end_hold_if(
        &mut self,
        ends: impl FnOnce(&mut Hold) -> bool,
        out: &mut Outbox,
    ) -> bool {
        let Some(hold) = self.hold.take_if(ends) else { return false };
        let capture = self.capture.take_if(|capture| capture.backup == hold.backup);
        out.reject(capture.map(|capture| capture.id), CallError::Overloaded);
        true
    }

    /// The last entry that a task may apply.
    pub(super) fn apply_limit(&self) -> LogIndex {
        self.hold.map_or(LogIndex(u64::MAX), |hold| hold.limit)
    }
}

const MAX_HOLD: Duration = Duration::from_secs(2);
