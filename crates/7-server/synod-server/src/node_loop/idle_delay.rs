//! [`IdleDelay`]: how long the loop waits without input before it starts idle work.
//!
//! The wait keeps that work from delaying a sequential client. Under steady input it is longer, because its
//! timer would keep firing, and each time costs a turn and two system calls.

use std::time::Duration;

use synod_base::Instant;

#[derive(Default)]
pub(super) struct IdleDelay {
    last_work_at: Instant,
    /// Since then, no pause was as long as `SHORT`.
    busy_since: Instant,
}

impl IdleDelay {
    /// The loop has just worked. Returns when idle work may start.
    pub(super) fn restart(&mut self, now: Instant) -> Instant {
        if std::mem::replace(&mut self.last_work_at, now) + SHORT <= now {
            self.busy_since = now;
        }
        now + if self.busy_since + SHORT <= now { LONG } else { SHORT }
    }
}

const SHORT: Duration = Duration::from_millis(2);
const LONG: Duration = Duration::from_millis(12);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_is_long_only_under_steady_input() {
        let mut delay = IdleDelay::default();
        let times = [10, 11, 12, 13, 15].map(|ms| Instant::ZERO + Duration::from_millis(ms));
        assert_eq!(times.map(|now| delay.restart(now) - now), [SHORT, SHORT, LONG, LONG, SHORT]);
    }
}
