//! Divides the workers' slots among teams.
//!
//! A free slot goes to the team that runs the fewest tasks. Tasks are never stopped for that, and they can be
//! long, so a team also leaves one slot of the cluster to the others. That slot is always on the same worker,
//! which knows its own tasks without waiting for the records.

use std::collections::BTreeMap;

use synod_base::teams::{JOB_SHARE_PREFIX, owner};

use crate::cluster::capacity::Capacity;
use crate::cluster::names::{JobId, WorkerId};
use crate::cluster::view::{JobView, View};

/// The team that a key announces.
pub(super) fn team_in(key: &[u8]) -> Option<&str> {
    owner(key.strip_prefix(JOB_SHARE_PREFIX.as_bytes())?)
}

impl View {
    /// The jobs without a team count as one.
    pub(super) fn team_of<'a>(&self, job: &'a JobId) -> Option<&'a str> {
        job.split_team().0.filter(|team| self.teams.contains(*team))
    }

    /// How many tasks each team runs. It is empty in a cluster without teams.
    pub(super) fn running_by_team(&self) -> BTreeMap<Option<&str>, usize> {
        let mut running = BTreeMap::new();
        for (id, job) in self.jobs.iter().filter(|_| !self.teams.is_empty()) {
            *running.entry(self.team_of(id)).or_default() += job.attempts().count();
        }
        running
    }

    /// Whether a further task of this job would take the slot that its team must leave. `running` has the job
    /// of each task on the worker.
    pub(super) fn is_left_to_others<'a>(
        &self,
        job: &JobId,
        capacity: &Capacity<'_>,
        worker: &WorkerId,
        running: impl Iterator<Item = &'a JobId>,
    ) -> bool {
        let Some(team) = self.team_of(job).filter(|_| self.teams.len() > 1) else { return false };
        let of_team = running.filter(|other| self.team_of(other) == Some(team));
        capacity.slots_before_spare(worker).is_some_and(|slots| of_team.count() >= slots as usize)
    }

    /// Like `has_room_for`, without the slot that the job's team must leave.
    pub(super) fn has_room_within_share(&self, id: &JobId, job: &JobView) -> bool {
        let capacity = Capacity::of(self, job);
        capacity.workers().any(|worker| {
            let running = self.jobs.iter().flat_map(|(id, job)| {
                job.attempts().filter(|(.., claim)| claim.record.worker == *worker).map(move |_| id)
            });
            !self.is_left_to_others(id, &capacity, worker, running)
        })
    }
}
