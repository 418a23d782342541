//! What containers need from a node: `--auto-join`, the metrics port and `synod health`.

use synod_testkit::cluster::{Cluster, Node};
use synod_testkit::port::Ports;
use synod_testkit::{TIMEOUT, http, refused, synod, wait_for};

#[test]
fn two_nodes_join_at_once_but_not_one_of_another_cluster_or_one_that_lost_its_data() {
    let cluster = Cluster::start(1);
    let mut stranger =
        joiner(&cluster, "n9", &["--initial-cluster-token=other", "--join-timeout-ms=1"]);
    assert_fails_with(&mut stranger, "another --initial-cluster-token");

    let mut nodes = ["n2", "n3"].map(|name| joiner(&cluster, name, &[]));
    let id = wait_for_three_voters(&cluster);
    nodes[1].kill();
    std::fs::remove_dir_all(nodes[1].data()).unwrap();
    nodes[1].start();
    assert_fails_with(&mut nodes[1], "has run before");

    wait_for("the removal", TIMEOUT, || {
        member(&cluster, &["remove", &id]);
        member(&cluster, &["list"]).filter(|list| !list.contains(&id))
    });
    nodes[1].start();
    assert_ne!(wait_for_three_voters(&cluster), id);
}

#[test]
fn nodes_beyond_the_limit_of_voters_stay_learners_and_serve_clients() {
    let cluster = Cluster::start_with(1, &["--max-voters=3"]);
    let nodes = ["n2", "n3", "n4"].map(|name| joiner(&cluster, name, &[]));
    for node in &nodes {
        for command in [&["health"][..], &["put", "key", "value"]] {
            wait_for("a response", TIMEOUT, || {
                let output = synod(command).args(["--endpoints", &node.client()]).output();
                output.unwrap().status.success().then_some(())
            });
        }
    }
    wait_for("three voters and a learner", TIMEOUT, || {
        let list = member(&cluster, &["list"])?;
        (["voter", "learner"].map(|role| list.matches(role).count()) == [3, 1]).then_some(())
    });
    assert!(refused(&["server", "--max-voters=4"], 2).contains("an odd number"));
}

#[test]
fn a_majority_on_empty_directories_waits_for_the_member_that_has_the_data() {
    let mut cluster = Cluster::start_with(3, &["--auto-join"]);
    let first = cluster.nodes[0].client();
    wait_for("n1 to know that all have run", TIMEOUT, || {
        let (_, list) = http::send(&first, "POST", "/v3/cluster/member/list", "{}")?;
        (list.matches("clientURLs").count() == 3).then_some(())
    });
    assert!(cluster.nodes[0].process().interrupt().success());
    cluster.nodes.iter_mut().for_each(Node::kill);
    for node in &mut cluster.nodes[1..] {
        std::fs::remove_dir_all(node.data()).unwrap();
        node.start();
        wait_for("a warning", TIMEOUT, || {
            node.process().stderr().find("waiting for all initial members")
        });
    }
    cluster.nodes[0].start();
    cluster.nodes[1..].iter_mut().for_each(|node| assert_fails_with(node, "has run before"));
}

#[test]
fn health_follows_the_quorum_on_a_port_that_serves_no_data() {
    let ports = Ports::claim(1);
    let address = ports.address(0);
    let mut cluster = Cluster::start_adjusted(2, &["--auto-tls"], |number, node| {
        node.arguments.extend((number == 0).then(|| format!("--listen-metrics=http://{address}")));
    });
    let health = ["health", "--endpoints", &address];
    wait_for("readiness", TIMEOUT, || {
        synod(&health).output().unwrap().status.success().then_some(())
    });
    assert_eq!(http::get(&address, "/v1/kv/?keys").unwrap(), http::get(&address, "/none").unwrap());
    for node in cluster.nodes.iter_mut().rev() {
        node.kill();
        assert!(refused(&health, 1).contains("is not ready"));
    }
}

fn joiner(cluster: &Cluster, name: &str, arguments: &[&str]) -> Node {
    let mut node = Node::new(name, cluster.folder());
    node.arguments = cluster.nodes[0].arguments.clone();
    node.arguments.extend(["--auto-join".into(), format!("--advertise-peer={}", node.peer())]);
    node.arguments.extend(arguments.iter().map(|&argument| argument.to_owned()));
    node.start();
    node
}

fn assert_fails_with(node: &mut Node, reason: &str) {
    assert!(!node.process().wait(TIMEOUT).success());
    assert!(node.process().stderr().contains(reason));
    node.kill();
}

/// Returns the ID of `n3`.
fn wait_for_three_voters(cluster: &Cluster) -> String {
    wait_for("three voters", TIMEOUT, || {
        let list = member(cluster, &["list"])?;
        let id = list.lines().find(|row| row.contains(" n3 "))?.split(' ').next()?;
        (list.matches("voter").count() == 3 && !list.contains("learner")).then(|| id.to_owned())
    })
}

fn member(cluster: &Cluster, arguments: &[&str]) -> Option<String> {
    let output =
        synod(&["member", "--endpoints", &cluster.endpoints()]).args(arguments).output().unwrap();
    output.status.success().then(|| String::from_utf8(output.stdout).unwrap())
}
