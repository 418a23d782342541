//! Findings about the files in the backup location: those of other clusters, and damaged ones.

use std::collections::BTreeMap;

use synod_base::readable::counted;

use super::{Finding, NodeDiagnostics, note, problem};
use crate::scrape::Selector;

pub(super) fn findings(nodes: &[NodeDiagnostics]) -> Vec<Finding> {
    // Every node with a schedule reports the same files.
    let by_file = |metric: &str| {
        let selector = Selector::all(metric);
        let pages = nodes.iter().filter_map(|node| node.pages.as_ref().ok());
        let series = pages.flat_map(|[_, scrape]| scrape.series(&selector, ""));
        BTreeMap::from_iter(series.filter_map(|(mut labels, value)| {
            Some((labels.remove("file")?, (labels, value as usize)))
        }))
    };
    let mut found = Vec::new();
    for (file, (labels, count)) in by_file("synod_backup_foreign") {
        let what = format!(
            "The backup location has {} of another cluster; the newest is {file}.",
            counted(count, "backup")
        );
        found.push(match labels.get("cluster_id").is_some_and(|id| id == "same") {
            true => problem(format!("{what} {SAME_ID}"), FOREIGN_ADVICE),
            false => note(what, FOREIGN_ADVICE),
        });
    }
    for file in by_file("synod_backup_damaged").into_keys() {
        found.push(problem(
            format!("The backup {file} is damaged, so an older one is kept in its place."),
            "`synod backups verify FILE` names the damage. Delete the backup, and any piece that it \
             names.",
        ));
    }
    found
}

const SAME_ID: &str = "That cluster has the same ID: this one was created again on empty disks, or one \
    is a copy of the other. A node with a new path, machine or peer address counts as a copy.";
const FOREIGN_ADVICE: &str = "If this cluster has lost its data, restore that file with `synod backups \
    restore`. Otherwise use another --backup-to, or delete those backups when nobody needs them; \
    retention does not.";
