//! Delays a replica's own removal until the group can continue without it.
//!
//! A replica stops when it applies its own removal. A leader is the first to know what is committed, and
//! its log may contain its removal, proposed by the previous leader. If it stopped before anyone else
//! knew, the others would still count it as a voter, and the remaining one of two could never be elected.
//! So the removal is handed out only after a remaining voter has reported it as committed.
//!
//! This is safe, because a replica may always apply late. Its heartbeats spread the commit index
//! meanwhile.

use std::collections::BTreeMap;

use synod_base::{Entry, EntryKind, LogIndex, NodeId};

use crate::core::{Membership, MembershipChange};
use crate::log::Log;

/// The highest commit index that each peer has reported.
pub(crate) struct PeerCommits {
    me: NodeId,
    reported: BTreeMap<NodeId, LogIndex>,
}

impl PeerCommits {
    pub fn new(me: NodeId) -> Self {
        PeerCommits { me, reported: BTreeMap::new() }
    }

    /// The peer may be a member that this replica does not know yet. Only one such peer is remembered.
    pub fn record(&mut self, peer: NodeId, commit: LogIndex, membership: &Membership) {
        if let Some(reported) = self.reported.get_mut(&peer) {
            *reported = commit.max(*reported);
        } else {
            self.reported.retain(|peer, _| membership.contains(*peer));
            self.reported.insert(peer, commit);
        }
    }

    /// Whether the entry removes this replica, and no remaining voter has reported it as committed.
    /// `membership` includes all changes before the entry.
    pub fn must_delay(&self, entry: &Entry, membership: &Membership, log: &Log) -> bool {
        if entry.kind != EntryKind::Membership || !membership.contains(self.me) {
            return false;
        }
        let change = MembershipChange::from_payload(entry.payload.clone()).ok();
        let Some(after) = change.and_then(|change| membership.after(&change)) else { return false };
        // Whoever proposed a later change has applied this one. That change may add this replica again.
        let is_superseded = log.changes_members(entry.index, log.last());
        let knows = |voter| self.reported.get(voter).is_some_and(|commit| *commit >= entry.index);
        !after.contains(self.me) && !after.voters.iter().any(knows) && !is_superseded
    }
}
