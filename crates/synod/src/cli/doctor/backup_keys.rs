//! Compares the keys of the nodes' backup schedules with each other, and with those of the stored backups.

use std::collections::BTreeMap;

use synod::alerts::doctor::{Finding, NodeDiagnostics};
use synod_base::readable::counted;

/// Nodes without a schedule, and those of 0.4.0 and older, report no key and are left out.
pub(super) fn findings(nodes: &[NodeDiagnostics]) -> Vec<Finding> {
    let mut names_by_key = BTreeMap::<&str, Vec<&str>>::new();
    let mut backup_counts = BTreeMap::new();
    for node in nodes {
        let Ok([_, scrape]) = &node.pages else { continue };
        let name = node.member.as_ref().map_or(&node.endpoint, |member| &member.name);
        for (id, _) in by_key_id(&scrape.0, "synod_backup_key") {
            names_by_key.entry(id).or_default().push(name);
        }
        backup_counts.extend(by_key_id(&scrape.0, "synod_backup_files"));
    }
    let mut found = Vec::new();
    if let Some(names) = names_by_key.remove("unreadable") {
        // Any of the stored backups may have that key.
        backup_counts.clear();
        found.push(Finding {
            is_problem: true,
            what: format!("The backup key of {} cannot be read.", names.join(", ")),
            advice: "The node's log says why. It takes no backup until its --backup-key-file is \
                     readable."
                .into(),
        });
    }
    if names_by_key.len() > 1 {
        let describe = |(id, names): (&&str, &Vec<&str>)| {
            format!("{} on {}", describe_key(id), names.join(", "))
        };
        let keys = Vec::from_iter(names_by_key.iter().map(describe)).join("; ");
        found.push(Finding {
            is_problem: true,
            what: format!("The nodes have different backup keys: {keys}."),
            advice: "Any of them may take the next backup. Give all the same --backup-key-file, \
                     and keep a copy of each key while it has backups."
                .into(),
        });
    }
    // The node that runs the schedule reports the counts, and only once the location has a backup.
    let unused = names_by_key.keys().filter(|id| !backup_counts.contains_key(*id));
    found.extend(unused.filter(|_| !backup_counts.is_empty()).map(|id| {
        Finding {
            is_problem: false,
            what: format!(
                "There is no backup yet with {}, which the next ones get.",
                describe_key(id)
            ),
            advice:
                "Until then, a restore needs an earlier key, so keep it. `synod backups create \
                 LOCATION`, with the nodes' key as --key-file, takes a backup now."
                    .into(),
        }
    }));
    backup_counts.retain(|id, _| !names_by_key.contains_key(id));
    found.extend(backup_counts.into_iter().map(|(id, count)| Finding {
        is_problem: false,
        what: format!(
            "The backup location has {} with {}, unlike the nodes' next ones.",
            counted(count, "backup"),
            describe_key(id)
        ),
        advice: "Retention keeps the last backups of every key. Delete them only when the current key \
                 has a backup and nobody needs them; \
                 `synod backups list LOCATION --key-file FILE` shows which ones a key opens."
            .into(),
    }));
    found
}

/// The series of a metric whose only label is `key_id`.
fn by_key_id<'a>(page: &'a str, metric: &'a str) -> impl Iterator<Item = (&'a str, usize)> {
    page.lines().filter_map(move |line| {
        let series = line.strip_prefix(metric)?.strip_prefix("{key_id=\"")?;
        let (id, value) = series.split_once("\"} ")?;
        Some((id, value.parse().ok()?))
    })
}

fn describe_key(id: &str) -> String {
    if id == "none" { "no key".to_owned() } else { format!("key ID {id}") }
}

#[cfg(test)]
mod tests {
    use synod::alerts::Scrape;

    use super::*;

    /// The findings for nodes with these keys, whose location has three backups with the key `aa`.
    fn findings_of(keys: &[Option<&str>]) -> Vec<(bool, String)> {
        let node = |(key, number): (&Option<&str>, u8)| {
            let page = key.map(|id| {
                format!(
                    "synod_backup_key{{key_id=\"{id}\"}} 1\nsynod_backup_files{{key_id=\"aa\"}} 3\n"
                )
            });
            let pages = Ok([Scrape::default(), Scrape(page.unwrap_or_default())]);
            NodeDiagnostics { endpoint: format!("n{number}"), member: None, pages }
        };
        let nodes = Vec::from_iter(keys.iter().zip(1..).map(node));
        findings(&nodes).into_iter().map(|finding| (finding.is_problem, finding.what)).collect()
    }

    fn no_backup(key: &str) -> String {
        format!("There is no backup yet with {key}, which the next ones get.")
    }

    #[test]
    fn different_missing_and_unreadable_keys_are_problems_but_a_node_without_a_schedule_is_none() {
        assert_eq!(findings_of(&[Some("aa"), None, Some("aa")]), []);
        let different = "The nodes have different backup keys: key ID aa on n1, n3; no key on n2.";
        assert_eq!(
            findings_of(&[Some("aa"), Some("none"), Some("aa")]),
            [(true, different.into()), (false, no_backup("no key"))]
        );
        let unreadable = "The backup key of n2 cannot be read.";
        assert_eq!(findings_of(&[Some("aa"), Some("unreadable")]), [(true, unreadable.into())]);
    }

    #[test]
    fn a_new_key_without_a_backup_and_the_backups_of_a_former_key_are_notes() {
        let note = "The backup location has 3 backups with key ID aa, unlike the nodes' next ones.";
        let notes = [(false, no_backup("key ID bb")), (false, note.into())];
        assert_eq!(findings_of(&[Some("bb"), Some("bb")]), notes);
    }
}
