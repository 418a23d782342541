//! Configures the raft crate, and starts it from the stored state.

use raft::eraftpb as pb;
use raft::{Config, RawNode, ReadOnlyOption};
use synod_base::{EntryKind, HardState, LogIndex, LogStart};

use super::convert;
use super::log::MemoryLog;
use crate::core::{CoreStart, CoreStartError};
use crate::limits::{
    MAX_APPEND_TARGET_BYTES, MAX_APPENDS_IN_FLIGHT, MAX_COMMITTED_BYTES_PER_OUTPUT,
    MAX_UNCOMMITTED_BYTES,
};

/// Builds the raft crate's node over our log. Returns also the hard state it stands at.
pub(super) fn node_from(
    start: CoreStart,
) -> Result<(RawNode<MemoryLog>, HardState), CoreStartError> {
    let hard_state = crate::start::check(&start)?;
    let initial = pb::HardState {
        term: hard_state.term.0,
        vote: hard_state.voted_for.0,
        // Not stored: it is at least this, and the leader tells the rest.
        commit: known_commit_index(&start).0,
        ..Default::default()
    };
    let conf_state = convert::membership_to_raft(&start.membership);
    let mut log = MemoryLog::new(start.start, (initial, conf_state));
    log.entries.append(&start.entries);
    let term = log.entries.term_of(start.applied).expect("applied lies in the log: it was checked");
    let applied_at = LogStart { index: start.applied, term };
    log.set_snapshot(Some((applied_at, start.membership.clone())));
    let logger = slog::Logger::root(slog::Discard, slog::o!());
    let node = RawNode::new(&settings(&start), log, &logger)
        .map_err(|e| CoreStartError::Settings(e.to_string()))?;
    Ok((node, hard_state))
}

/// A lower bound of the commit index: the applied index, the index that the host recorded, and the
/// second-to-last membership change, since a change is proposed only after the previous one is applied.
/// So a replica never campaigns with a membership that is more than one change old, and the majorities of
/// consecutive memberships intersect.
///
/// The last one need not be committed, not even where this replica was one of two voters and so is in each
/// majority of theirs: the other voter may not know yet that a third one was removed, and lead with its vote.
fn known_commit_index(start: &CoreStart) -> LogIndex {
    let changes = start.entries.iter().filter(|entry| entry.kind == EntryKind::Membership);
    let last_but_one = changes.rev().nth(1).map(|entry| entry.index);
    [last_but_one, start.committed].into_iter().flatten().fold(start.applied, LogIndex::max)
}

fn settings(start: &CoreStart) -> Config {
    Config {
        id: start.node.0,
        election_tick: start.ticks.election as usize,
        heartbeat_tick: start.ticks.heartbeat as usize,
        applied: start.applied.0,
        max_size_per_msg: MAX_APPEND_TARGET_BYTES,
        max_inflight_msgs: MAX_APPENDS_IN_FLIGHT,
        check_quorum: true,
        pre_vote: true,
        // A lease would answer without looking at any clock.
        read_only_option: ReadOnlyOption::Safe,
        // Followers would learn of the last commit only by the next append.
        skip_bcast_commit: false,
        // The crate merges an append into an empty one without comparing their positions, and so makes
        // appends with a gap. `outgoing` merges instead.
        batch_append: false,
        max_uncommitted_size: MAX_UNCOMMITTED_BYTES,
        max_committed_size_per_ready: MAX_COMMITTED_BYTES_PER_OUTPUT,
        ..Config::default()
    }
}
