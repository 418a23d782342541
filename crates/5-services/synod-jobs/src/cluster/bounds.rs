//! Size limits for the records of a job.
//!
//! The store rejects a transaction above 1.5 MiB, and retrying cannot help. These limits ensure that every
//! job can finish, however many counters, files and messages it has. A truncated list records how many
//! items were omitted; `_SUCCESS` is never truncated.

use crate::cluster::records::{Ended, JobRecord, JobState, encode};
use crate::cluster::report::JobReport;
use crate::commit::{Cut, Manifest};
use serde::Serialize;
use std::mem::take;

/// Bytes of a job's record as it is submitted.
pub const MAX_SPEC_BYTES: usize = 512 << 10;
/// Bytes of a task's record, including the winning attempt's result.
pub const MAX_TASK_BYTES: usize = 1 << 20;
/// Bytes of the last record of a job together with its report.
pub const MAX_END_BYTES: usize = 1280 << 10;
/// The length limit of a job's failure message, in characters.
const MAX_ERROR_CHARS: usize = 8_000;
/// Reserved for commas and for the counts of omitted items.
const SLACK_BYTES: usize = 256;

/// The final state and report of a job, truncated so that `record` with that state and the report fit in
/// `budget` bytes. User counters are stored once: in the manifest if there is one, else in the report.
pub(super) fn final_records(
    budget: usize,
    record: &JobRecord,
    state: JobState,
    mut report: Option<JobReport>,
) -> (JobState, Option<JobReport>) {
    let counted = report.as_mut().map(|report| take(&mut report.counters.user));
    if let Some(report) = &mut report {
        while bytes_of(report) > budget / 3 && report.halve() {}
    }
    let JobState::Done(whole) = state else {
        let used = bytes_of(&JobRecord { state: state.clone(), ..record.clone() });
        let mut budget = Budget::beside(used + bytes_of(&report), budget);
        if let Some(report) = &mut report {
            let (kept, left_out) = budget.first_of(counted.unwrap_or_default().into_iter());
            report.counters.user = kept;
            report.counters_left_out += left_out;
        }
        return (state, report);
    };
    let Manifest { parts, side_files, mut counters, .. } = whole.clone();
    let counted = take(&mut counters.user);
    let mut kept = Manifest { parts: Vec::new(), side_files: Vec::new(), counters, ..whole };
    let bare = JobRecord { state: JobState::Done(kept.clone()), ..record.clone() };
    let mut budget = Budget::beside(bytes_of(&bare) + bytes_of(&report), budget);
    let mut cut = Cut::default();
    (kept.counters.user, cut.counters) = budget.first_of(counted.into_iter());
    (kept.parts, cut.parts) = budget.first_of(parts.into_iter());
    (kept.side_files, cut.side_files) = budget.first_of(side_files.into_iter());
    kept.cut = cut;
    if let Some(report) = &mut report {
        report.counters_left_out = cut.counters;
    }
    (JobState::Done(kept), report)
}

impl JobState {
    /// Truncates the failure message.
    pub(super) fn truncated(self) -> JobState {
        match self {
            JobState::Failed(why) => JobState::Failed(cut(why)),
            JobState::Ending(Ended::Failed(why)) => JobState::Ending(Ended::Failed(cut(why))),
            state => state,
        }
    }
}

fn cut(mut why: String) -> String {
    if let Some((end, _)) = why.char_indices().nth(MAX_ERROR_CHARS) {
        why.truncate(end);
        why.push('…');
    }
    why
}

/// Bytes that are left.
struct Budget(usize);

impl Budget {
    fn beside(used: usize, budget: usize) -> Budget {
        Budget(budget.saturating_sub(used + SLACK_BYTES))
    }

    /// The longest prefix that fits, and the number of omitted items.
    fn first_of<T: Serialize, C: FromIterator<T>>(
        &mut self,
        all: impl ExactSizeIterator<Item = T>,
    ) -> (C, u64) {
        let (count, mut kept) = (all.len(), 0);
        let fits = |one: &T| {
            // Include the separator.
            let left = self.0.checked_sub(bytes_of(one) + 1);
            self.0 = left.unwrap_or(0);
            kept += usize::from(left.is_some());
            left.is_some()
        };
        let first = all.take_while(fits).collect();
        (first, (count - kept) as u64)
    }
}

/// The encoded length.
pub(super) fn bytes_of<T: Serialize>(record: &T) -> usize {
    encode(record).map_or(0, |text| text.len())
}
