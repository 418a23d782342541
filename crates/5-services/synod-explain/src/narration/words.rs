//! [`Words`]: each protocol's own terms, and the phrases for nodes, entries and votes.

use synod_base::{ConsensusProtocol, Entry, HardState, NodeId};
use synod_consensus::Role;

use crate::trace::{NodeState, Stored};

pub(crate) struct Words {
    pub protocol: &'static str,
    pub term: &'static str,
    pub vote: &'static str,
    /// Precedes the node that has the vote.
    pub vote_for: &'static str,
    pub committed: &'static str,
    pub voters: &'static str,
    pub observer: &'static str,
    follower: &'static str,
    pre_candidate: &'static str,
    candidate: &'static str,
    leader: &'static str,
}

impl Words {
    pub fn of(protocol: ConsensusProtocol) -> &'static Words {
        match protocol {
            ConsensusProtocol::Raft => &RAFT,
            ConsensusProtocol::Paxos => &PAXOS,
        }
    }

    pub fn role_name(&self, role: Role) -> &'static str {
        match role {
            Role::Follower => self.follower,
            Role::PreCandidate => self.pre_candidate,
            Role::Candidate => self.candidate,
            Role::Leader => self.leader,
        }
    }

    pub fn role(&self, node: &NodeState) -> &'static str {
        match node.role {
            None => "down",
            Some(_) if !node.is_voter => self.observer,
            Some(role) => self.role_name(role),
        }
    }

    /// `term 2 (vote for n1)`
    pub fn hard_state(&self, state: HardState) -> String {
        match state.voted_for {
            NodeId::NONE => format!("{} {}", self.term, state.term),
            node => format!("{} {} ({} {})", self.term, state.term, self.vote_for, name(node)),
        }
    }

    /// `entry 3 ("hello world", term 2)`
    pub fn entry(&self, entry: &Entry) -> String {
        format!("entry {} ({}, {} {})", entry.index, value(entry), self.term, entry.term)
    }

    pub fn entries(&self, entries: &[Entry]) -> String {
        list(entries.iter().map(|entry| self.entry(entry)))
    }

    /// What `new` has and `old` does not, if anything.
    pub fn difference(&self, new: &Stored, old: &Stored) -> Option<String> {
        let hard_state = (new.hard_state != old.hard_state).then_some(new.hard_state);
        let mut parts = Vec::from_iter(hard_state.map(|state| self.hard_state(state)));
        parts.extend(new.entries_missing_from(old).iter().map(|entry| self.entry(entry)));
        (!parts.is_empty()).then(|| list(parts))
    }
}

pub(crate) fn name(node: NodeId) -> String {
    format!("n{node}")
}

/// In ascending order.
pub(super) fn names(nodes: impl IntoIterator<Item = NodeId>) -> String {
    let mut nodes = Vec::from_iter(nodes);
    nodes.sort_unstable();
    nodes.dedup();
    list(nodes.into_iter().map(name))
}

/// The payload in quotes. Quotes, control characters and invisible characters in it are escaped.
pub(crate) fn value(entry: &Entry) -> String {
    if entry.payload.is_empty() {
        return "empty".to_owned();
    }
    let escaped = String::from_utf8_lossy(&entry.payload).escape_debug().to_string();
    format!("\"{}\"", escaped.replace("\\'", "'"))
}

/// `a, b and c`
pub(super) fn list(items: impl IntoIterator<Item = String>) -> String {
    match &Vec::from_iter(items)[..] {
        [] => String::new(),
        [only] => only.clone(),
        [others @ .., last] => format!("{} and {last}", others.join(", ")),
    }
}

const RAFT: Words = Words {
    protocol: "Raft",
    term: "term",
    vote: "vote",
    vote_for: "vote for",
    committed: "committed",
    voters: "voters",
    observer: "observer",
    follower: "follower",
    pre_candidate: "pre-candidate",
    candidate: "candidate",
    leader: "leader",
};

const PAXOS: Words = Words {
    protocol: "Paxos",
    term: "ballot",
    vote: "promise",
    vote_for: "promise to",
    committed: "chosen",
    voters: "acceptors",
    observer: "learner",
    follower: "acceptor",
    pre_candidate: "probing proposer",
    candidate: "preparing proposer",
    leader: "leading proposer",
};
