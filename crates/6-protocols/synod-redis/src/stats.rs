//! [`NodeStats`]: what this node counts about its clients' commands and traffic.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use synod_resp::stats::CommandStats;
use tokio::time::Instant;

use crate::latency::Histograms;

#[derive(Default)]
pub(crate) struct NodeStats {
    pub commands: CommandStats,
    pub histograms: Histograms,
    /// The latest sample of the totals, and the rates between it and the one before.
    sample: Option<(Instant, [u64; 3])>,
    rates: [f64; 3],
}

/// Totals since the node started.
#[derive(Default)]
pub(crate) struct Traffic {
    pub commands: AtomicU64,
    pub input_bytes: AtomicU64,
    pub output_bytes: AtomicU64,
    pub connections: AtomicU64,
    pub rejected_connections: AtomicU64,
}

impl NodeStats {
    /// Commands, input bytes and output bytes per second. It samples them at most once a second.
    pub fn update_rates(&mut self, now: Instant, traffic: &Traffic) -> [f64; 3] {
        if self.sample.is_none_or(|(at, _)| (now - at).as_secs() > 0) {
            let totals = [&traffic.commands, &traffic.input_bytes, &traffic.output_bytes];
            let totals = totals.map(|total| total.load(Relaxed));
            if let Some((at, old)) = self.sample.replace((now, totals)) {
                let seconds = (now - at).as_secs_f64();
                self.rates =
                    std::array::from_fn(|index| (totals[index] - old[index]) as f64 / seconds);
            }
        }
        self.rates
    }
}
