//! The acceptor: it promises each ballot to at most one proposer, and accepts nothing below its promise.
//!
//! Unlike a Raft voter, it never compares the proposer's log with its own. Its responses leave only after
//! the promise and the entries are durable (`output`).

use synod_base::{LogIndex, NodeId, Term};

use super::core::PaxosCore;
use super::message::{Body, EntryId, Segment};
use crate::core::StepError;

impl PaxosCore {
    pub(super) fn on_probe(&mut self, from: NodeId, probe: Term, decided: LogIndex) {
        // A sender that knows more decisions may have become a voter in one of them.
        let is_removed = !self.membership.is_voter(from) && decided < self.applied;
        let is_granted = !self.has_live_leader() && !is_removed;
        self.send(from, Body::ProbeResponse { probe, is_granted, log: self.log.summary() });
    }

    /// The promise has already been raised to the proposer's ballot.
    pub(super) fn on_prepare(&mut self, from: NodeId) {
        if self.promise.voted_for == NodeId::NONE && self.leader() == NodeId::NONE {
            self.promise.voted_for = from;
            self.follow(NodeId::NONE);
        }
        match self.promise.voted_for == from {
            true => self.send(from, Body::Promise(self.log.summary())),
            false => self.send(from, Body::Nack),
        }
    }

    /// Serves the log only while the promise stands, so all segments come from the same log.
    pub(super) fn on_fetch(&mut self, from: NodeId, after: EntryId) {
        if self.promise.voted_for != from {
            return;
        }
        if self.log.contains(after) {
            self.elapsed_ticks = 0;
            self.send(from, Body::FetchResponse(self.log.segment_after(after.index)));
        } else {
            // The log has been compacted since the promise.
            self.send(from, Body::Promise(self.log.summary()));
        }
    }

    pub(super) fn on_accept(
        &mut self,
        from: NodeId,
        segment: Segment,
        decided: LogIndex,
    ) -> Result<(), StepError> {
        let (after, last) = (segment.after, segment.last());
        if after.index < self.log.start().index {
            self.acknowledge(from, self.log.summary().decided);
        } else if !self.log.contains(after) {
            let hint = self.log.entries().last_possible_match(after).unwrap_or_default();
            self.send(from, Body::Mismatch { after: after.index, hint });
        } else if segment.entries.is_empty() || !self.outbox.is_disk_backlogged() {
            self.log.merge(segment)?;
            // Entries after the segment may be left over from another ballot.
            self.log.decide(decided.min(last.index));
            self.acknowledge(from, last);
        }
        Ok(())
    }

    pub(super) fn on_heartbeat(
        &mut self,
        from: NodeId,
        round: u64,
        decided: LogIndex,
    ) -> Result<(), StepError> {
        let last = self.log.last().index;
        if decided > last {
            return Err(StepError::LogLost { commit: decided, last });
        }
        self.log.decide(decided);
        self.send(from, Body::HeartbeatResponse { round });
        Ok(())
    }

    /// One response covers consecutive accepts that go into the same write.
    pub(super) fn acknowledge(&mut self, to: NodeId, last: EntryId) {
        self.outbox.after_write.pop_if(|queued| {
            (queued.to, queued.ballot) == (to, self.promise.term)
                && matches!(queued.body, Body::Accepted(earlier) if earlier.index <= last.index)
        });
        self.send(to, Body::Accepted(last));
    }
}
