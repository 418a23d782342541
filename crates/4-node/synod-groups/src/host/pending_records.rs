//! A replica that was created, replaced or removed stays silent until its new record is durable.
//!
//! It gets no turn, its WAL records stay in the outbox, and the answers that could reveal the change wait.
//! The executor makes the engine durable in the background, so all other groups continue meanwhile.

use std::collections::BTreeSet;

use synod_base::{GroupId, ProposalId};
use synod_request::groups::CallResult;

use super::PartitionHost;

#[derive(Default)]
pub(super) struct PendingRecords {
    /// Written since the last persist began.
    written: Changes,
    persisting: Changes,
}

#[derive(Default)]
struct Changes {
    groups: BTreeSet<GroupId>,
    answers: Vec<(ProposalId, CallResult)>,
}

impl PendingRecords {
    pub fn insert(&mut self, group: GroupId) {
        self.written.groups.insert(group);
    }

    pub fn contains(&self, group: GroupId) -> bool {
        self.written.groups.contains(&group) || self.persisting.groups.contains(&group)
    }
}

impl PartitionHost {
    /// Whether replicas wait for a persist of the engine that has not begun.
    #[must_use]
    pub fn needs_persist(&self) -> bool {
        !self.pending_records.written.groups.is_empty()
    }

    /// The engine is about to be made durable. One persist runs at a time.
    pub fn on_persist_started(&mut self) {
        let PendingRecords { written, persisting } = &mut self.pending_records;
        assert!(persisting.groups.is_empty(), "persists must not overlap");
        *persisting = std::mem::take(written);
    }

    /// That persist has ended.
    pub fn on_persisted(&mut self) {
        let Changes { groups, answers } = std::mem::take(&mut self.pending_records.persisting);
        self.out.answers.extend(answers);
        self.ready.extend(groups);
    }

    /// Answers a call when all records so far are durable.
    pub(super) fn answer_when_durable(&mut self, id: ProposalId, result: CallResult) {
        let PendingRecords { written, persisting } = &mut self.pending_records;
        let last = [written, persisting].into_iter().find(|changes| !changes.groups.is_empty());
        last.map_or(&mut self.out.answers, |changes| &mut changes.answers).push((id, result));
    }
}
