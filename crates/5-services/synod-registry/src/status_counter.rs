//! Applies a check's thresholds for consecutive successes and failures.

use crate::check::{Check, Status};

/// Counts consecutive results. At most one of the counts is nonzero.
#[derive(Debug, Default)]
pub(crate) struct StatusCounter {
    successes: u32,
    failures: u32,
}

impl StatusCounter {
    /// The status after one more result. A warning counts as a success, because the instance responded.
    pub(crate) fn after(&mut self, check: &Check, before: Status, found: Status) -> Status {
        if found != Status::Critical {
            *self = StatusCounter { successes: self.successes.saturating_add(1), failures: 0 };
            return if self.successes >= check.successes_before_passing { found } else { before };
        }
        *self = StatusCounter { successes: 0, failures: self.failures.saturating_add(1) };
        if self.failures >= check.failures_before_critical {
            Status::Critical
        } else if (1..=self.failures).contains(&check.failures_before_warning) {
            before.max(Status::Warning)
        } else {
            before
        }
    }
}

#[cfg(test)]
mod tests {
    use Status::{Critical as C, Passing as P, Warning as W};

    use super::*;
    use crate::Probe;

    #[test]
    fn a_status_changes_after_as_many_in_a_row_as_the_check_says() {
        let check = Check {
            successes_before_passing: 2,
            failures_before_warning: 2,
            failures_before_critical: 3,
            ..Check::new("c", Probe::Told)
        };
        let (mut status_counter, mut status) = (StatusCounter::default(), C);
        let seen = [C, C, P, P, C, P, C, C, C, P, W].map(|found| {
            status = status_counter.after(&check, status, found);
            status
        });
        assert_eq!(seen, [C, C, C, P, P, P, P, W, C, C, W]);
    }
}
