//! Who is there, and who of them sends: the leader, or without one the lowest id that answers.
//!
//! A node claims the part in one round, and acts only when a later one has shown that nobody else claims it.
//! It keeps its claim while a message is under way, and the report that gives it up has its ledger. So nodes
//! that reach each other never have two senders, however leadership wanders. Each side of a split has one.

use std::collections::BTreeMap;

use synod_base::NodeId;

use super::{Round, Standing};

#[derive(Debug)]
pub(super) struct Roll {
    node: NodeId,
    /// This node, too.
    members: BTreeMap<NodeId, Member>,
    is_sender: bool,
}

#[derive(Debug, Default)]
pub(super) struct Member {
    pub name: String,
    /// Rounds in a row without an answer. Not a time: a node that stood still must not find all others down.
    pub missed: u32,
    /// What it has said in the last round.
    pub standing: Option<Standing>,
}

impl Roll {
    pub fn new(node: NodeId) -> Roll {
        Roll { node, members: BTreeMap::new(), is_sender: false }
    }

    pub fn on_round(&mut self, round: &Round, is_posting: bool) {
        let has_claimed = self.own().is_some_and(|own| own.claims);
        self.members.retain(|id, _| round.members.contains_key(id));
        for (id, name) in &round.members {
            let (member, report) = (self.members.entry(*id).or_default(), round.reports.get(id));
            let is_there = report.is_some() || *id == self.node;
            member.name = if name.is_empty() { id.to_string() } else { name.clone() };
            member.missed = if is_there { 0 } else { member.missed.saturating_add(1) };
            member.standing = report.and_then(|report| report.standing.clone());
        }
        let leader = round.leader.map(|(term, leader)| (term.0, leader.0));
        let is_wanted = match self.leader().max(leader) {
            Some((_, leader)) => leader == self.node.0,
            None => self.awake().all(|(other, _)| other > self.node),
        };
        let is_alone = self.awake().all(|(_, other)| !other.claims)
            && self.members().all(|member| member.missed == 0 || member.is_down());
        self.is_sender = has_claimed && is_wanted && is_alone;
        // One that is no member by its own list has just joined, and never claims.
        if let Some(own) = self.members.get_mut(&self.node) {
            let (claims, readings) = (is_wanted || is_posting, round.readings.clone());
            own.standing = Some(Standing { leader, claims, readings, webhook_error: None });
        }
    }

    pub fn node(&self) -> NodeId {
        self.node
    }

    pub fn is_sender(&self) -> bool {
        self.is_sender
    }

    pub fn own(&self) -> Option<&Standing> {
        self.members.get(&self.node)?.standing.as_ref()
    }

    pub fn name(&self, node: NodeId) -> String {
        self.members.get(&node).map_or_else(|| node.to_string(), |member| member.name.clone())
    }

    pub fn members(&self) -> impl Iterator<Item = &Member> {
        self.members.values()
    }

    /// Those that answer and make rounds.
    pub fn awake(&self) -> impl Iterator<Item = (NodeId, &Standing)> {
        self.members.iter().filter_map(|(id, member)| Some((*id, member.standing.as_ref()?)))
    }

    pub fn has_sleepers(&self) -> bool {
        self.members().any(|member| member.missed == 0 && member.standing.is_none())
    }

    /// The latest that any of them knows.
    pub fn leader(&self) -> Option<(u64, u64)> {
        self.awake().filter_map(|(_, standing)| standing.leader).max()
    }
}

impl Member {
    pub fn is_down(&self) -> bool {
        self.missed >= DOWN_AFTER_ROUNDS
    }
}

const DOWN_AFTER_ROUNDS: u32 = 3;
