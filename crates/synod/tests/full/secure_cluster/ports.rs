//! `--client-cert-ports`, with the cluster's authority and with the manual's commands for one's own.

use std::process::Command;

use synod_testkit::port::Ports;
use synod_testkit::shell::page;
use tempfile::TempDir;

use super::nodes::{CA, assert_refused, handshake, path, ready, run_anonymously, succeed};

#[test]
fn a_users_certificate_opens_the_listed_ports_and_not_the_peer_port() {
    let (folder, ports) = (TempDir::new().unwrap(), Ports::claim(2));
    let (redis, kafka) = (ports.address(0), ports.address(1));
    let flags = format!("--listen-redis {redis} --listen-kafka {kafka}");
    let node =
        ready("n1", folder.path(), &format!("--secure --client-cert-ports client,kafka {flags}"));
    let (ca, ann) = (path(&node, CA), folder.path().join("ann.pem").display().to_string());
    succeed(&node, "users create ann --no-password");
    succeed(&node, &format!("certificates create ann {ann}"));
    for (address, is_open) in [(node.client(), false), (redis, true), (kafka, false)] {
        assert_eq!(handshake(&address, &[&ca]).is_some(), is_open);
        assert!(handshake(&address, &[&ca, &ann, &ann]).is_some());
    }
    let (peer_ca, peer) = (path(&node, "peer-ca.pem"), path(&node, "peer.pem"));
    assert!(handshake(&node.peer(), &[&peer_ca, &peer, &peer]).is_some());
    assert!(handshake(&node.peer(), &[&peer_ca, &ann, &ann]).is_none());
    let as_ann = format!("join-tokens create --cert {ann} --key {ann}");
    assert_refused(&run_anonymously(&node, &as_ann), "needs the root role");
}

#[test]
fn python_accepts_the_manuals_certificates_and_only_a_listed_port_requires_one() {
    let (folder, ports) = (TempDir::new().unwrap(), Ports::claim(1));
    let manual = page("docs/operations/tls.md");
    let recipe =
        &manual[manual.find("$ new()").unwrap()..manual.find("$ synod server --cert").unwrap()];
    let mut bash = Command::new("bash");
    bash.args(["-ec", &recipe.replace("$ ", "")]).current_dir(folder.path());
    assert!(bash.status().unwrap().success());
    let [ca, cert, key, ann, ann_key] = ["ca.pem", "n1.pem", "n1.key", "ann.pem", "ann.key"]
        .map(|name| folder.path().join(name).display().to_string());
    let (redis, own) = (ports.address(0), format!("--cert {cert} --key {key} --client-ca {ca}"));
    for (name, mode) in [("n1", ""), ("n2", "--secure")] {
        let flags = format!("{mode} {own} --listen-redis {redis} --client-cert-ports redis");
        let node = ready(name, folder.path(), &flags);
        assert!(handshake(&node.client(), &[&ca]).is_some());
        assert!(handshake(&redis, &[&ca]).is_none());
        assert!(handshake(&redis, &[&ca, &ann, &ann_key]).is_some());
    }
}
