//! The rule of the protocol that a step is an example of.

use synod_base::ConsensusProtocol;
use synod_consensus::Role;

use super::transition::Transition;
use crate::trace::Event;

pub(super) fn rule(transition: &Transition) -> Option<&'static str> {
    let [raft, paxos] = rule_in_both(transition)?;
    Some(match transition.trace.scenario.protocol {
        ConsensusProtocol::Raft => raft,
        ConsensusProtocol::Paxos => paxos,
    })
}

fn rule_in_both(transition: &Transition) -> Option<Rule> {
    let Transition { step, before, after, .. } = transition;
    let received = transition.received().map(|message| &message.content);
    let has_entries = received.is_some_and(|message| !message.entries.is_empty());
    let is_rejection = received.is_some_and(|message| message.is_rejection);
    let commits = !transition.newly_committed().is_empty();
    Some(match (step.event, transition.new_role(), received.map(|message| message.name)) {
        (Event::Restart, ..) => RESTART,
        (Event::Propose, ..) => PROPOSE,
        (Event::Sync, ..) if !step.sent.is_empty() && !commits => SYNC,
        _ if !transition.overwritten().is_empty() => OVERWRITE,
        (_, Some(Role::PreCandidate), _) => PRE_CANDIDATE,
        (_, Some(Role::Candidate), _) => CANDIDATE,
        (_, Some(Role::Leader), _) => LEADER,
        (Event::Tick, Some(Role::Follower), _) => NO_MAJORITY,
        (_, Some(Role::Follower), _) if before.role == Some(Role::Leader) => HIGHER_TERM,
        (.., Some("RequestVote" | "Prepare")) => VOTE,
        _ if transition.makes("Fetch") || transition.is_candidate_behind() => UP_TO_DATE,
        (.., Some("AppendEntriesResponse" | "Mismatch")) if is_rejection => MISMATCH,
        _ if has_entries && !after.is_voter => OBSERVER,
        (.., Some("AppendEntries" | "Accept")) if has_entries => APPEND,
        _ if commits && after.role == Some(Role::Leader) => COMMIT,
        _ if commits => LEARN,
        _ => return None,
    })
}

/// For Raft and for Paxos.
type Rule = [&'static str; 2];

const PRE_CANDIDATE: Rule = [
    "A node first asks whether it could win, so that one without a majority never raises the term.",
    "A proposer first asks who would promise, so that one without a majority never raises the \
     ballot.",
];

const CANDIDATE: Rule = [
    "Once a majority has said yes, the node starts a new term and votes for itself.",
    "Phase 1a: once a majority has said yes, the proposer takes a new ballot and asks for promises.",
];

const VOTE: Rule = [
    "A node has one vote per term, and gives it only to a candidate whose log is at least as up to \
     date as its own.",
    "Phase 1b: an acceptor promises each ballot to one proposer, and accepts nothing from lower \
     ballots afterwards. It reports its last entry, but does not compare logs.",
];

const UP_TO_DATE: Rule = [
    "A node needs the votes of a majority whose logs are not ahead of its own. So a leader always \
     has every committed entry.",
    "Any acceptor may become the proposer. If a promise reports a better log, the proposer must \
     adopt that log first, because it may contain chosen values.",
];

const SYNC: Rule = [
    "Votes and acknowledgments leave only after the write is durable, so a crash cannot undo them.",
    "Promises and acceptances leave only after the write is durable, so a crash cannot undo them.",
];

const LEADER: Rule = [
    "A new leader appends an empty entry. Committing it also commits any entries of earlier terms.",
    "Phase 2a: a proposer with a majority of promises leads. It first proposes an empty entry. \
     When that is chosen, so are any entries of earlier ballots.",
];

const PROPOSE: Rule = [
    "The leader sends an entry while it writes its own copy. The client has no answer yet.",
    "A leading proposer skips phase 1: its promises cover all later entries. The client has no \
     answer yet.",
];

const APPEND: Rule = [
    "A follower appends entries only if its log has the leader's entry that precedes them.",
    "Phase 2b: an acceptor accepts entries unless it has promised a higher ballot, or lacks the \
     entry that precedes them.",
];

const MISMATCH: Rule = [
    "If a follower's log does not match, the leader tries again from an earlier entry.",
    "If an acceptor's log does not match, the proposer tries again from an earlier entry.",
];

const COMMIT: Rule = [
    "Any two majorities share a node, so every later leader will have a committed entry. Only \
     entries of the leader's own term are committed by counting copies.",
    "Any two majorities share an acceptor, so every later proposer will adopt a chosen entry. Only \
     entries of the proposer's own ballot are chosen by counting copies.",
];

const LEARN: Rule = [
    "The other nodes learn what is committed from the leader's next message.",
    "Every node is also a learner: the proposer tells it what is chosen.",
];

const OBSERVER: Rule = [
    "An observer receives the log, but does not vote and counts in no majority.",
    "A node that is only a learner receives the log, but promises nothing and counts in no majority.",
];

const NO_MAJORITY: Rule = [
    "A leader that has not heard from a majority for an election timeout steps down.",
    "A proposer that has not heard from a majority for an election timeout stops leading.",
];

const HIGHER_TERM: Rule = [
    "A leader that sees a higher term becomes a follower.",
    "A proposer that sees a higher ballot stops leading.",
];

const OVERWRITE: Rule = [
    "An entry that conflicts with the leader's log cannot have been committed, and is replaced.",
    "An entry that conflicts with the leading proposer's log cannot have been chosen, and is \
     replaced.",
];

const RESTART: Rule = [
    "Only the term, the vote and the log survive a crash. The node learns again what is committed.",
    "Only the promise and the accepted entries survive a crash. The node learns again what is \
     chosen.",
];
