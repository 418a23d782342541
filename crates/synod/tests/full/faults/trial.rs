//! The choices of one trial, and its report to `cargo xtask faults`.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Instant;

use fastrand::Rng;

pub struct Trial {
    pub random: Rng,
    /// The digits of the seed that `choose` has not used yet.
    digits: usize,
    started: Instant,
    failed: Vec<String>,
}

impl Trial {
    pub fn new() -> Trial {
        let seed = synod_features::seed(0);
        let (random, started) = (Rng::with_seed(seed), Instant::now());
        Trial { random, digits: seed as usize, started, failed: Vec::new() }
    }

    /// Consecutive seeds go through all combinations of these choices. The first changes with every seed.
    pub fn choose<T: Copy>(&mut self, options: &[T]) -> T {
        let chosen = options[self.digits % options.len()];
        self.digits /= options.len();
        chosen
    }

    /// Reports a fault that is injected. The search counts these lines.
    pub fn announce(&self, fault: &str) {
        println!("{:.1?} into the trial\nfault: {fault}", self.started.elapsed());
    }

    /// Checks one fault. If that fails, the trial continues with the next, and fails at its end.
    pub fn check(&mut self, fault: &str, check: impl FnOnce(&mut Rng)) {
        self.announce(fault);
        if catch_unwind(AssertUnwindSafe(|| check(&mut self.random))).is_err() {
            self.failed.push(fault.to_owned());
        }
    }
}

impl Drop for Trial {
    fn drop(&mut self) {
        assert!(self.failed.is_empty() || std::thread::panicking(), "failed: {:?}", self.failed);
    }
}
