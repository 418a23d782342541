//! The retry budget: 20% of calls plus ten per second, so that retries do not multiply load in an outage.

use std::time::Duration;

/// A token bucket, in thousandths of a retry. Times are relative to an arbitrary start.
#[derive(Debug, Default)]
pub struct RetryBudget {
    spent: u64,
    refilled_at_ms: u64,
}

impl RetryBudget {
    /// Deposits a call's part of a retry.
    pub fn on_call(&mut self) {
        self.spent = self.spent.saturating_sub(RETRY_COST / 5);
    }

    /// Withdraws one retry if the budget allows it.
    pub fn try_retry(&mut self, now: Duration) -> bool {
        let passed_ms = (now.as_millis() as u64).saturating_sub(self.refilled_at_ms);
        self.refilled_at_ms += passed_ms;
        self.spent = self.spent.saturating_sub(passed_ms * PER_SECOND);
        let is_allowed = self.spent + RETRY_COST <= MAX_BURST * RETRY_COST;
        self.spent += if is_allowed { RETRY_COST } else { 0 };
        is_allowed
    }
}

const RETRY_COST: u64 = 1_000;
const PER_SECOND: u64 = 10;
/// Enough to retry the calls in flight at an instance that crashes.
const MAX_BURST: u64 = 200;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retries_are_earned_by_calls_and_by_time_and_saved_up_to_a_bound() {
        let mut budget = RetryBudget::default();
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
