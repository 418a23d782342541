//! Removes the texts that can quote a job's data, for users who lack the job's permissions.

use synod_jobs::JobError;
use synod_jobs::cluster::status::{JobDetail, JobRow};

/// Hides why a job has failed.
pub fn redact_row(row: &mut JobRow) {
    if let Some(message) = &mut row.message {
        *message = HIDDEN.into();
    }
}

/// Also hides what its tasks have reported.
pub(crate) fn redact_detail(job: &mut JobDetail) {
    redact_row(&mut job.row);
    job.running.iter_mut().for_each(|attempt| attempt.status.clear());
    let report = &mut job.report;
    report.failures.iter_mut().for_each(|row| row.failure.message = HIDDEN.into());
    report.given_up.iter_mut().for_each(|task| task.error = HIDDEN.into());
    report.counters_left_out += std::mem::take(&mut report.counters.user).len() as u64;
}

/// The parts of an attempt's error that come from the job's code or data.
pub(crate) fn program_texts(error: &mut JobError) -> Vec<&mut String> {
    match error {
        JobError::Task { message, .. } => vec![message],
        JobError::ReducePanicked { key, message, .. } => vec![key, message],
        JobError::MapPanicked { message, others, .. } => {
            others.iter_mut().map(|other| &mut other.message).chain([message]).collect()
        }
        JobError::TooManyBadRecords { last, .. } | JobError::TooManyFailedTasks { last, .. } => {
            program_texts(last)
        }
        _ => Vec::new(),
    }
}

const HIDDEN: &str = "(shown only to users with the permissions of this job)";
