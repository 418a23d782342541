//! Tasks that used up their attempts in a job that tolerates some failed tasks, like Hadoop's
//! `mapreduce.map.failures.maxpercent`. Such a map contributes no records, and such a reduce has no part
//! file.
//!
//! They are always listed in the manifest, the report and the job's status. The spec sets the limit, and
//! [`JobError::affects_whole_job`](crate::JobError::affects_whole_job) defines the errors that are never
//! tolerated.

use crate::counters::Counters;
use crate::ids::{TaskId, TaskKind};
use crate::quarantine::reason;
use serde::{Deserialize, Serialize};

#[doc(hidden)]
pub use crate::deprecated::given_up::*;

/// The maximum number of tasks that are listed; all are counted.
pub const MAX_NAMED: usize = 1_000;
/// The total size limit of their error messages, in bytes.
const MAX_TEXT: usize = 64 << 10;

/// A task that was given up.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GivenUp {
    pub task: TaskId,
    /// The last failure's message, truncated. Empty once the total size limit is reached.
    pub error: String,
}

/// Whether a job tolerates this many failed tasks of one kind. As in Hadoop, it fails when
/// `failed * 100 > percent * total`.
pub fn is_within_failure_limit(percent: u32, failed: u64, total: u64) -> bool {
    failed.saturating_mul(100) <= u64::from(percent).saturating_mul(total)
}

/// Truncates the list to the limits above, keeping its order.
pub(crate) fn kept<'e>(tasks: impl IntoIterator<Item = (TaskId, &'e str)>) -> Vec<GivenUp> {
    let mut room = MAX_TEXT;
    let keep = |(task, error): (TaskId, &str)| {
        let error = Some(reason(error)).filter(|error| error.len() <= room).unwrap_or_default();
        room -= error.len();
        GivenUp { task, error }
    };
    tasks.into_iter().take(MAX_NAMED).map(keep).collect()
}

impl Counters {
    /// Counts a task that was given up.
    pub fn count_given_up(&mut self, kind: TaskKind) {
        match kind {
            TaskKind::Map => self.maps_given_up += 1,
            TaskKind::Reduce => self.reduces_given_up += 1,
        }
    }
}

/// The warning of a job that went on without tasks, in one sentence; `None` if it has done them all.
pub fn warning(counted: &Counters, tasks: &[GivenUp]) -> Option<String> {
    let Counters { maps_given_up: maps, reduces_given_up: reduces, .. } = *counted;
    let tasks_of = |number: u64, kind: TaskKind| {
        format!("{number} {} task{}", kind.name(), if number == 1 { "" } else { "s" })
    };
    let what = match (tasks_of(maps, TaskKind::Map), tasks_of(reduces, TaskKind::Reduce)) {
        _ if maps + reduces == 0 => return None,
        (maps, _) if reduces == 0 => {
            format!("{maps}: the corresponding input is missing from the output")
        }
        (_, reduces) if maps == 0 => format!("{reduces}: the corresponding part files are missing"),
        (maps, reduces) => format!(
            "{maps} and {reduces}: the input of those map tasks and the part files of those reduce \
             tasks are missing from the output"
        ),
    };
    let first =
        tasks.first().map(|first| format!(" (first failed task, {}: {})", first.task, first.error));
    Some(format!("the job continued without {what}{}", first.unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn as_many_may_fail_as_of_a_hundred_and_not_one_more() {
        for (percent, failed, total, may) in [
            (0, 0, 10, true),
            (0, 1, 10, false),
            (10, 1, 10, true),
            (10, 2, 10, false),
            (10, 1, 9, false),
            (33, 1, 3, false),
            (34, 1, 3, true),
            (100, 3, 3, true),
            (50, 0, 0, true),
        ] {
            assert_eq!(
                is_within_failure_limit(percent, failed, total),
                may,
                "{failed} of {total}, {percent} %"
            );
        }
    }

    #[test]
    fn of_very_many_the_first_are_named_and_their_errors_have_a_bound() {
        let error = "it broke ".repeat(200);
        let all = (0..5_000).map(|number| (TaskId::map(number), error.as_str()));
        let kept = kept(all);
        assert_eq!(kept.len(), MAX_NAMED);
        assert!(kept[0].error.starts_with("it broke") && kept[MAX_NAMED - 1].error.is_empty());
        let text: usize = kept.iter().map(|one| one.error.len()).sum();
        assert!(text <= MAX_TEXT, "{text}");
    }

    #[test]
    fn a_warning_says_how_many_of_which_kind_and_why() {
        let mut counted = Counters::default();
        assert_eq!(warning(&counted, &[]), None);
        counted.count_given_up(TaskKind::Map);
        let tasks = kept([(TaskId::map(7), "it broke")]);
        let message = warning(&counted, &tasks).unwrap();
        assert!(
            message.contains("without 1 map task:") && message.contains("m000007: it broke"),
            "{message}"
        );
        counted.count_given_up(TaskKind::Reduce);
        let message = warning(&counted, &tasks).unwrap();
        assert!(message.contains("1 map task and 1 reduce task:"), "{message}");
    }
}
