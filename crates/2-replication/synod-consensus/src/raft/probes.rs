//! Omits the empty append that follows a heartbeat, while a follower keeps acknowledging entries.
//!
//! The raft crate sends one whenever a follower answers a heartbeat and lacks an entry, to find out whether
//! that was lost. In a busy group the entry is nearly always just under way. So the probe goes out only if
//! the follower has acknowledged nothing since the last omitted one, and a loss shows one heartbeat later.

use std::collections::BTreeMap;

use raft::eraftpb::{self as pb, MessageType};
use raft::{ProgressState, Raft, Storage};

/// For each follower, the index that it had acknowledged when its last probe was omitted.
#[derive(Default)]
pub(super) struct OmittedProbes(BTreeMap<u64, u64>);

impl OmittedProbes {
    /// Follows the step of a heartbeat's response, before which `earlier_count` messages were waiting.
    pub(super) fn omit_first<S: Storage>(&mut self, raft: &mut Raft<S>, earlier_count: usize) {
        let Some(probe) = raft.msgs.get(earlier_count).filter(|it| is_empty_append(it)) else {
            return;
        };
        if let Some(progress) = raft.prs().get(probe.to)
            && progress.state == ProgressState::Replicate
            && self.0.insert(probe.to, progress.matched) != Some(progress.matched)
        {
            raft.msgs.remove(earlier_count);
        }
    }
}

fn is_empty_append(message: &pb::Message) -> bool {
    message.get_msg_type() == MessageType::MsgAppend && message.entries.is_empty()
}
