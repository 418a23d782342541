//! Sets the wall clock of one host days wrong, and right again. `check/clocks.rs` checks the effect.

use crate::run::{Kind, Run};

impl Run {
    /// In half of the runs that have a majority of other hosts. The clock may stay wrong after healing.
    pub(super) fn maybe_set_a_clock(&mut self) {
        let (hosts, now) = (&mut self.world.hosts, self.world.now);
        let is_due =
            now == 0 || (now < self.heal_at && self.rng.u64(..MEAN_GAP_NANOS) < super::TICK);
        if !is_due || hosts.len() < 3 || self.seed % 4 >= 2 {
            return;
        }
        // Two hosts that restart alone take the earlier clock, which shortens the TTLs that they grant.
        let may_lag = matches!(self.kind, Kind::Tables | Kind::Files);
        let index = (self.seed / 4) as usize % hosts.len();
        let host = hosts.values_mut().nth(index).expect("the index is below their number");
        host.wall_error_days = match self.rng.u32(..4) {
            0 => 0,
            1 if may_lag => -self.rng.i64(1..=60),
            _ => self.rng.i64(1..=60),
        };
        self.tables.checker.open().count("set_clocks");
    }
}

const MEAN_GAP_NANOS: u64 = 5_000_000_000;
