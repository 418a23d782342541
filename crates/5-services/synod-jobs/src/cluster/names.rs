//! The keys of the records of jobs, tasks and workers.
//!
//! ```text
//! synod/jobs/coordinator/<lease>            who coordinates: an election, etcd's recipe
//! synod/jobs/worker/<worker>                one worker, with its lease
//! synod/jobs/team/<team>--                  a team that shares the slots with others
//! synod/jobs/signer/<public key>            on etcd: may sign requests to workers, with a lease
//! synod/jobs/job/<job>/record               spec, state, epoch
//! synod/jobs/job/<job>/cancel               somebody wants it to end
//! synod/jobs/job/<job>/plan/<number>        pieces of the plan
//! synod/jobs/job/<job>/task/<task>          attempts, failures, winner
//! synod/jobs/job/<job>/claim/<task>         who runs it now, with the worker's lease
//! synod/jobs/job/<job>/backup/<task>        who runs it beside, because the first one is slow
//! synod/jobs/job/<job>/unreadable/<task>    a map output that a reducer could not read
//! synod/jobs/job/<job>/report               what is kept of the tasks of a job that has ended
//! ```
//!
//! All records share one prefix, so a single watch sees every change in order. A job's files
//! (`file_pack.rs`) have a separate prefix, because every node watches the records but only some need the
//! files.
//!
//! ```text
//! synod/job-files/<job>/<number>            pieces of the files that came with it
//! ```

pub use crate::ids::{BadName, JobId, TaskId, TaskKind, WorkerId};

/// The prefix of all job and worker records.
pub const PREFIX: &str = "synod/jobs/";
/// The prefix of the files shipped with jobs.
pub const FILES: &str = "synod/job-files/";
/// The prefix of worker registrations.
pub const WORKERS: &str = "synod/jobs/worker/";
/// Name of the coordinators' election.
pub const ELECTION: &str = "synod/jobs/coordinator";

/// What a key under [`PREFIX`] names.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Key {
    /// A worker's registration.
    Worker(WorkerId),
    /// Part of a job.
    Job(JobId, JobKey),
}

/// A key within a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JobKey {
    /// Spec and state.
    Record,
    /// A cancellation request.
    Cancel,
    /// A piece of the plan.
    Plan(u32),
    Task(TaskId),
    /// The claim on a task's first attempt slot.
    Claim(TaskId),
    /// The claim on its second slot.
    Backup(TaskId),
    /// A fetch failure report for a map output.
    Unreadable(TaskId),
    /// The final report of the job.
    Report,
}

impl Key {
    /// Parses a key; `None` for unrelated keys, including those of the election.
    pub fn parse(key: &[u8]) -> Option<Key> {
        let rest = std::str::from_utf8(key).ok()?.strip_prefix(PREFIX)?;
        if let Some(worker) = rest.strip_prefix("worker/") {
            return worker.parse().ok().map(Key::Worker);
        }
        let (job, rest) = rest.strip_prefix("job/")?.split_once('/')?;
        let what = match rest.split_once('/') {
            None if rest == "record" => JobKey::Record,
            None if rest == "cancel" => JobKey::Cancel,
            None if rest == "report" => JobKey::Report,
            Some(("plan", number)) => JobKey::Plan(number.parse().ok()?),
            Some(("task", task)) => JobKey::Task(task.parse().ok()?),
            Some(("claim", task)) => JobKey::Claim(task.parse().ok()?),
            Some(("backup", task)) => JobKey::Backup(task.parse().ok()?),
            Some(("unreadable", task)) => JobKey::Unreadable(task.parse().ok()?),
            _ => return None,
        };
        Some(Key::Job(job.parse().ok()?, what))
    }
}

impl WorkerId {
    /// Key of the registration.
    pub fn key(&self) -> String {
        format!("{WORKERS}{self}")
    }
}

#[doc(hidden)]
impl JobId {
    /// The prefix of this job's records.
    pub fn prefix(&self) -> String {
        format!("{PREFIX}job/{self}/")
    }

    /// The prefix of this job's files.
    pub fn files_prefix(&self) -> String {
        format!("{FILES}{self}/")
    }

    /// One key of the job.
    pub fn key(&self, what: JobKey) -> String {
        let prefix = self.prefix();
        match what {
            JobKey::Record => format!("{prefix}record"),
            JobKey::Cancel => format!("{prefix}cancel"),
            JobKey::Plan(number) => format!("{prefix}plan/{number:06}"),
            JobKey::Task(task) => format!("{prefix}task/{task}"),
            JobKey::Claim(task) => format!("{prefix}claim/{task}"),
            JobKey::Backup(task) => format!("{prefix}backup/{task}"),
            JobKey::Unreadable(task) => format!("{prefix}unreadable/{task}"),
            JobKey::Report => format!("{prefix}report"),
        }
    }

    /// The prefixes of the claims on both attempt slots.
    pub fn claim_prefixes(&self) -> [String; 2] {
        ["claim/", "backup/"].map(|what| format!("{}{what}", self.prefix()))
    }

    /// The prefixes that are deleted when the job ends: everything except its record and report.
    pub fn working_prefixes(&self) -> [String; 6] {
        ["cancel", "plan/", "task/", "claim/", "backup/", "unreadable/"]
            .map(|what| format!("{}{what}", self.prefix()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_key_is_read_back_as_what_it_names() {
        let job: JobId = "0f-1".parse().unwrap();
        for what in [
            JobKey::Record,
            JobKey::Cancel,
            JobKey::Plan(7),
            JobKey::Task(TaskId::map(0)),
            JobKey::Claim(TaskId::reduce(1_234_567)),
            JobKey::Backup(TaskId::map(3)),
            JobKey::Report,
            JobKey::Unreadable(TaskId::map(9)),
        ] {
            let key = job.key(what);
            assert_eq!(Key::parse(key.as_bytes()), Some(Key::Job(job.clone(), what)), "{key}");
        }
        let worker: WorkerId = "n1-ab".parse().unwrap();
        assert_eq!(Key::parse(worker.key().as_bytes()), Some(Key::Worker(worker)));
    }

    #[test]
    fn jobs_of_teams_sort_by_time_and_have_separate_prefixes() {
        let ids = [("z--", 1), ("", 2), ("a-b--", 3)]
            .map(|(team, ms)| format!("{team}{ms:012}-00000000").parse::<JobId>().unwrap());
        assert!(ids.is_sorted());
        assert_eq!(ids[2].split_team(), (Some("a-b"), "000000000003-00000000"));
        for team in ["", "a-", "-a", "a--b", "a/b", "A", &"a".repeat(41)] {
            JobId::team_prefix(team).unwrap_err();
        }
    }

    #[test]
    fn names_that_could_leave_their_folder_are_refused() {
        for name in ["", "..", "a/b", "a.b", "A", "ü", &"a".repeat(65)] {
            assert!(name.parse::<JobId>().is_err(), "{name}");
            assert!(name.parse::<WorkerId>().is_err(), "{name}");
        }
        for task in ["", "m", "m1", "x000001", "m-00001", "m+00001", "m0000000000001", "ü00001"] {
            let parsed = task.parse::<TaskId>();
            assert!(parsed.is_err() || task == "m0000000000001", "{task}");
        }
        for key in ["synod/jobs/coordinator/1", "synod/jobs/job/x/", "synod/jobs/job/../record"] {
            assert_eq!(Key::parse(key.as_bytes()), None, "{key}");
        }
    }
}
