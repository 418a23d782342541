//! Checks of what the commands report and refuse at each stage of an upgrade.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use synod_testkit::cluster::Node;
use synod_testkit::{TIMEOUT, succeed, synod};

use super::RELEASE;
use crate::upgrade::cluster::NODES;
use crate::workloads::Address;

/// Checks `upgrade status`, `status` and `doctor` while the nodes in `old` run the released binary.
pub fn check_reports(at: &Address, old: &[usize], cluster_format: u32) {
    let is_open = cluster_format == 4 && old.len() < NODES;
    let upgrade = at.objects("upgrade status --json --timeout=30s").remove(0);
    assert_eq!(upgrade["cluster_format"], cluster_format, "{upgrade}");
    assert_eq!(upgrade["finished"], !is_open, "{upgrade}");

    let status = at.objects("status --json --timeout=30s");
    let new = succeed(&["--version"]);
    for node in 0..NODES {
        let (expected, known_format) = match old.contains(&node) {
            true => ("synod 0.3.0 (commit 9d10359, format 4)", Value::Null),
            false => (new.trim(), json!(cluster_format)),
        };
        for members in [upgrade["members"].as_array().unwrap(), &status] {
            let own = member(members, node);
            let [version, commit] =
                ["version", "commit"].map(|field| own[field].as_str().unwrap_or("?"));
            let shown = format!("synod {version} (commit {commit}, format {})", own["format"]);
            assert_eq!(shown, expected, "{own}");
        }
        assert_eq!(member(&status, node)["cluster_format"], known_format, "{status:?}");
    }

    // Its exit code also depends on other findings, such as recent elections.
    let doctor = synod(&["doctor", "--timeout=30s", "--endpoints", &at.client]).output().unwrap();
    let findings = String::from_utf8(doctor.stdout).unwrap();
    assert!(findings.lines().last().is_some_and(|line| line.contains(" problem")), "{findings}");
    for words in ["note     An upgrade is open", "run `synod upgrade finish`"] {
        assert_eq!(findings.contains(words), is_open, "{findings}");
    }
    if is_open && !old.is_empty() {
        let advice = format!("Upgrade or start {}, and", names(old).join(", "));
        assert!(findings.contains(&advice), "{findings}");
    }
}

/// The error must give this reason, and name exactly these nodes.
pub fn check_finish_refused(at: &Address, reason: &str, nodes: &[usize]) {
    let error = at.refusal("upgrade finish");
    let (_, rest) = error.split_once(&format!("these members {reason}: ")).expect(&error);
    let mut named = Vec::from_iter(rest.split('.').next().unwrap().split(", "));
    named.sort_unstable();
    assert_eq!(named, names(nodes), "{error}");
}

/// The released binary must exit on this stopped node's directory, and change no file but the lock.
pub fn check_directory_refused(node: &mut Node) {
    let data = node.data();
    let read = || {
        let mut entries = read_tree(&data);
        entries.remove(&data.join("LOCK"));
        entries
    };
    let before = read();
    assert!(before.contains_key(&data.join("identity.toml")));
    node.wrapper = RELEASE.wrapper();
    node.start();
    assert!(!node.process().wait(TIMEOUT).success());
    let log = node.process().stderr();
    assert!(log.contains("has format version 6, but this release supports only"), "{log}");
    node.kill();
    let after = read();
    for path in before.keys().chain(after.keys()) {
        assert!(before.get(path) == after.get(path), "the released binary changed {path:?}");
    }
}

/// The contents of each file, and `None` for each directory.
fn read_tree(directory: &Path) -> BTreeMap<PathBuf, Option<Vec<u8>>> {
    let mut entries = BTreeMap::new();
    for path in fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()) {
        // A WAL directory has a link back to its data directory.
        if path.is_dir() && !path.ends_with("wal/owner") {
            entries.extend(read_tree(&path));
        }
        let contents = path.is_file().then(|| fs::read(&path).unwrap());
        entries.insert(path, contents);
    }
    entries
}

fn member(members: &[Value], node: usize) -> &Value {
    let found = members.iter().find(|member| member["name"] == format!("n{node}"));
    found.unwrap_or_else(|| panic!("node {node} is missing from {members:?}"))
}

fn names(nodes: &[usize]) -> Vec<String> {
    nodes.iter().map(|node| format!("n{node}")).collect()
}
