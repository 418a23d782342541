//! Gateways that share a rate limit, while their load changes and they lose the store or crash.
//!
//! Together they never admit more than the bound in any second, and after healing they use most of the limit.

use std::time::Duration;

use fastrand::Rng;
use synod_client::Embedded;
use synod_routing::rate_limit::Limiter;
use synod_routing::route::RateLimit;
use tokio::time::sleep;

use super::work::{Shared, note, pause};
use crate::faults::MILLIS;
use crate::history::{TrueTime, Violation};

/// When requests were admitted, in order.
#[derive(Debug, Default)]
pub(in crate::run) struct Observed {
    pub(super) admitted: Vec<TrueTime>,
    ended_at: TrueTime,
}

impl Observed {
    pub(super) fn check(&self) -> Option<Violation> {
        let mut excess = self.admitted.windows(BOUND + 1);
        if let Some(times) = excess.find(|times| times[BOUND] - times[0] < SECOND) {
            let what = format!("over {BOUND} requests in the second from {} ms", times[0] / MILLIS);
            return Some(Violation::new("rate-limit", what));
        }
        let last = self.admitted.iter().filter(|at| **at + SECOND > self.ended_at).count();
        let what = format!("only {last} requests were admitted in the last second");
        (last < LIMIT * 8 / 10).then(|| Violation::new("rate-limit-used", what))
    }
}

pub(super) async fn gateway(kv: &Embedded, observations: &Shared, random: &mut Rng, number: u64) {
    let (limiter, mut faults) = (Limiter::new(number), random.fork());
    let limit = limiter.limit("api", &RateLimit { requests: LIMIT as u32, ..RateLimit::default() });
    let leasing = async {
        while !note(observations).is_healed {
            tokio::select! {
                biased;
                () = pause(&mut faults, 30_000) => {}
                () = limiter.run(kv) => {}
            }
            // Cut off from the store, possibly with a write on its way.
            for _ in 0..faults.u32(..12) {
                if !note(observations).is_healed {
                    sleep(Duration::from_secs(1)).await;
                }
            }
        }
        limiter.run(kv).await;
    };
    let admitting = async {
        let mut load = 0;
        while !note(observations).is_over {
            sleep(Duration::from_millis(10)).await;
            let observations = &mut *note(observations);
            if observations.stop {
                load = SATURATING_LOAD;
            } else if random.u32(..150) == 0 {
                load = [0, 2, SATURATING_LOAD, SATURATING_LOAD][random.usize(..4)];
            }
            let (now, observed) = (observations.now, &mut observations.rate_limits);
            observed.admitted.extend((0..load).filter_map(|_| limit.admit(b"").ok().map(|()| now)));
            observed.ended_at = now;
        }
    };
    tokio::select! {
        biased;
        () = admitting => {}
        () = leasing => {}
    }
}

const LIMIT: usize = 1_000;
/// The limit, the default burst, and one for each gateway that can run within a second.
const BOUND: usize = LIMIT + 50 + 6;
/// Requests in 10 ms.
const SATURATING_LOAD: usize = 40;
const SECOND: TrueTime = 1_000 * MILLIS;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn too_many_and_too_few_admissions_are_violations() {
        let at_rate = |rate: u64| {
            let admitted = (0..2 * rate).map(|number| number * SECOND / rate).collect();
            Observed { admitted, ended_at: 2 * SECOND }.check().map(|violation| violation.promise)
        };
        assert_eq!(
            [700, 1_000, 1_060].map(at_rate),
            [Some("rate-limit-used"), None, Some("rate-limit")]
        );
    }
}
