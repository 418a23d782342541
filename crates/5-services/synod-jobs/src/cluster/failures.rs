//! Records the failed attempts of a task and decides which records to skip.

use crate::cluster::bounds::{MAX_TASK_BYTES, bytes_of};
use crate::cluster::records::TaskRecord;
use crate::failure::{AttemptFailure, BadRecord, shortened};
use crate::ids::TaskId;
use crate::quarantine::reason;
use std::collections::BTreeSet;

/// The total size limit of the error messages for skipped records in a task's record, in bytes.
const MAX_SKIPPED_TEXT: usize = 64 << 10;

/// Keeps the error messages that fit in the limit, and only the positions of the remaining records.
pub(super) fn within_text(bad: impl Iterator<Item = (u64, String)>) -> Vec<BadRecord> {
    let mut kept = 0;
    let short = |(place, error): (u64, String)| {
        let error = if kept < MAX_SKIPPED_TEXT { reason(&error) } else { String::new() };
        kept += error.len();
        BadRecord { place, error }
    };
    bad.map(short).collect()
}

impl TaskRecord {
    /// The task after another failed attempt. If the job allows it, a second failure on the same input
    /// record marks it to be skipped, and neither failure counts. A failure that does not fit in the task's
    /// record fails the job.
    pub fn failed(&self, failure: AttemptFailure, skips_allowed: bool) -> TaskRecord {
        let after = self.with(failure.clone(), skips_allowed);
        if bytes_of(&after) <= MAX_TASK_BYTES {
            return after;
        }
        let (failures, skips) = (after.failures.len(), after.skips.len());
        let message = format!(
            "the task record reached its size limit at {failures} failures and {skips} skipped \
             records; the last failure: {}",
            failure.message
        );
        let last = AttemptFailure { message: shortened(&message), permanent: true, ..failure };
        let (skips, failures) = (Vec::new(), vec![last]);
        TaskRecord { skips, failures, done: None, lost: None, ..after }
    }

    fn with(&self, failure: AttemptFailure, skips_allowed: bool) -> TaskRecord {
        let mut after = self.clone();
        let seen: BTreeSet<u64> = match skips_allowed {
            true => self.failures.iter().flat_map(AttemptFailure::places).collect(),
            false => BTreeSet::new(),
        };
        let left_out: BTreeSet<u64> = failure.places().filter(|at| seen.contains(at)).collect();
        let first = failure.bad_record.map(|place| (place, failure.message.clone()));
        let others = failure.others.iter().map(|other| (other.place, other.error.clone()));
        let all = first.into_iter().chain(others).filter(|(at, _)| left_out.contains(at));
        let mut kept: usize = after.skips.iter().map(|skip| skip.error.len()).sum();
        for (place, error) in all {
            let is_room = kept < MAX_SKIPPED_TEXT;
            let error = if is_room { reason(&error) } else { String::new() };
            kept += error.len();
            after.skips.push(BadRecord { place, error });
        }
        after.failures.push(failure);
        let before = after.failures.len();
        after.failures.retain_mut(|failure| failure.retain(&left_out));
        after.forgiven = after.forgiven.saturating_add((before - after.failures.len()) as u32);
        after
    }

    /// The failure that makes the task fail permanently, if any.
    pub fn fatal_failure(&self, attempts_allowed: u32) -> Option<&AttemptFailure> {
        let last = self.failures.last()?;
        let twice = last.bad_record.is_some()
            && self.failures.iter().filter(|f| f.bad_record == last.bad_record).count() >= 2;
        (last.permanent || twice || self.failures.len() as u32 >= attempts_allowed).then_some(last)
    }
}

/// A one-sentence description of a task's failure.
pub fn sentence(task: TaskId, failure: &AttemptFailure) -> String {
    let AttemptFailure { attempt, worker, message, .. } = failure;
    format!("{message} (task {task}, attempt {attempt} on {worker})")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::records::{decode, encode};
    use crate::failure::Span;

    fn failure(places: &[u64]) -> AttemptFailure {
        let error = |place: u64| format!("no {place}");
        AttemptFailure {
            attempt: 0,
            worker: "w1".parse().unwrap(),
            node: String::new(),
            span: Span::default(),
            message: places.first().map_or_else(|| "other".to_owned(), |place| error(*place)),
            bad_record: places.first().copied(),
            permanent: false,
            whole_job: false,
            others: within_text(places.iter().skip(1).map(|place| (*place, error(*place)))),
        }
    }

    fn after(failures: &[&[u64]]) -> TaskRecord {
        let failed = |task: TaskRecord, places: &&[u64]| task.failed(failure(places), true);
        failures.iter().fold(TaskRecord::default(), failed)
    }

    #[test]
    fn all_that_two_attempts_have_failed_on_is_left_out_at_once_and_they_do_not_count() {
        let skips = |task: &TaskRecord| -> Vec<(u64, String)> {
            task.skips.iter().map(|skip| (skip.place, skip.error.clone())).collect()
        };
        let no = |places: &[u64]| -> Vec<(u64, String)> {
            places.iter().map(|place| (*place, format!("no {place}"))).collect()
        };
        let task = after(&[&[3], &[3, 5, 9]]);
        assert_eq!((skips(&task), task.forgiven), (no(&[3]), 1));
        // What the second one has failed on beside it, once so far.
        assert_eq!(task.failures, [failure(&[5, 9])]);
        let task = after(&[&[3], &[3, 5, 9], &[5, 9]]);
        assert_eq!((skips(&task), task.forgiven, task.failures.len()), (no(&[3, 5, 9]), 3, 0));
        // A record that passes with another attempt is no bad one.
        let task = after(&[&[3, 4], &[4, 6]]);
        assert_eq!((skips(&task), task.forgiven), (no(&[4]), 0));
        assert_eq!(task.failures, [failure(&[3]), failure(&[6])]);
        // Failures of another kind stay.
        let task = after(&[&[], &[7], &[7], &[]]);
        assert_eq!((task.skips.len(), task.forgiven, task.failures.len()), (1, 2, 2));
    }

    #[test]
    fn a_failure_of_very_many_records_fits_their_record_and_old_ones_are_read() {
        let places: Vec<u64> =
            (0..crate::bad_records::MAX_BAD_RECORDS as u64).map(|at| at << 40).collect();
        let task = after(&[&places[1..], &places, &places]);
        assert!(task.fatal_failure(9).is_none() && task.skips.len() == places.len());
        assert!(bytes_of(&task) < MAX_TASK_BYTES);
        let text: usize = task.skips.iter().map(|skip| skip.error.len()).sum();
        assert!(text < MAX_SKIPPED_TEXT + 500, "{text}");
        let old = encode(&failure(&[3])).unwrap();
        assert!(!String::from_utf8(old.clone()).unwrap().contains("others"));
        assert_eq!(decode::<AttemptFailure>(&old).unwrap(), failure(&[3]));
    }
}
