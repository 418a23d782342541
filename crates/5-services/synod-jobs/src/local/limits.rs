//! The job-wide limits on skipped records and groups, and on failed tasks.

use crate::error::JobError;
use crate::given_up::is_within_failure_limit;
use crate::ids::TaskId;
use crate::task::TaskKind;
use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use synod_base::lock;

/// The number of records that may still be skipped.
pub(super) struct SkipLimit {
    limit: u64,
    left: AtomicU64,
}

impl SkipLimit {
    pub fn new(limit: u64) -> SkipLimit {
        SkipLimit { limit, left: AtomicU64::new(limit) }
    }

    /// Whether anything may be left out.
    pub fn is_some(&self) -> bool {
        self.limit > 0
    }

    /// Takes one; `false` if there is none.
    pub fn take(&self) -> bool {
        self.left.try_update(Relaxed, Relaxed, |left| left.checked_sub(1)).is_ok()
    }

    /// The error for the failure that exceeds the limit.
    pub fn exceeded(&self, last: JobError) -> JobError {
        match self.limit {
            0 => last,
            limit => JobError::TooManyBadRecords { limit, last: Box::new(last) },
        }
    }
}

/// How many tasks of one kind the job may go on without, and those that it does.
pub(super) struct FailureLimit {
    kind: TaskKind,
    percent: u32,
    total: u64,
    given_up: Mutex<BTreeMap<u32, String>>,
}

impl FailureLimit {
    /// Allows `percent` percent of the tasks to fail.
    pub fn new(kind: TaskKind, percent: u32, total: u64) -> FailureLimit {
        FailureLimit { kind, percent, total, given_up: Mutex::default() }
    }

    /// Whether a task with this error may be given up. A problem of this process or its disk affects all
    /// tasks, and there is no other machine to retry on.
    pub fn may_give_up(&self, error: &JobError) -> bool {
        let of_machine = matches!(
            error,
            JobError::Io { .. }
                | JobError::DiskFull { .. }
                | JobError::NoMemory { .. }
                | JobError::DamagedRun { .. }
        );
        self.percent > 0 && !of_machine && !error.affects_whole_job()
    }

    /// Goes on without a task that has failed for good, or fails itself if there are too many.
    pub fn give_up(&self, number: u32, error: JobError) -> Result<(), JobError> {
        if !self.may_give_up(&error) {
            return Err(error);
        }
        let FailureLimit { kind, percent, total, .. } = *self;
        let mut given_up = lock(&self.given_up);
        let failed = given_up.len() as u64 + 1;
        if !is_within_failure_limit(percent, failed, total) {
            let last = Box::new(error);
            return Err(JobError::TooManyFailedTasks { kind, failed, total, percent, last });
        }
        given_up.insert(number, error.to_string());
        Ok(())
    }

    /// The tasks and their errors, by number.
    pub fn take(&self) -> Vec<(TaskId, String)> {
        let given_up = std::mem::take(&mut *lock(&self.given_up));
        let id = |number| TaskId { kind: self.kind, number };
        given_up.into_iter().map(|(number, error)| (id(number), error)).collect()
    }
}
