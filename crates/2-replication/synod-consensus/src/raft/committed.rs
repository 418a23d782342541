//! Queues committed entries for the host, and delays this replica's own removal.
//!
//! A replica stops when it applies its own removal. A leader is the first to know what is committed, and
//! its log may contain its removal, proposed by the previous leader. If it stopped before anyone else
//! knew, the others would still count it as a voter, and the remaining one of two could never be elected.
//! So the removal is handed out only after a remaining voter has reported it as committed.
//!
//! This is safe, because a replica may always apply late. Its heartbeats spread the commit index
//! meanwhile.

use std::collections::{BTreeMap, VecDeque};

use raft::RawNode;
use raft::eraftpb as pb;
use synod_base::{Entry, EntryKind, LogIndex, NodeId};

use super::log::MemoryLog;
use super::{convert, membership};
use crate::core::MembershipChange;

/// Committed entries that have not been handed out yet.
#[derive(Default)]
pub(super) struct Committed {
    entries: VecDeque<Entry>,
    /// The highest commit index that each peer has reported.
    known: BTreeMap<u64, u64>,
}

impl Committed {
    pub(super) fn extend(&mut self, entries: &[pb::Entry]) {
        self.entries.extend(entries.iter().map(convert::entry_from_raft));
    }

    /// The peer may be a member that this replica does not know yet.
    pub(super) fn record_peer_commit(&mut self, node: &RawNode<MemoryLog>, message: &pb::Message) {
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

    /// Whether the entry removes this replica, and no remaining voter has reported it as committed.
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
