//! Exponential backoff. Jitter comes from the caller's seed, so a simulation replays the same delays.

use std::time::Duration;

/// Delays that double up to a maximum.
#[derive(Clone, Debug)]
pub struct Backoff {
    initial: Duration,
    max: Duration,
    retries: u32,
    jitter: Option<fastrand::Rng>,
}

impl Backoff {
    /// Without jitter, for a schedule that users can observe.
    pub const fn new(initial: Duration, max: Duration) -> Self {
        Backoff { initial, max, retries: 0, jitter: None }
    }

    /// Shortens each delay by up to half, so that callers with different seeds do not retry together.
    #[must_use]
    pub fn with_jitter(self, seed: u64) -> Self {
        Backoff { jitter: Some(fastrand::Rng::with_seed(seed)), ..self }
    }

    /// The delay that follows `retries` earlier ones, for a caller that keeps the count itself.
    pub fn delay(self, retries: u32) -> Duration {
        Backoff { retries, ..self }.next_delay()
    }

    /// The delay before the next attempt.
    pub fn next_delay(&mut self) -> Duration {
        let delay = self.initial.saturating_mul(2_u32.saturating_pow(self.retries)).min(self.max);
        self.retries = self.retries.saturating_add(1);
        self.jitter.as_mut().map_or(delay, |rng| delay - delay.mul_f64(rng.f64() / 2.0))
    }

    /// Returns to the initial delay.
    pub fn reset(&mut self) {
        self.retries = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(5));

    #[test]
    fn delays_double_up_to_the_maximum_until_a_reset() {
        let mut backoff = BACKOFF;
        assert_eq!([(); 5].map(|()| backoff.next_delay().as_secs()), [1, 2, 4, 5, 5]);
        backoff.reset();
        assert_eq!(backoff.next_delay(), Duration::from_secs(1));
        assert_eq!([2, u32::MAX].map(|retries| BACKOFF.delay(retries).as_secs()), [4, 5]);
    }

    #[test]
    fn jitter_depends_only_on_the_seed_and_takes_off_at_most_half() {
        let delays = |mut backoff: Backoff| [(); 40].map(|()| backoff.next_delay());
        let [first, again, other] = [1, 1, 2].map(|seed| delays(BACKOFF.with_jitter(seed)));
        assert_eq!(first, again);
        for ((first, other), exact) in first.into_iter().zip(other).zip(delays(BACKOFF)) {
            assert_ne!(first, other);
            assert!((exact / 2..=exact).contains(&first), "{first:?} for {exact:?}");
        }
    }
}
