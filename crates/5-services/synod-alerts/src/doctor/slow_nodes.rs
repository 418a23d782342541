//! The finding about a member that is much slower than its peers.

use super::{Finding, note, problem};
use crate::scrape::{Scrape, Selector};

pub(super) fn finding(name: &str, scrape: &Scrape) -> Option<Finding> {
    let (selector, is_handing_over) =
        (Selector::all("synod_node_slow"), scrape.is_set("synod_node_handing_over"));
    let slow = scrape.series(&selector, "").find(|(_, value)| *value == 1.0);
    let Some(part) = slow.and_then(|(mut labels, _)| labels.remove("part")) else {
        let what =
            format!("{name} was slow a short time ago, and still leaves leadership to others.");
        let advice = "It gets its share back when it has stayed fast, within 16 minutes.";
        return is_handing_over.then(|| note(what, advice));
    };
    let effect = match is_handing_over {
        true => "It hands over what it leads, but its own clients still wait",
        false => "It keeps what it leads, because --self-tuning lacks slow-handover",
    };
    let check = match part.as_str() {
        "disk" => "Check whether its volume is throttled or failing, or another program uses it.",
        "network" => "Check its link for congestion and packet loss.",
        _ => "Check its CPU limit, swapping, and what else runs on its machine.",
    };
    Some(problem(
        format!("The {part} of {name} is much slower than those of its peers. {effect}."),
        format!("{check} If another node fails meanwhile, all writes may wait for this one."),
    ))
}
