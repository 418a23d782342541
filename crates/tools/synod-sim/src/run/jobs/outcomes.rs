//! Checks each job's records, output and report at the end of a run.

use std::collections::{BTreeMap, BTreeSet};

use synod_jobs::cluster::{JobId, JobReport, JobState, TaskId, TaskKind};
use synod_jobs::commit::Manifest;
use synod_jobs::given_up::GivenUp;

use super::checker::JobChecker;
use super::clients::Client;
use super::faulty_tasks::FAILURE_MESSAGE;
use super::files::Folder;
use crate::history::Violation;
use crate::run::Run;

/// Failures after which a task is not tried again.
const MAX_FAILURES: u32 = 4;

/// The name of a violated guarantee, and the evidence.
type Broken = (&'static str, String);

impl Run {
    /// What the records and the files have come to.
    pub(in crate::run) fn check_jobs(&mut self) -> BTreeMap<&'static str, u64> {
        let checker = JobChecker::of(&self.applied);
        let mut broken = checker.violations.clone();
        let mut ends = OutcomeCounts::default();
        for client in self.jobs.clients.iter().filter(|client| client.submitted) {
            let found = self.check_outcome(&checker, client, &mut ends);
            let found = found.into_iter().chain(self.check_given_up(&checker, client));
            broken.extend(found.map(|(promise, what)| Violation { promise, what }));
        }
        self.world.violations.extend(broken);
        BTreeMap::from([
            ("jobs_done", checker.counts.done),
            ("jobs_done_without_tasks", ends.done_without),
            ("jobs_failed_for_tasks", ends.failed_for_tasks),
            ("jobs_cancelled", checker.counts.cancelled),
            ("tasks_given_up", checker.counts.given_up),
            ("outputs_lost", checker.counts.lost),
            ("second_attempts", checker.counts.backups),
            ("coordinators_replaced", checker.counts.coordinators),
            ("workers_killed", self.jobs.deaths),
            ("workers_asleep", self.jobs.pauses),
            ("workers_behind", self.jobs.behind),
        ])
    }

    fn check_outcome(
        &self,
        checker: &JobChecker,
        client: &Client,
        ends: &mut OutcomeCounts,
    ) -> Vec<Broken> {
        let Client { job, spec, faulty, cancels, .. } = client;
        let given_up = checker.given_up(job);
        match checker.state(job) {
            Some(JobState::Done(manifest)) => {
                ends.done_without += u64::from(!given_up.is_empty());
                let mut broken = self.check_output(checker, job, manifest);
                if faulty.are_too_many(spec) {
                    broken.push(("job-end", format!("{job} is done, without {given_up:?}")));
                }
                broken
            }
            Some(JobState::Cancelled) if *cancels => self.left_behind(job),
            Some(JobState::Failed(why)) if faulty.explains(spec, &given_up, why) => {
                ends.failed_for_tasks += 1;
                self.left_behind(job)
            }
            // It is not the job's fault, but there is an end to trying.
            Some(JobState::Failed(why))
                if why.contains("was started") && checker.exhausts_attempts(job) =>
            {
                self.left_behind(job)
            }
            Some(JobState::Failed(why)) if why.contains("which this job depends on") => {
                let ends_badly = |before: &&JobId| {
                    matches!(checker.state(before), Some(JobState::Failed(_) | JobState::Cancelled))
                };
                let before = spec.after.iter().find(ends_badly);
                match before.filter(|before| why.contains(&before.to_string())) {
                    Some(_) => self.left_behind(job),
                    None => vec![("job-end", format!("{job} failed: {why}"))],
                }
            }
            other => {
                vec![(
                    "job-end",
                    format!("{job} has not ended as it should: {other:?}, {faulty:?}"),
                )]
            }
        }
    }

    /// A successful job's output is exactly that of the winning attempts, and it lists the abandoned tasks.
    fn check_output(&self, checker: &JobChecker, job: &JobId, reported: &Manifest) -> Vec<Broken> {
        let none = BTreeMap::new();
        let won = checker.winners.get(job).unwrap_or(&none);
        let given_up = checker.given_up(job);
        let Some((folder, manifest)) = self.complete(job) else {
            return vec![("job-output", format!("{job}: won {won:?}, nothing is published"))];
        };
        let mut broken = Vec::new();
        let there = folder.published.iter().map(|(task, there)| (*task, there.attempt));
        if there.collect::<BTreeMap<_, _>>() != *won {
            broken.push(("job-output", format!("{job}: won {won:?}, there is {folder:?}")));
        }
        let is_map = |task: &&TaskId| task.kind == TaskKind::Map;
        let maps: BTreeSet<TaskId> = won.keys().filter(is_map).copied().collect();
        for (task, there) in folder.published.iter().filter(|(task, _)| !is_map(task)) {
            if there.holds != maps {
                let what = format!("{job}: {task} holds {:?} of {maps:?}", there.holds);
                broken.push(("job-output", what));
            }
        }
        let reduces = won.len() - maps.len();
        let counters = &manifest.counters;
        let counted = (counters.map_records_in, counters.reduce_pairs_in);
        let gone = |kind| given_up.keys().filter(|task| task.kind == kind).count() as u64;
        let uncounted = (counters.maps_given_up, counters.reduces_given_up);
        if counted != (maps.len() as u64, (maps.len() * reduces) as u64)
            || uncounted != (gone(TaskKind::Map), gone(TaskKind::Reduce))
            || names(&manifest.given_up) != given_up.keys().copied().collect::<Vec<_>>()
        {
            broken.push(("job-manifest", format!("{job}: {given_up:?}, told {manifest:?}")));
        }
        let report = checker.reports.get(job);
        let tells = |report: &JobReport| {
            report.given_up == manifest.given_up && report.counters == manifest.counters
        };
        if reported != manifest || !report.is_some_and(tells) {
            let what = format!("{job}: {manifest:?} is there, told {reported:?} and {report:?}");
            broken.push(("job-manifest", what));
        }
        broken
    }

    fn complete(&self, job: &JobId) -> Option<(&Folder, &Manifest)> {
        let folder = self.jobs.files.folders.get(job)?;
        Some((folder, folder.success.as_ref()?))
    }

    /// Checks the files of an unsuccessful job. A coordinator that was paused during planning may create the
    /// directory again after the job has ended. If it then dies, a directory without output remains.
    fn left_behind(&self, job: &JobId) -> Vec<Broken> {
        let is_left = self.jobs.left.contains(job);
        let shown =
            |folder: &&Folder| !is_left || folder.success.is_some() || !folder.published.is_empty();
        let folder = self.jobs.files.folders.get(job).filter(shown);
        let violation =
            |folder| ("job-output", format!("{job} has no success, there is {folder:?}"));
        folder.map(violation).into_iter().collect()
    }

    /// What was given up could not be done, and what has never been done was not.
    fn check_given_up(&self, checker: &JobChecker, client: &Client) -> Vec<Broken> {
        let Client { job, faulty, .. } = client;
        let mut broken = Vec::new();
        for (task, why) in checker.given_up(job) {
            let transient_failures =
                self.jobs.transient_failures.get(&(job.clone(), task)).copied().unwrap_or(0);
            let complains = why.starts_with(&format!("{FAILURE_MESSAGE} (task {task}, "));
            let is_worn =
                transient_failures >= MAX_FAILURES || checker.task_exhausts_attempts(job, task);
            if !(faulty.is_faulty(task) && complains || is_worn) {
                broken.push(("job-given-up", format!("{task} of {job} can be done: {why}")));
            }
        }
        let won = checker.winners.get(job).into_iter().flat_map(BTreeMap::keys);
        if let Some(task) = won.copied().find(|task| faulty.always_fails(*task)) {
            broken.push(("job-output", format!("{task} of {job} cannot be done, and has won")));
        }
        broken
    }
}

/// How often jobs have ended in a way that is not in the records.
#[derive(Debug, Default)]
struct OutcomeCounts {
    done_without: u64,
    failed_for_tasks: u64,
}

fn names(given_up: &[GivenUp]) -> Vec<TaskId> {
    given_up.iter().map(|one| one.task).collect()
}
