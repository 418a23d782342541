//! A vote or a Paxos promise of the coordination group is sent only after it is durable.
//!
//! This is checked on every frame. A vote that is sent too early changes a client's history only if a crash
//! and a second candidate follow in the same term, which too few seeds produce.

use bytes::Bytes;
use synod_base::{HardState, NodeId, Term};
use synod_consensus::describe;
use synod_groups::COORDINATION;
use synod_node::frame::Frame;
use synod_storage::wal::LogRecord;

use crate::history::Violation;

/// The votes that one process has synced.
pub struct DurableVotes {
    /// Votes up to this term may have been synced by an earlier process.
    start_term: Term,
    synced: HardState,
}

impl DurableVotes {
    /// For a process that has recovered this term.
    #[must_use]
    pub fn new(start_term: Term) -> Self {
        DurableVotes { start_term, synced: HardState::default() }
    }

    /// Takes note of records that have become durable.
    pub fn on_synced(&mut self, records: &[LogRecord]) {
        for record in records {
            if let LogRecord::HardState { group: COORDINATION, state } = record {
                self.synced = *state;
            }
        }
    }

    /// Checks a frame that the process is about to send.
    #[must_use]
    pub fn check(&self, from: NodeId, to: NodeId, frame: &Bytes) -> Option<Violation> {
        let Ok(Frame::Consensus(body)) = Frame::decode(frame.clone()) else { return None };
        let message = describe(&body).ok().filter(|message| !message.is_rejection)?;
        let is_vote = matches!(message.name, "RequestVoteResponse" | "Promise");
        let vote = HardState { term: message.term, voted_for: to };
        (is_vote && !self.covers(vote)).then(|| {
            let what = format!("{from} sent {vote:?}, but has synced only {:?}", self.synced);
            Violation::new("durable-vote", what)
        })
    }

    /// A later term also rules out a second vote in this one.
    fn covers(&self, vote: HardState) -> bool {
        vote.term <= self.start_term || vote.term < self.synced.term || vote == self.synced
    }
}

#[cfg(test)]
mod tests {
    use synod_base::GroupId;

    use super::*;

    #[test]
    fn a_vote_needs_its_own_record_or_a_later_term() {
        let vote = |term, node| HardState { term: Term(term), voted_for: NodeId(node) };
        let mut votes = DurableVotes::new(Term(1));
        assert!(votes.covers(vote(1, 2)));
        votes.on_synced(&[LogRecord::HardState { group: GroupId(9), state: vote(3, 2) }]);
        assert!(!votes.covers(vote(3, 2)), "another group's record");
        votes.on_synced(&[LogRecord::HardState { group: COORDINATION, state: vote(3, 2) }]);
        assert!(votes.covers(vote(3, 2)) && votes.covers(vote(2, 1)));
        assert!(!votes.covers(vote(3, 1)) && !votes.covers(vote(4, 2)));
    }
}
