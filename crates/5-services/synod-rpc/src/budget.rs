//! How many calls may be sent again: a fifth of all, and ten a second. So an outage does not multiply its
//! load.

use std::time::Duration;

/// In thousandths of a retry. Times count from any beginning.
#[derive(Debug, Default)]
pub(crate) struct Budget {
    spent: u64,
    refilled_at_ms: u64,
}

impl Budget {
    pub(crate) fn on_call(&mut self) {
        self.spent = self.spent.saturating_sub(RETRY / 5);
    }

    /// Whether one more is allowed; then it counts.
    pub(crate) fn try_retry(&mut self, now: Duration) -> bool {
        let passed_ms = (now.as_millis() as u64).saturating_sub(self.refilled_at_ms);
        self.refilled_at_ms += passed_ms;
        self.spent = self.spent.saturating_sub(passed_ms * PER_SECOND);
        let is_allowed = self.spent + RETRY <= MOST_SAVED * RETRY;
        self.spent += if is_allowed { RETRY } else { 0 };
        is_allowed
    }
}

const RETRY: u64 = 1_000;
const PER_SECOND: u64 = 10;
/// For the calls that are open at an instance when it dies.
const MOST_SAVED: u64 = 200;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retries_are_earned_by_calls_and_by_time_and_saved_up_to_a_bound() {
        let mut budget = Budget::default();
        let mut allowed = |calls, seconds| {
            (0..calls).for_each(|_| budget.on_call());
            (0..1_000).filter(|_| budget.try_retry(Duration::from_secs(seconds))).count()
        };
        assert_eq!(
            [allowed(9_999, 99), allowed(0, 99), allowed(50, 99), allowed(0, 101)],
            [200, 0, 10, 20]
        );
    }
}
