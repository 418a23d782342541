//! Tables and topics that the new binary creates and deletes, before and after the upgrade is finished.

use serde_json::json;

use crate::upgrade::cluster::{Cluster, NODES};

const KINDS: [&str; 2] = ["tables", "topics"];

/// Leaves a table and a topic named `kept`, and deletes those named `gone`.
pub fn check_before_finish(cluster: &Cluster) {
    create(cluster, 0, "kept");
    create(cluster, 1, "gone");
    for kind in KINDS {
        cluster.address(2).cli(&format!("{kind} delete gone"));
        for node in 0..NODES {
            let error = cluster.address(node).refusal(&format!("{kind} undelete gone"));
            assert!(error.contains("run `synod upgrade finish`"), "{error}");
        }
        assert_eq!(cluster.address(0).cli(&format!("{kind} list --deleted --json")), "");
    }
}

pub fn check_after_rollback(cluster: &Cluster) {
    for node in 0..NODES {
        check_contents(cluster, node, "kept");
        for kind in KINDS {
            let list = cluster.released_cli(node, &format!("{kind} list"));
            assert!(list.contains("kept") && !list.contains("gone"), "{list}");
        }
    }
}

/// Each node undeletes what another has deleted, and the third reads it.
pub fn check_after_finish(cluster: &Cluster) {
    for node in 0..NODES {
        let (at, other) = (cluster.address(node), cluster.address((node + 2) % NODES));
        for kind in KINDS {
            other.cli(&format!("{kind} delete kept"));
            let deleted = at.objects(&format!("{kind} list --deleted --json"));
            assert_eq!(Vec::from_iter(deleted.iter().map(|own| &own["name"])), ["kept"]);
            at.cli(&format!("{kind} undelete kept"));
        }
        check_contents(cluster, (node + 1) % NODES, "kept");
    }
}

fn create(cluster: &Cluster, node: usize, name: &str) {
    let at = cluster.address(node);
    for kind in KINDS {
        at.cli(&format!("{kind} create {name} --partitions 1"));
    }
    at.cli(&format!("tables put {name} key row"));
    let records = json!({ "records": [{ "value": "record" }] });
    let reply = cluster.post(node, &format!("/synod/v1/topics/{name}/records"), &records).unwrap();
    assert!(reply["error"].is_null(), "{reply}");
    check_contents(cluster, node, name);
}

fn check_contents(cluster: &Cluster, node: usize, name: &str) {
    assert_eq!(cluster.released_cli(node, &format!("tables get {name} key")), "key\nrow\n");
    assert_eq!(cluster.released_cli(node, &format!("topics consume {name}")), "record\n");
}
