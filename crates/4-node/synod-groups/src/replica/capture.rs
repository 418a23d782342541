//! A replica's part in a backup: it brings its stored state to one log position, of which the host keeps a
//! view.
//!
//! For a consistent backup, the leader first pauses: it proposes nothing new, and waits for what it has
//! proposed. The pause only makes it likely that the position still holds when all groups have been captured.
//! `Confirm` proves that with a read barrier, so the pause may end at any time without harm.

use std::time::Duration;

use synod_base::{Instant, LogStart, ProposalId};
use synod_request::groups::{CallError, Outcome};

use super::{Replica, Unconfirmed};
use crate::outbox::Outbox;
use crate::task::Capture;

#[derive(Clone, Copy)]
pub(super) struct Pause {
    backup: u64,
    until: Instant,
}

impl Replica {
    /// On the leader: pauses, and captures the state once all proposals are applied.
    pub fn pause(&mut self, now: Instant, capture: Capture) -> Result<(), CallError> {
        if self.pause.is_some() || !self.end_early_replies() {
            return Err(CallError::Overloaded);
        }
        self.capture(capture)?;
        self.hold = None;
        self.pause = Some(Pause { backup: capture.backup, until: now + MAX_PAUSE });
        Ok(())
    }

    /// Captures the state after the next task. A state that the log cannot complete counts as none.
    pub fn capture(&mut self, capture: Capture) -> Result<(), CallError> {
        if self.core.status().commit_index < self.status.consistent_from {
            return Err(CallError::NoReplica);
        }
        if self.capture.is_some() || self.pause.is_some() {
            return Err(CallError::Overloaded);
        }
        self.capture = Some(capture);
        Ok(())
    }

    pub fn confirm(&mut self, id: ProposalId, backup: u64, position: LogStart) {
        self.reads.push(Instant::ZERO, Unconfirmed::Position { id, backup, position });
    }

    /// Everything that was committed when the call arrived is applied.
    pub(super) fn on_confirmed(
        &mut self,
        id: ProposalId,
        backup: u64,
        position: LogStart,
        out: &mut Outbox,
    ) {
        let outcome = if self.applied == position { Outcome::Done } else { Outcome::InProgress };
        out.answers.push((id, Ok(outcome)));
        self.resume(backup, out);
    }

    /// Returns whether this backup had paused or held the replica.
    pub fn resume(&mut self, backup: u64, out: &mut Outbox) -> bool {
        self.end_pause_if(|pause| pause.backup == backup, out)
            || self.end_hold_if(|hold| hold.backup == backup, out)
    }

    pub(super) fn end_overdue_pause(&mut self, now: Instant, out: &mut Outbox) {
        self.end_pause_if(|pause| pause.until <= now, out);
        let is_leader = self.hold.is_some() && self.is_leader();
        self.end_hold_if(|hold| is_leader || hold.until <= now, out);
    }

    pub(super) fn end_pause_if(
        &mut self,
        ends: impl FnOnce(&mut Pause) -> bool,
        out: &mut Outbox,
    ) -> bool {
        let has_ended = self.pause.take_if(ends).is_some();
        if has_ended {
            out.reject(self.capture.take().map(|capture| capture.id), CallError::Overloaded);
            self.was_resumed = true;
        }
        has_ended
    }

    /// Whether a task that applies all queued entries would leave the state to capture.
    pub(super) fn can_capture(&self) -> bool {
        if self.capture.is_none() || self.applied.index < self.status.consistent_from {
            return false;
        }
        if self.hold.is_some_and(|hold| self.applied.index < hold.limit) {
            return false;
        }
        let status = self.core.status();
        let has_applied_all =
            (self.applied.term, self.applied.index) == (status.term, status.last_index);
        self.pause.is_none() || (has_applied_all && !self.is_proposing_batch())
    }
}

/// Far below the timeout of the calls that wait meanwhile.
const MAX_PAUSE: Duration = Duration::from_secs(2);
