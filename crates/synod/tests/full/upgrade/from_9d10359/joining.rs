//! Nodes that start for the first time while an upgrade is open, or after it is finished.

use synod_testkit::cluster::Node;
use synod_testkit::succeed;

use super::{RELEASE, versions};
use crate::upgrade::cluster::{Stop, start_new};
use crate::upgrade::joining::{assert_refused, nodes, wait_for_roles};

#[test]
fn a_new_node_that_joins_before_the_upgrade_is_finished_can_go_back() {
    let folder = tempfile::tempdir().unwrap();
    let [mut n1, mut n2, mut n3, mut n4] = nodes(folder.path());
    RELEASE.start(&mut n1);
    run(&n1, "tables create t --partitions 1");
    // A released member admits the first, and new members admit the others.
    start_new(&mut n2);
    wait_for_roles(&n2, 2, 0);
    start_new(Stop::Graceful.apply(&mut n1));
    start_new(&mut n3);
    wait_for_roles(&n3, 3, 0);
    add_member(&n1, &mut n4);
    start_new(&mut n4);
    wait_for_roles(&n4, 4, 0);
    for node in [&mut n2, &mut n3, &mut n4, &mut n1] {
        check_rollback(node);
    }
}

#[test]
fn an_initial_member_that_first_starts_with_the_new_binary_can_go_back() {
    for upgraded in [0, 2] {
        let folder = tempfile::tempdir().unwrap();
        let mut nodes = ["n1", "n2", "n3"].map(|name| Node::new(name, folder.path()));
        let members = nodes.each_ref().map(|node| format!("{}={}", node.name, node.peer()));
        for node in &mut nodes {
            node.arguments = vec![format!("--initial-cluster={}", members.join(","))];
            node.wrapper = RELEASE.wrapper();
        }
        let [early @ .., late] = &mut nodes;
        early.iter_mut().for_each(Node::start);
        early.iter_mut().for_each(Node::wait_ready);
        early[..upgraded].iter_mut().for_each(|node| start_new(Stop::Graceful.apply(node)));
        start_new(late);
        run(late, "tables create t --partitions 1");
        check_rollback(late);
        early[..upgraded].iter_mut().for_each(check_rollback);
    }
}

#[test]
fn an_initial_member_that_starts_before_the_released_ones_can_go_back() {
    let folder = tempfile::tempdir().unwrap();
    let mut nodes = ["n1", "n2", "n3"].map(|name| Node::new(name, folder.path()));
    let members = nodes.each_ref().map(|node| format!("{}={}", node.name, node.peer())).join(",");
    nodes.iter_mut().for_each(|node| node.arguments = vec![format!("--initial-cluster={members}")]);
    let [first, later @ ..] = &mut nodes;
    first.start();
    synod_testkit::wait_for("its first start", synod_testkit::TIMEOUT, || {
        first.data().join("identity.toml").exists().then_some(())
    });
    for node in later {
        node.wrapper = RELEASE.wrapper();
        node.start();
    }
    first.wait_ready();
    run(first, "tables create t --partitions 1");
    check_rollback(first);
}

#[test]
fn a_released_node_joins_only_until_the_upgrade_is_finished() {
    let folder = tempfile::tempdir().unwrap();
    let [mut n1, mut n2, mut n3, _] = nodes(folder.path());
    RELEASE.start(&mut n1);
    start_new(Stop::Graceful.apply(&mut n1));
    RELEASE.start(&mut n2);
    wait_for_roles(&n2, 2, 0);
    start_new(Stop::Graceful.apply(&mut n2));
    run(&n1, "upgrade finish");

    n3.arguments.push("--join-timeout-ms=3000".into());
    assert_refused(RELEASE, &mut n3);
    wait_for_roles(&n1, 2, 0);
    add_member(&n1, &mut n3);
    assert_refused(RELEASE, &mut n3);
    start_new(&mut n3);
    wait_for_roles(&n3, 3, 0);
    versions::check_directory_refused(Stop::Kill.apply(&mut n3));
}

/// Replaces the joining node's `--auto-join`.
fn add_member(member: &Node, joining: &mut Node) {
    let (name, peer) = (&joining.name, joining.peer());
    run(member, &format!("member add {name} {peer}"));
    joining.arguments[0] += &format!(",{name}={peer}");
    joining.arguments[1] = "--initial-cluster-state=existing".into();
}

/// The released binary reads the key and the row that the new one wrote, and replaces them.
fn check_rollback(node: &mut Node) {
    let write = |node: &Node, value: &str| {
        run(node, &format!("put key {value}"));
        run(node, &format!("tables put t key {value}"));
    };
    let read = |node: &Node| ["get key", "tables get t key"].map(|command| run(node, command));
    write(node, "new");
    RELEASE.start(Stop::Graceful.apply(node));
    assert_eq!(read(node), ["key\nnew\n"; 2]);
    write(node, "old");
    assert_eq!(read(node), ["key\nold\n"; 2]);
}

fn run(node: &Node, command: &str) -> String {
    succeed(&Vec::from_iter(command.split(' ').chain(["--endpoints", &node.client()])))
}
