//! [`Writes`]: commands on their way into the log.
//!
//! A write keeps waiting for its entry if leadership is lost, because what is committed instead shows
//! for certain whether it happened. So a leadership transfer leaves no outcome unknown. This relies on
//! an entry keeping its index and term forever.

use std::collections::VecDeque;

use bytes::Bytes;
use synod_base::limits::MAX_ENTRY_BYTES;
use synod_base::{GroupId, LogStart, NodeId};
use synod_consensus::Core;
use synod_request::groups::CallError;

use crate::caller::{Caller, ids_of};
use crate::outbox::Outbox;

#[derive(Default)]
pub(super) struct Writes {
    /// Each caller with the concatenation of its commands.
    queued: VecDeque<(Caller, Bytes)>,
    pub queued_bytes: usize,
    /// The entries proposed here with the callers of their commands, ordered by term and index.
    proposed: VecDeque<(LogStart, Vec<Caller>)>,
}

impl Writes {
    pub fn push(&mut self, caller: Caller, command: Bytes) -> Result<(), CallError> {
        if self.queued_bytes > MAX_QUEUED_BYTES {
            return Err(CallError::Overloaded);
        }
        self.queued_bytes += command.len();
        self.queued.push_back((caller, command));
        Ok(())
    }

    /// An entry's payload is the concatenation of its commands.
    pub fn propose(&mut self, group: GroupId, core: &mut dyn Core, out: &mut Outbox) {
        while let Some((_, first)) = self.queued.front()
            && core.proposal_room() >= MAX_ENTRY_BYTES.max(first.len())
        {
            let mut size_bytes = 0;
            let fitting = self.queued.iter().take_while(|(_, command)| {
                size_bytes += command.len();
                size_bytes <= ENTRY_TARGET_BYTES
            });
            let count = fitting.count().max(1);
            if !out.throttle.admit(group, self.queued.iter().take(count).map(|c| c.1.len()).sum()) {
                return;
            }
            let (callers, commands): (Vec<_>, Vec<_>) = self.queued.drain(..count).unzip();
            let payload = match &commands[..] {
                // A forwarded command would keep its whole frame in memory.
                [only] if only.is_unique() => only.clone(),
                several => several.concat().into(),
            };
            self.queued_bytes -= payload.len();
            if core.propose(vec![payload]).is_err() {
                return out.reject(ids_of(callers), CallError::Overloaded);
            }
            let status = core.status();
            self.proposed
                .push_back((LogStart { index: status.last_index, term: status.term }, callers));
        }
    }

    /// Returns the callers of a committed entry. Proposals of earlier terms can no longer commit.
    pub fn waiting_for(
        &mut self,
        committed: LogStart,
        leader: NodeId,
        out: &mut Outbox,
    ) -> Vec<Caller> {
        while let Some((position, callers)) = self.proposed.pop_front() {
            if position == committed {
                return callers;
            }
            if position.term >= committed.term {
                self.proposed.push_front((position, callers));
                break;
            }
            out.reject(ids_of(callers), CallError::NotLeader(leader));
        }
        Vec::new()
    }

    /// Rejects the commands that are not in the log.
    pub fn redirect(&mut self, leader: NodeId, out: &mut Outbox) {
        self.queued_bytes = 0;
        out.reject(
            self.queued.drain(..).map(|(caller, _)| caller.id),
            CallError::NotLeader(leader),
        );
    }

    /// This replica will never learn what becomes of its entries.
    pub fn abandon(&mut self, out: &mut Outbox) {
        out.reject(self.proposed.drain(..).flat_map(|(_, all)| ids_of(all)), CallError::Unknown);
    }

    pub fn is_empty(&self) -> bool {
        self.queued.is_empty() && self.proposed.is_empty()
    }

    pub fn check(&self) {
        assert_eq!(self.queued_bytes, self.queued.iter().map(|(_, bytes)| bytes.len()).sum());
        let positions = self.proposed.iter().map(|(at, _)| (at.term, at.index));
        assert!(positions.is_sorted_by(|a, b| a < b), "proposals are out of order");
    }
}

/// Commands share an entry up to this size.
const ENTRY_TARGET_BYTES: usize = 1024 * 1024;

/// Commands that wait for room in one group's log.
const MAX_QUEUED_BYTES: usize = 16 * 1024 * 1024;
