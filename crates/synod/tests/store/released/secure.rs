//! A released node with its own certificate authority, and the files that its users were given.

use std::fs;

use synod_testkit::cluster::Node;
use synod_testkit::{TIMEOUT, synod, wait_for};

use super::nodes::Nodes;
use super::{Release, SECURE};

pub fn a_secure_node_accepts_its_clients_and_its_join_token(release: Release) {
    let nodes = Nodes::start_with(release, "secure", &SECURE, &["--secure"]);
    let directory = nodes.data(0).parent().unwrap();
    let read_through = |client: &str| {
        let mut get = synod(&["get", "greeting", "--endpoints", &format!("https://{client}")]);
        get.env("SYNOD_CLIENT_CONFIG", directory.join("client/config.toml"));
        let output = wait_for("a login as root", TIMEOUT, || {
            Some(get.output().unwrap()).filter(|output| output.status.success())
        });
        assert_eq!(output.stdout, b"greeting\nhello\n");
    };
    read_through(&nodes.addresses()[0].client);

    let token = fs::read_to_string(directory.join("join-token")).unwrap();
    let mut joining = Node::new("n2", directory);
    joining.arguments = vec![
        format!("--join=127.0.0.1:{}", release.base_port + SECURE[0]),
        format!("--join-token={}", token.trim()),
    ];
    joining.start();
    joining.wait_ready();
    read_through(&joining.client());
}
