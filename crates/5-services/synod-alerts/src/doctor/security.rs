//! Findings about a node's certificates, and about its ports that admit anyone.

use chrono::DateTime;

use super::{Finding, problem};
use crate::scrape::{Scrape, Selector};

pub(super) fn findings(node: &str, scrape: &Scrape) -> Vec<Finding> {
    let selector = Selector::all("synod_certificate_status");
    let certificates = scrape.series(&selector, "").filter_map(|(labels, _)| {
        certificate(node, labels.get("certificate")?, labels.get("status")?, scrape)
    });
    certificates.chain(open_ports(node, scrape)).collect()
}

fn certificate(node: &str, name: &str, status: &str, scrape: &Scrape) -> Option<Finding> {
    let mut expiry = Selector::all("synod_certificate_expiry_timestamp_seconds");
    expiry.labels.insert("certificate".into(), name.into());
    let date = scrape.sum(&expiry).and_then(|time| DateTime::from_timestamp(time as i64, 0));
    let what = match status {
        "expiring" => format!("expires at {}", date?),
        "expired" => format!("expired at {}", date?),
        "failing" => "cannot be loaded; the node's log says why".to_owned(),
        _ => return None,
    };
    Some(problem(
        format!("The certificate `{name}` of {node} {what}."),
        "Replace it, as docs/operations/monitoring.md describes. Without a valid one, open \
         connections keep working, but new ones fail, as after a restart.",
    ))
}

/// It is only a note if the operator has accepted the risk with `--insecure`.
fn open_ports(node: &str, scrape: &Scrape) -> Option<Finding> {
    let selector = Selector::all("synod_port_unauthenticated");
    let open = Vec::from_iter(scrape.series(&selector, "").filter(|(_, value)| *value == 1.0));
    let is_problem = open.first()?.0.get("insecure")? == "false";
    let ports =
        Vec::from_iter(open.into_iter().filter_map(|(mut labels, _)| labels.remove("port")));
    let what = format!(
        "Other machines can use these ports of {node} without authentication: {}.",
        ports.join(", ")
    );
    let advice = "Whoever reaches them can read and change all data. Create users and run `synod \
        auth enable`. The peer port needs --peer-ca.";
    Some(Finding { is_problem, ..problem(what, advice) })
}
