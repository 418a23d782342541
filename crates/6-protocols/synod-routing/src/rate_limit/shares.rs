//! Divides a limit among gateways. Each computes its own share from the claims of all.

use serde::{Deserialize, Serialize};

/// One gateway's part in one limit, in parts of [`WHOLE`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Claim {
    pub(crate) share: u32,
    pub(crate) demand: u32,
}

impl Claim {
    /// The fair share for `demand`, as far as the others have left it free. Spare capacity is divided
    /// evenly, and a shortage in proportion to demand.
    ///
    /// A gateway without a share waits until half of its fair share is free. It starts serving once it has
    /// any, and would reject nearly all requests with what the others' rounding has left.
    pub(crate) fn next(self, demand: u32, others: &[Claim]) -> Claim {
        let (whole, count) = (u64::from(WHOLE), others.len() as u64 + 1);
        let need = |demand: u32| u64::from(demand) * 5 / 4 + RESERVE / count;
        let total = need(demand) + others.iter().map(|other| need(other.demand)).sum::<u64>();
        let fair = match whole.checked_sub(total) {
            Some(spare) => need(demand) + spare / count,
            None => need(demand) * whole / total,
        };
        let free: u64 =
            whole.saturating_sub(others.iter().map(|other| u64::from(other.share)).sum());
        let share = if self.share == 0 && free < fair / 2 { 0 } else { fair.min(free) };
        Claim { share: share as u32, demand }
    }

    /// Whether the difference is worth a write before the next renewal.
    pub(crate) fn differs_from(self, stored: Claim) -> bool {
        self.share.abs_diff(stored.share) > stored.share / 10
            || self.demand.abs_diff(stored.demand) > WHOLE / 10
    }
}

pub(crate) const WHOLE: u32 = 1_000_000;
/// Divided among all gateways, so that an idle one can admit its first requests.
const RESERVE: u64 = 50_000;
