//! The finding about a member whose clock differs from the others'.

use std::time::Duration;

use synod_base::readable::about;

use super::{Finding, problem};
use crate::scrape::Scrape;

pub(super) fn finding(name: &str, scrape: &Scrape) -> Option<Finding> {
    let offset = scrape.value("synod_clock_offset_seconds")?;
    if offset == 0.0 {
        let what = format!("The clock of {name} differs from another, and no majority agrees.");
        let advice = "Check NTP on all members, and start those that are down.";
        return scrape.is_set("synod_clock_disagrees").then(|| problem(what, advice));
    }
    let amount = about(Duration::from_secs(offset.abs().round() as u64));
    let side = if offset > 0.0 { "ahead of" } else { "behind" };
    Some(problem(
        format!("The clock of {name} is {amount} {side} the cluster time."),
        "Check NTP on that machine. Meanwhile the node expires and stamps data by the cluster time.",
    ))
}
