//! Nodes of both versions join during and after an upgrade.

use synod_testkit::cluster::Node;
use synod_testkit::{TIMEOUT, http, succeed, wait_for};

use super::RELEASE;
use crate::upgrade::joining::{assert_refused, list_members, nodes, wait_for_roles};

#[test]
fn a_released_node_joins_only_while_another_released_member_runs() {
    let folder = tempfile::tempdir().unwrap();
    let [mut n1, mut n2, mut n3, mut n4] = nodes(folder.path());
    // A released leader promotes a new node, which then admits a released one.
    start_released(&mut n1).wait_ready();
    n2.start();
    wait_for_roles(&n2, 2, 0);
    n3.arguments[0] = format!("--initial-cluster=n2={}", n2.peer());
    start_released(&mut n3);
    wait_for_roles(&n2, 3, 0);
    for node in [&mut n1, &mut n3] {
        node.kill();
        node.wrapper.clear();
        node.start();
        node.wait_ready();
    }
    // Each node finds out by itself that no released member is left.
    for node in [&n1, &n2, &n3] {
        wait_for("format 4", TIMEOUT, || {
            http::get(&node.client(), "/metrics")?.1.find("\nsynod_cluster_format 4\n")
        });
    }

    n4.arguments.push("--join-timeout-ms=3000".into());
    assert_refused(RELEASE, &mut n4);
    wait_for_roles(&n2, 3, 0);
    succeed(&["member", "add", "n4", &n4.peer(), "--endpoints", &n2.client()]);
    n4.arguments[0] = format!("--initial-cluster=n1={},n4={}", n1.peer(), n4.peer());
    n4.arguments[1] = "--initial-cluster-state=existing".into();
    assert_refused(RELEASE, &mut n4);
    n4.wrapper.clear();
    n4.start();
    wait_for_roles(&n4, 4, 0);
}

#[test]
fn a_released_voter_follows_the_replacement_of_another() {
    let folder = tempfile::tempdir().unwrap();
    let [mut released, mut n2, mut n3, mut n4] = nodes(folder.path());
    start_released(&mut released).wait_ready();
    for (node, voters, learners) in [(&mut n2, 2, 0), (&mut n3, 3, 0), (&mut n4, 3, 1)] {
        node.arguments.push("--max-voters=3".into());
        node.start();
        wait_for_roles(node, voters, learners);
    }
    // It hands over to a new node, which replaces it after 30 s.
    assert!(released.process().interrupt().success());
    released.kill();
    wait_for("the replacement", TIMEOUT * 3, || {
        let list = list_members(&n4)?;
        list.lines().any(|row| row.contains(" n1 ") && row.contains("learner")).then_some(())
    });
    released.start();
    released.wait_ready();
    succeed(&["put", "key", "value", "--endpoints", &released.client()]);
    released.kill();
    released.wrapper.clear();
    released.start();
    wait_for_roles(&released, 3, 1);
}

fn start_released(node: &mut Node) -> &mut Node {
    node.wrapper = RELEASE.wrapper();
    node.start();
    node
}
