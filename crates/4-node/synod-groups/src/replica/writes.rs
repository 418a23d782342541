//! [`Writes`]: commands on their way into the log.
//!
//! A write keeps waiting for its entry if leadership is lost, because what is committed instead shows
//! for certain whether it happened. So a leadership transfer leaves no outcome unknown. This relies on
//! an entry keeping its index and term forever.

use std::collections::VecDeque;

use bytes::Bytes;
use synod_base::limits::MAX_ENTRY_BYTES;
use synod_base::{LogStart, NodeId, ProposalId};
use synod_consensus::Core;
use synod_request::groups::CallError;

use crate::outbox::Outbox;

#[derive(Default)]
pub(super) struct Writes {
    queued: VecDeque<(ProposalId, Bytes)>,
    queued_bytes: usize,
    /// The entries proposed here with the callers of their commands, ordered by term and index.
    proposed: VecDeque<(LogStart, Vec<ProposalId>)>,
}

impl Writes {
    pub fn push(&mut self, id: ProposalId, command: Bytes) -> Result<(), CallError> {
        if command.len() > MAX_COMMAND_BYTES {
            return Err(CallError::Malformed);
        } else if self.queued_bytes > MAX_QUEUED_BYTES {
            return Err(CallError::Overloaded);
        }
        self.queued_bytes += command.len();
        self.queued.push_back((id, command));
        Ok(())
    }

    /// An entry's payload is the concatenation of its commands.
    pub fn propose(&mut self, core: &mut dyn Core, out: &mut Outbox) {
        while !self.queued.is_empty() && core.proposal_room() >= MAX_ENTRY_BYTES {
            let mut payload = Vec::with_capacity(self.queued_bytes.min(MAX_ENTRY_BYTES));
            let mut ids = Vec::new();
            while let Some((id, command)) = self.queued.front()
                && payload.len() + command.len() <= MAX_ENTRY_BYTES
            {
                payload.extend_from_slice(command);
                ids.push(*id);
                self.queued.pop_front();
            }
            self.queued_bytes -= payload.len();
            if core.propose(vec![payload.into()]).is_err() {
                return out.reject(ids, CallError::Overloaded);
            }
            let status = core.status();
            self.proposed
                .push_back((LogStart { index: status.last_index, term: status.term }, ids));
        }
    }

    /// Returns the callers of a committed entry. Proposals of earlier terms can no longer commit.
    pub fn waiting_for(
        &mut self,
        committed: LogStart,
        leader: NodeId,
        out: &mut Outbox,
    ) -> Vec<ProposalId> {
        while let Some((position, ids)) = self.proposed.pop_front() {
            if position == committed {
                return ids;
            }
            if position.term >= committed.term {
                self.proposed.push_front((position, ids));
                break;
            }
            out.reject(ids, CallError::NotLeader(leader));
        }
        Vec::new()
    }

    /// Rejects the commands that are not in the log.
    pub fn redirect(&mut self, leader: NodeId, out: &mut Outbox) {
        self.queued_bytes = 0;
        out.reject(self.queued.drain(..).map(|(id, _)| id), CallError::NotLeader(leader));
    }

    /// This replica will never learn what becomes of its entries.
    pub fn abandon(&mut self, out: &mut Outbox) {
        out.reject(self.proposed.drain(..).flat_map(|(_, ids)| ids), CallError::Unknown);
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

/// Commands that wait for room in one group's log.
const MAX_QUEUED_BYTES: usize = 16 * 1024 * 1024;

/// A command must fit into one log entry, and into one frame together with its call's header.
const MAX_COMMAND_BYTES: usize = MAX_ENTRY_BYTES - 64 * 1024;
