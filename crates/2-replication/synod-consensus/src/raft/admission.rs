//! Which messages of peers may reach the raft crate: the checks that depend on this replica's state.
//!
//! The raft crate trusts its peers and panics on what a correct one would never send. A peer that
//! lost its disk, runs another version or is damaged must not stop this replica.

use raft::eraftpb::{self as pb, MessageType};
use raft::{RawNode, StateRole};
use synod_base::{LogIndex, NodeId};

use super::log::MemoryLog;
use crate::core::{ReadContext, StepError};

/// What to do with a well-formed message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Admission {
    /// Hand it to the raft crate.
    Step,
    /// Valid but not applicable now. It is treated as lost.
    Drop,
    /// Keep it until an election may start: its sender takes no proposals meanwhile, and does not repeat it.
    Defer,
}

pub(super) fn admit(
    node: &RawNode<MemoryLog>,
    from: NodeId,
    message: &pb::Message,
) -> Result<Admission, StepError> {
    let raft = &node.raft;
    if message.from != from.0 {
        return Err(StepError::Forbidden(
            "the sender ID does not match the peer that sent the message",
        ));
    }
    if message.to != raft.id {
        return Err(StepError::Forbidden("the message is addressed to another node"));
    }
    if message.from == raft.id {
        return Err(StepError::Forbidden("the sender ID is the receiver's own ID"));
    }
    let last = raft.raft_log.last_index();
    match message.get_msg_type() {
        MessageType::MsgHeartbeat if message.term >= raft.term && message.commit > last => {
            Err(StepError::LogLost { commit: LogIndex(message.commit), last: LogIndex(last) })
        }
        MessageType::MsgAppendResponse
            if message.term == raft.term
                && raft.state == StateRole::Leader
                && message.index > last =>
        {
            Err(StepError::Forbidden("the message acknowledges entries that were never sent"))
        }
        MessageType::MsgReadIndex => {
            if read_context(message)?.node != from {
                return Err(StepError::Forbidden(
                    "the read request was made on behalf of another node",
                ));
            }
            // A follower would pass it on in the sender's name, which the leader must refuse.
            let leads = raft.state == StateRole::Leader;
            Ok(if leads { Admission::Step } else { Admission::Drop })
        }
        MessageType::MsgReadIndexResp if read_context(message)?.node.0 != raft.id => {
            Err(StepError::Forbidden("the read response belongs to another node's request"))
        }
        MessageType::MsgTimeoutNow if !may_campaign(node) => Ok(Admission::Defer),
        _ => Ok(Admission::Step),
    }
}

/// Whether an election may start. The raft crate panics if a snapshot is not durable yet, or if a sole
/// voter has unsynced entries. With a committed but unapplied membership change, it only resets its
/// election timer.
pub(super) fn may_campaign(node: &RawNode<MemoryLog>) -> bool {
    let log = &node.raft.raft_log;
    node.raft.promotable()
        && log.unstable_snapshot().is_none()
        && log.applied >= node.store().entries.start().index.0
        && (log.persisted == log.last_index() || !is_quorum_alone(node))
        && !node.store().entries.changes_members(LogIndex(log.applied), LogIndex(log.committed))
}

fn is_quorum_alone(node: &RawNode<MemoryLog>) -> bool {
    node.raft.prs().has_quorum(&[node.raft.id].into_iter().collect())
}

fn read_context(message: &pb::Message) -> Result<ReadContext, StepError> {
    Ok(ReadContext::from_bytes(&message.entries[0].data)?)
}
