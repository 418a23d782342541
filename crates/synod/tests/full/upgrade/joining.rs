//! What the tests of joining nodes share.

use std::path::Path;

use synod_testkit::cluster::Node;
use synod_testkit::{TIMEOUT, synod, wait_for};

use super::cluster::Release;

/// The first creates the cluster.
pub fn nodes(folder: &Path) -> [Node; 4] {
    let mut nodes = ["n1", "n2", "n3", "n4"].map(|name| Node::new(name, folder));
    let initial = format!("--initial-cluster=n1={}", nodes[0].peer());
    for node in &mut nodes {
        let advertised = format!("--advertise-peer={}", node.peer());
        node.arguments = vec![initial.clone(), "--auto-join".into(), advertised];
    }
    nodes
}

pub fn assert_refused(release: Release, node: &mut Node) {
    node.wrapper = release.wrapper();
    node.start();
    assert!(!node.process().wait(TIMEOUT).success());
    let log = node.process().stderr();
    assert!(log.contains("upgrade it and start it again"), "{log}");
    node.kill();
}

pub fn wait_for_roles(node: &Node, voters: usize, learners: usize) {
    wait_for(&format!("{voters} voters and {learners} learners"), TIMEOUT, || {
        let list = list_members(node)?;
        let counts = ["voter", "learner"].map(|role| list.matches(role).count());
        (counts == [voters, learners]).then_some(())
    });
}

pub fn list_members(node: &Node) -> Option<String> {
    let output = synod(&["member", "list", "--endpoints", &node.client()]).output().unwrap();
    output.status.success().then(|| String::from_utf8(output.stdout).unwrap())
}
