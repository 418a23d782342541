//! Changes of members: proposing one without protobuf, applying one, leaving a joint configuration.
//!
//! The raft crate wants to read a proposed change from protobuf bytes to decide whether it may run
//! now. The same decision is made here instead, from its public state: one change at a time, none but
//! "leave" while joint, "leave" only while joint; and, stricter than the crate, only one that can be
//! applied. As in the crate, a refused change becomes an empty normal entry.

use raft::eraftpb::{self as pb, EntryType};
use raft::{RawNode, StateRole};
use synod_base::{LogIndex, Wire};

use super::convert;
use super::log::MemoryLog;
use crate::core::{Membership, MembershipChange};

/// Appends the change, or an empty entry in its place, and sends it on. Only on a leader that is not
/// handing over.
pub(super) fn propose(
    node: &mut RawNode<MemoryLog>,
    current: &Membership,
    change: &MembershipChange,
) {
    let raft = &mut node.raft;
    assert_eq!(raft.state, StateRole::Leader, "only a leader proposes");
    let mut entry = pb::Entry::default();
    if !raft.has_pending_conf() && current.after(change).is_some() {
        entry.set_entry_type(EntryType::EntryConfChangeV2);
        entry.context = change.to_bytes();
        let raft = &mut node.raft;
        raft.pending_conf_index = raft.raft_log.last_index() + 1;
    }
    let raft = &mut node.raft;
    assert!(raft.append_entry(&mut [entry]), "entries without data are never over a limit");
    raft.bcast_append();
}

/// Applies a committed change. One that cannot be applied changes nothing, on every replica alike.
pub(super) fn apply(
    node: &mut RawNode<MemoryLog>,
    current: &Membership,
    change: &MembershipChange,
) -> Membership {
    let Some(after) = current.after(change) else { return current.clone() };
    if change.protocol().is_some() {
        return after;
    }
    let state = node.apply_conf_change(&convert::change_to_raft(change)).ok();
    let in_raft = state.map(|state| convert::membership_from_raft(&state, after.epoch));
    debug_assert_eq!(in_raft.as_ref(), Some(&after), "the raft crate has another membership");
    let raft = &mut node.raft;
    if raft.state == StateRole::Leader && !raft.promotable() {
        // The raft crate lets a leader that was removed go on, and panics at its next commit.
        let term = raft.term;
        raft.become_follower(term, raft::INVALID_ID);
    }
    after
}

/// Proposes to leave a joint configuration if no change is pending. The raft crate can lose its own
/// proposal when the leader changes.
pub(super) fn leave_joint_if_due(node: &mut RawNode<MemoryLog>, current: &Membership) {
    let raft = &node.raft;
    let due = raft.state == StateRole::Leader
        && *raft.prs().conf().auto_leave()
        && !raft.has_pending_conf()
        && raft.lead_transferee.is_none();
    if due {
        propose(node, current, &MembershipChange::default());
    }
}

/// Tells the raft crate how far the engine is, as far as it may know already.
pub(super) fn advance_applied(node: &mut RawNode<MemoryLog>, applied: LogIndex) {
    let log = &node.raft.raft_log;
    let reachable = applied.0.min(log.committed).min(log.persisted);
    if reachable <= log.applied {
        return;
    }
    let last = log.last_index();
    node.advance_apply_to(reachable);
    if node.raft.raft_log.last_index() > last {
        // It left a joint configuration by itself, but tells its followers only at the next heartbeat.
        node.raft.bcast_append();
    }
}
