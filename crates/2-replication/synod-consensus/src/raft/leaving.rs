//! Committed entries on their way to the host, and the one that may have to wait there: this replica's
//! own removal.
//!
//! Whoever applies its own removal stops, and its machine may be taken away. But a leader is the first
//! to know what is committed, and it may have found its removal, proposed by the leader before it, in its
//! log. Were it gone before anybody else knew, the others would still count it as a voter: of two, the
//! one that stays could never lead again. So a removal of this replica is handed out only when a voter
//! that stays has said that it knows it to be committed.
//!
//! Nothing is risked by that: a replica may always apply late. Until then it leads, follows and votes
//! as any other one whose host is slow, and tells the others in each heartbeat.

use std::collections::{BTreeMap, VecDeque};

use raft::RawNode;
use raft::eraftpb as pb;
use synod_base::{Entry, EntryKind, LogIndex, NodeId};

use super::log::MemoryLog;
use super::{convert, membership};
use crate::core::MembershipChange;

/// What is committed and was not handed out yet, and who knows.
#[derive(Default)]
pub(super) struct Committed {
    /// In order.
    entries: VecDeque<Entry>,
    /// Up to where each peer has said that it knows the log to be committed.
    known: BTreeMap<u64, u64>,
}

impl Committed {
    pub(super) fn extend(&mut self, entries: &[pb::Entry]) {
        self.entries.extend(entries.iter().map(convert::entry_from_raft));
    }

    /// Notes what a peer's message says of the commit. The peer may be one that this replica has yet to hear
    /// of as a member.
    pub(super) fn note(&mut self, node: &RawNode<MemoryLog>, message: &pb::Message) {
        if let Some(known) = self.known.get_mut(&message.from) {
            *known = message.commit.max(*known);
        } else {
            self.known.retain(|peer, _| node.raft.prs().get(*peer).is_some());
            self.known.insert(message.from, message.commit);
        }
    }

    /// A snapshot has taken their place.
    pub(super) fn clear(&mut self) {
        self.entries.clear();
    }

    /// Whether there is an entry that may be handed out. All changes of members before it must have been
    /// applied; the engine has everything up to `applied`.
    pub(super) fn is_due(&self, node: &RawNode<MemoryLog>, applied: LogIndex) -> bool {
        self.entries
            .front()
            .is_some_and(|next| next.index <= applied || !self.must_wait(node, next))
    }

    /// Takes that entry.
    pub(super) fn next_due(
        &mut self,
        node: &RawNode<MemoryLog>,
        applied: LogIndex,
    ) -> Option<Entry> {
        if self.is_due(node, applied) { self.entries.pop_front() } else { None }
    }

    /// Whether this replica is out after the entry, and no voter that stays is known to know of it.
    fn must_wait(&self, node: &RawNode<MemoryLog>, entry: &Entry) -> bool {
        if entry.kind != EntryKind::Membership {
            return false;
        }
        let Ok(change) = MembershipChange::from_payload(entry.payload.clone()) else {
            return false;
        };
        let Some(after) = membership::after(node, &change) else { return false };
        let me = node.raft.id;
        let leaves = node.raft.prs().get(me).is_some() && !after.contains(NodeId(me));
        let knows =
            |voter: &NodeId| self.known.get(&voter.0).is_some_and(|at| *at >= entry.index.0);
        leaves && !after.voters.iter().any(knows)
    }
}
