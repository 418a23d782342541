//! Election timeouts drawn from our own seed.
//!
//! The raft crate draws them from the thread's random source, which two runs of one seed would not
//! share. So after every call that may have drawn one, it is overwritten by ours; a new one is drawn
//! when role, term or leader changed (Raft paper, section 5.2: it must be fresh for each election).

use raft::eraftpb::{Message, MessageType};
use raft::{RawNode, StateRole, Storage};

/// The current timeout and what it was drawn for.
pub(super) struct ElectionTimeout {
    rng: fastrand::Rng,
    range: std::ops::Range<usize>,
    current_ticks: usize,
    drawn_for: Option<(StateRole, u64, u64)>,
}

impl ElectionTimeout {
    /// Draws from `election_ticks` to just under twice that.
    pub(super) fn new(seed: u64, election_ticks: usize) -> Self {
        ElectionTimeout {
            rng: fastrand::Rng::with_seed(seed),
            range: election_ticks..election_ticks * 2,
            current_ticks: election_ticks,
            drawn_for: None,
        }
    }

    /// Sets the timer to the shortest timeout, at which the crate starts to grant votes, and leaves at most
    /// `delay_ticks` until the election.
    pub(super) fn expire_within<S: Storage>(&mut self, node: &mut RawNode<S>, delay_ticks: usize) {
        let remaining = self.current_ticks.saturating_sub(node.raft.election_elapsed);
        node.raft.election_elapsed = self.range.start;
        self.current_ticks =
            (self.range.start + remaining.min(delay_ticks)).min(self.range.end - 1);
        self.apply_to(node);
    }

    /// Two candidates of one term cannot vote for each other, so neither wins if the third voter is down.
    /// The one with the later log, or else the higher ID, tries again without waiting for a whole timeout.
    pub(super) fn shorten_after_split_vote<S: Storage>(
        &mut self,
        node: &mut RawNode<S>,
        received: &Message,
    ) {
        let (raft, log) = (&node.raft, &node.raft.raft_log);
        if (raft.state, raft.term) == (StateRole::Candidate, received.term)
            && received.get_msg_type() == MessageType::MsgRequestVote
            && (log.last_term(), log.last_index(), raft.id)
                > (received.log_term, received.index, received.from)
        {
            // On a slow network, the other votes get as much time again.
            let delay_ticks = raft.election_elapsed + raft.heartbeat_timeout();
            self.expire_within(node, delay_ticks);
        }
    }

    /// Puts our timeout in place of the crate's.
    pub(super) fn apply_to<S: Storage>(&mut self, node: &mut RawNode<S>) {
        let now = (node.raft.state, node.raft.term, node.raft.leader_id);
        if self.drawn_for != Some(now) {
            self.drawn_for = Some(now);
            self.current_ticks = self.rng.usize(self.range.clone());
        }
        if node.raft.randomized_election_timeout() != self.current_ticks {
            node.raft.set_randomized_election_timeout(self.current_ticks);
        }
    }
}
