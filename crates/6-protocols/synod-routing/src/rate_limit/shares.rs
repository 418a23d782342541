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
    pub(crate) fn next(demand: u32, others: &[Claim]) -> Claim {
        let (whole, count) = (u64::from(WHOLE), others.len() as u64 + 1);
        let need = |demand: u32| u64::from(demand) * 5 / 4 + RESERVE / count;
        let total = need(demand) + others.iter().map(|other| need(other.demand)).sum::<u64>();
        let fair = match whole.checked_sub(total) {
            Some(spare) => need(demand) + spare / count,
            None => need(demand) * whole / total,
        };
        let free = whole.saturating_sub(others.iter().map(|other| u64::from(other.share)).sum());
        Claim { share: fair.min(free) as u32, demand }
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
