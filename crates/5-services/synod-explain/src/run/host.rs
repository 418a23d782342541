//! [`Host`]: one node, with a real core and a virtual disk.
//!
//! It follows the contract in `synod_consensus::core`. There are no snapshots, reads or membership changes,
//! and no state machine: a committed entry counts as applied at once.

use std::collections::VecDeque;

use synod_base::{HardState, NodeId};
use synod_consensus::{Core, CoreStart, CoreTicks, Membership, Message, Progress, Write, new_core};

use crate::trace::{LOG_START, NodeState, Stored};

pub(super) struct Host {
    pub id: NodeId,
    pub is_cut_off: bool,
    membership: Membership,
    /// `None` while the node is down.
    core: Option<Box<dyn Core + Send>>,
    disk: Stored,
    /// Writes that are not durable, oldest first, each with the messages that wait for it.
    pending: VecDeque<(Write, Vec<Message>)>,
}

/// What one input made a host do.
#[derive(Default)]
pub(super) struct Effects {
    pub sent: Vec<Message>,
    /// Copies of the messages that now wait for a write.
    pub held: Vec<Message>,
    /// Each needs one call of [`Host::sync`].
    pub write_count: usize,
}

impl Host {
    pub fn new(id: NodeId, membership: Membership, seed: u64) -> Self {
        let hard_state = HardState { term: LOG_START.term, voted_for: NodeId::NONE };
        let disk = Stored { hard_state, log: Vec::new() };
        let pending = VecDeque::new();
        let mut host = Host { id, is_cut_off: false, membership, core: None, disk, pending };
        host.start(seed);
        host
    }

    /// Starts a core from what is on the disk.
    pub fn start(&mut self, seed: u64) {
        let start = CoreStart {
            node: self.id,
            seed,
            hard_state: self.disk.hard_state,
            start: LOG_START,
            entries: self.disk.log.clone(),
            committed: None,
            membership: self.membership.clone(),
            applied: LOG_START.index,
            ticks: TICKS,
        };
        self.core = Some(new_core(start).expect("the disk holds only what a core wrote"));
    }

    pub fn crash(&mut self) {
        self.core = None;
        self.pending.clear();
    }

    /// Gives the core one input, and handles all its output. A node that is down does nothing.
    pub fn turn(&mut self, input: impl FnOnce(&mut dyn Core)) -> Effects {
        let mut effects = Effects::default();
        let Some(core) = &mut self.core else { return effects };
        input(core.as_mut());
        while let Some(output) = core.take_output() {
            effects.sent.extend(output.messages);
            if !output.write.is_empty() {
                self.pending.push_back((output.write, Vec::new()));
                effects.write_count += 1;
            }
            match self.pending.back_mut() {
                Some((_, waiting)) => {
                    effects.held.extend(output.messages_after_write.iter().cloned());
                    waiting.extend(output.messages_after_write);
                }
                None => effects.sent.extend(output.messages_after_write),
            }
            if let Some(last) = output.committed.last() {
                core.on_applied(last.index);
            }
        }
        core.check();
        effects
    }

    /// Makes the oldest pending write durable.
    pub fn sync(&mut self) -> Effects {
        let (write, waiting) = self.pending.pop_front().expect("each write is synced once");
        apply(&write, &mut self.disk);
        let mut effects = self.turn(|core| core.on_persisted(write.number));
        effects.sent.splice(0..0, waiting);
        effects
    }

    pub fn is_reachable(&self) -> bool {
        self.core.is_some() && !self.is_cut_off
    }

    pub fn progress(&self) -> Vec<Progress> {
        self.core.as_ref().map(|core| core.progress()).unwrap_or_default()
    }

    pub fn state(&self) -> NodeState {
        let status = self.core.as_ref().map(|core| core.status());
        let mut memory = self.disk.clone();
        self.pending.iter().for_each(|(write, _)| apply(write, &mut memory));
        NodeState {
            id: self.id,
            is_voter: self.membership.voters.contains(&self.id),
            is_cut_off: self.is_cut_off,
            role: status.map(|status| status.role),
            leader: status.map_or(NodeId::NONE, |status| status.leader),
            commit_index: status.map_or(LOG_START.index, |status| status.commit_index),
            memory,
            disk: self.disk.clone(),
        }
    }
}

fn apply(write: &Write, stored: &mut Stored) {
    assert!(write.snapshot.is_none(), "a snapshot, although no log is compacted");
    if let Some(first) = write.entries.first() {
        stored.log.retain(|entry| entry.index < first.index);
        stored.log.extend(write.entries.iter().cloned());
    }
    stored.hard_state = write.hard_state.unwrap_or(stored.hard_state);
}

/// With ticks of 10 ms, elections time out after 150 to 300 ms, as in the Raft paper.
const TICKS: CoreTicks = CoreTicks { heartbeat: 5, election: 15 };
