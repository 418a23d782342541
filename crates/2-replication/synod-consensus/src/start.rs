//! Validates the stored log and state from which a core starts.

use synod_base::{HardState, NodeId, Term};

use crate::core::{CoreStart, CoreStartError};

/// Returns the hard state to start with.
pub(crate) fn check(start: &CoreStart) -> Result<HardState, CoreStartError> {
    if start.node == NodeId::NONE {
        return Err(CoreStartError::Settings("the node ID must not be 0".to_owned()));
    }
    if !(1..start.ticks.election).contains(&start.ticks.heartbeat) {
        let rule = "the heartbeat interval must be positive and shorter than the election timeout";
        return Err(CoreStartError::Settings(rule.to_owned()));
    }
    let (mut last, mut last_term) = (start.start.index, start.start.term);
    if (last.0 == 0) != (last_term == Term(0)) {
        return Err(CoreStartError::LogDamaged { index: last });
    }
    for entry in &start.entries {
        if entry.index != last.next() || entry.term < last_term || entry.term == Term(0) {
            return Err(CoreStartError::LogDamaged { index: entry.index });
        }
        (last, last_term) = (entry.index, entry.term);
    }
    if start.applied > last {
        return Err(CoreStartError::LogLost { applied: start.applied, last });
    }
    if let Some(committed) = start.committed.filter(|committed| *committed > last) {
        return Err(CoreStartError::CommitLost { committed, last });
    }
    if start.applied < start.start.index {
        let start_index = start.start.index;
        return Err(CoreStartError::StateLost { start: start_index, applied: start.applied });
    }
    check_membership(start)?;
    let mut hard_state = start.hard_state;
    if hard_state.term < last_term {
        if !start.entries.is_empty() {
            return Err(CoreStartError::VoteLost { term: hard_state.term, last_term });
        }
        // A new group: it begins in the term of its start, where nobody has voted.
        hard_state = HardState { term: last_term, voted_for: NodeId::NONE };
    }
    Ok(hard_state)
}

fn check_membership(start: &CoreStart) -> Result<(), CoreStartError> {
    let membership = &start.membership;
    if membership.all().is_empty() {
        return Ok(());
    }
    if membership.validate().is_err() {
        return Err(CoreStartError::Membership(
            "the voters and learners do not form a valid Raft configuration",
        ));
    }
    if start.start.index.0 == 0 {
        // Newcomers would get the log from its first entry on and so never hear of the first voters.
        return Err(CoreStartError::Membership(
            "a Raft log that starts at index 0 must have an empty membership",
        ));
    }
    Ok(())
}
