//! The switches of self-tuning, what nodes show of it, and how they learn that a peer's process has died.
//! The effects of the rules are tested in virtual time, in `synod-sim`.

use synod_testkit::cluster::{Cluster, Node};
use synod_testkit::process::Process;
use synod_testkit::{TIMEOUT, http, refused, succeed, synod, wait_for};
use tempfile::TempDir;

/// The columns of the only node, separated by single spaces.
fn status(endpoint: &str) -> String {
    wait_for("the member to publish its URL", TIMEOUT, || {
        succeed(&["member", "list", "--endpoints", endpoint]).contains(endpoint).then_some(())
    });
    let table = succeed(&["status", "--tuning", "--endpoints", endpoint]);
    Vec::from_iter(table.lines().nth(1).unwrap().split_whitespace()).join(" ")
}

#[test]
fn status_and_console_show_the_rules_that_are_switched_on() {
    for (rules, columns, fact) in [
        ("none", " 800ms off 0ms off off -", "800 ms (off)"),
        ("election-timeout,fast-failover", " 800ms starting 0ms on off -", "800 ms (starting)"),
    ] {
        let cluster = Cluster::start_with(1, &["--self-tuning", rules]);
        let row = status(&cluster.endpoints());
        assert!(row.ends_with(columns), "{row}");
        let (_, page) = http::get(&cluster.endpoints(), "/console/nodes").unwrap();
        assert!(page.contains(fact), "{page}");
    }
}

#[test]
fn an_unknown_rule_is_rejected() {
    let folder = TempDir::new().unwrap();
    let data = folder.path().to_str().unwrap();
    for [command, flag] in [["server", "--data"], ["etcd", "--data-dir"]] {
        let error = refused(&[command, flag, data, "--self-tuning", "fast-failover,quick"], 2);
        assert!(error.contains("unknown rule `quick`"), "{error}");
    }
}

#[test]
fn an_explicit_election_timeout_is_not_tuned_even_if_it_is_the_default() {
    let folder = TempDir::new().unwrap();
    let node = Node::new("n1", folder.path());
    let [client, peer] = [node.client(), node.peer()].map(|address| format!("http://{address}"));
    let mut command = synod(&["etcd", "--election-timeout", "800"]);
    command.args(["--listen-client-urls", &client, "--advertise-client-urls", &client]);
    command.args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer]);
    let mut process = Process::start("etcd", command.current_dir(folder.path()), folder.path());
    process.wait_for_output(|output| output.contains(" ready"));
    let row = status(&node.client());
    assert!(row.contains(" 800ms explicit 0ms off "), "{row}");
}

#[test]
fn a_node_reports_refused_connections_only_for_a_peer_that_was_connected() {
    // Two nodes become ready only when both of their links are up.
    let mut cluster = Cluster::start(2);
    let survivor = cluster.nodes[0].client();
    let has_none =
        || http::get(&survivor, "/metrics").unwrap().1.contains("synod_peer_refusals_total 0\n");
    assert!(has_none());
    cluster.nodes[1].kill();
    wait_for("a refused connection", TIMEOUT, || (!has_none()).then_some(()));
}
