//! [`Transition`]: one step of a trace, with the state of its node before and after.

use synod_base::{Entry, NodeId};
use synod_consensus::Role;

use super::words::Words;
use crate::trace::{Event, Message, NodeState, Step, Trace};

pub(super) struct Transition<'a> {
    pub trace: &'a Trace,
    pub words: &'static Words,
    /// The position in `trace.steps`.
    pub number: usize,
    pub step: &'a Step,
    pub before: &'a NodeState,
    pub after: &'a NodeState,
}

impl<'a> Transition<'a> {
    /// One for each step after the start.
    pub fn all(trace: &'a Trace) -> impl Iterator<Item = Self> {
        let words = Words::of(trace.scenario.protocol);
        trace.steps.iter().enumerate().skip(1).map(move |(number, step)| {
            let before = trace.steps[number - 1].state_of(step.node);
            Transition { trace, words, number, step, before, after: step.state_of(step.node) }
        })
    }

    pub fn received(&self) -> Option<&'a Message> {
        let Event::Receive(id) = self.step.event else { return None };
        Some(self.trace.message(id))
    }

    pub fn sent(&self) -> impl Iterator<Item = &'a Message> {
        self.step.sent.iter().map(|id| self.trace.message(*id))
    }

    /// Whether the node made a message of this name, to send now or after a write.
    pub fn makes(&self, name: &str) -> bool {
        self.step.held.contains(&name) || self.sent().any(|message| message.content.name == name)
    }

    /// Whether the node received a Raft vote request whose log is less up to date than its own.
    pub fn is_candidate_behind(&self) -> bool {
        let last = self.before.memory.last();
        self.received().is_some_and(|Message { content, .. }| {
            matches!(content.name, "PreVote" | "RequestVote")
                && (content.log_term, content.index) < (Some(last.term), Some(last.index))
        })
    }

    /// The role that a running node changed to.
    pub fn new_role(&self) -> Option<Role> {
        self.after.role.filter(|role| self.before.role.is_some_and(|old| old != *role))
    }

    /// The entries that a running node removed from its log.
    pub fn overwritten(&self) -> Vec<Entry> {
        match self.after.role {
            Some(_) => self.before.memory.entries_missing_from(&self.after.memory),
            None => Vec::new(),
        }
    }

    /// The entries that the node now knows to be committed, and did not before.
    pub fn newly_committed(&self) -> Vec<Entry> {
        let range = self.before.commit_index.next()..=self.after.commit_index;
        self.after.memory.log.iter().filter(|entry| range.contains(&entry.index)).cloned().collect()
    }

    /// The node itself, and those whose vote or promise for its current term it has received.
    pub fn supporters(&self) -> Vec<NodeId> {
        let mut supporters = vec![self.step.node];
        for step in &self.trace.steps[..=self.number] {
            let Event::Receive(id) = step.event else { continue };
            let Message { from, to, content, .. } = self.trace.message(id);
            if matches!(content.name, "RequestVoteResponse" | "Promise")
                && !content.is_rejection
                && (*to, content.term) == (self.step.node, self.after.memory.hard_state.term)
                && !supporters.contains(from)
            {
                supporters.push(*from);
            }
        }
        supporters
    }

    /// `2 of 3 voters`
    pub fn out_of_voters(&self, nodes: &[NodeId]) -> String {
        let voter_count = self.step.nodes.iter().filter(|node| node.is_voter).count();
        format!("{} of {voter_count} {}", nodes.len(), self.words.voters)
    }
}
