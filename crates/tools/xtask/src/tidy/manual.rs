//! Every guide opens with a tested task, every page is in the site, and every alert has a remedy.
//!
//! `crates/synod/tests/full/manual` runs the tasks. CONTRIBUTING.md describes how a page is written.

use super::links::{Files, is_markdown};

pub fn violations(files: &Files) -> Vec<String> {
    let mut found = Vec::new();
    for (path, text) in files {
        for alert in alerts(path, text) {
            if !contains(files, &format!("docs/{ON_CALL}"), &format!("`{alert}`")) {
                found.push(format!("{path}: the alert `{alert}` has no entry in docs/{ON_CALL}"));
            }
        }
        let Some(page) = path.strip_prefix("docs/").filter(|_| is_markdown(path)) else { continue };
        if page != SUMMARY && !contains(files, &format!("docs/{SUMMARY}"), &format!("]({page})")) {
            found.push(format!("{path}: is not listed in docs/{SUMMARY}"));
        }
        if page.starts_with("guides/") || page.starts_with("operations/") {
            found.extend(task_problem(files, page, text).map(|why| format!("{path}: {why}")));
        }
    }
    found
}

fn contains(files: &Files, path: &str, part: &str) -> bool {
    files.get(path).is_some_and(|text| text.contains(part))
}

fn task_problem(files: &Files, page: &str, text: &str) -> Option<&'static str> {
    let Some((test, _)) =
        text.strip_prefix("<!-- test: ").and_then(|rest| rest.split_once(" -->\n"))
    else {
        return Some("the first line must be `<!-- test: AREA -->`");
    };
    // Some operations, such as installing a package, cannot run in a test's shell.
    if test.starts_with("none, because ") && page.starts_with("operations/") {
        return text.contains("```console").then_some("no test runs its console blocks");
    }
    let is_area = contains(files, TIERS, &format!("::manual::{test}::"));
    if !is_area && !contains(files, test, page) {
        return Some("its test is neither an area, nor a file that names the page");
    }
    let visible = text.replace("<!--\n```console", "");
    let has_task = visible.split("\n## ").take(2).any(|part| part.contains("\n```console\n$ "));
    (!has_task).then_some("its first section has no console block")
}

/// The names of the alerts that a file defines: for Prometheus, as a node's default, or as a kind of rule.
fn alerts<'a>(path: &str, text: &'a str) -> Vec<&'a str> {
    if path == "packaging/monitoring/prometheus-alerts.yaml" {
        return text.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")).collect();
    }
    if path.ends_with("synod-alerts/src/rule.rs") {
        let forms = text.split_once("const FORMS").map_or("", |(_, forms)| forms);
        let forms =
            forms.split("optionally").take(1).flat_map(|list| list.split('`').skip(1).step_by(2));
        return forms.filter(|form| !form.contains(char::is_uppercase)).map(rule_kind).collect();
    }
    let adds_rules = text.contains(".add_rule(") || text.contains(".add_default_rule(");
    if !path.starts_with("crates/7-server/") || !adds_rules {
        return Vec::new();
    }
    // A default rule's name is the string before its text.
    let strings: Vec<&str> = text.split('"').collect();
    let is_name = |name: &str| name.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'-');
    let is_rule = |rule: &str| matches!(rule.split(' ').nth(1), Some("over" | "under"));
    let rules = strings.windows(3).filter(|three| is_name(three[0]) && is_rule(three[2]));
    rules.map(|three| three[0]).collect()
}

/// `lag over 1000` without its threshold.
fn rule_kind(form: &str) -> &str {
    let starts_value = |letter: char| letter.is_ascii_digit() || letter == '\\';
    let end = form.match_indices(' ').find(|(at, _)| form[at + 1..].starts_with(starts_value));
    end.map_or(form, |(at, _)| &form[..at])
}

const ON_CALL: &str = "operations/on-call.md";
const SUMMARY: &str = "SUMMARY.md";
const TIERS: &str = ".ci/tiers.toml";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_guide_needs_a_test_and_a_task_in_its_first_section() {
        let files = [(TIERS, "synod/full::manual::sql::"), ("own.rs", "guides/a.md")];
        let files: Files = files.map(|(path, text)| (path.into(), text.into())).into();
        let is_valid = |page: &str, test: &str, body: &str| {
            task_problem(&files, page, &format!("<!-- test: {test} -->\n# A\n{body}")).is_none()
        };
        let task = "\n## Task\n\n```console\n$ true\n```\n";
        assert!(is_valid("guides/a.md", "sql", task) && is_valid("guides/a.md", "own.rs", task));
        assert!(is_valid("operations/a.md", "none, because it is a list", ""));
        assert!(!is_valid("operations/a.md", "none, because it is a list", task));
        assert!(!is_valid("guides/a.md", "none, because it is a list", ""));
        assert!(
            !is_valid("guides/a.md", "mysql", task) && !is_valid("guides/b.md", "own.rs", task)
        );
        assert!(!is_valid("guides/a.md", "sql", &format!("\n## Limits\n{task}")));
        assert!(task_problem(&files, "guides/a.md", task).is_some());
    }

    #[test]
    fn each_source_of_alerts_is_checked_against_the_page() {
        let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..");
        let mut files = crate::tidy::links::read_all(&root).unwrap();
        files.insert(format!("docs/{ON_CALL}"), "`SynodNodeDown`".into());
        let found = violations(&files).join("\n");
        for alert in ["SynodNoLeader", "member-clock", "site-lag", "certificate-expiry", "p99 over"]
        {
            assert!(found.contains(&format!("`{alert}` has no entry")), "{alert}: {found}");
        }
        assert!(!found.contains("SynodNodeDown"));
    }
}
