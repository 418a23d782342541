//! Certificates with short lifetimes.

use std::collections::BTreeSet;
use std::process::Command;

use synod_testkit::{TIMEOUT, wait_for};
use tempfile::TempDir;

use super::nodes::{CA, cluster, handshake, path, succeed};

#[test]
fn certificates_renew_under_load_without_a_failed_request() {
    let folder = TempDir::new().unwrap();
    let nodes = cluster(folder.path(), "--cert-lifetime 12s");
    let ca = path(&nodes[0], CA);
    std::thread::scope(|scope| {
        let observer = scope.spawn(|| {
            let mut seen = vec![BTreeSet::new(); 3];
            // The first ones have expired by then.
            wait_for("four renewals on each node", TIMEOUT, || {
                for (node, serials) in nodes.iter().zip(&mut seen) {
                    serials.insert(handshake(&node.client(), &[&ca]).unwrap());
                }
                seen.iter().all(|serials| serials.len() > 4).then_some(())
            });
        });
        std::thread::scope(|writers| {
            for node in &nodes {
                let observer = &observer;
                // Each write has a new connection, and no other node to fall back on.
                writers.spawn(move || {
                    while !observer.is_finished() {
                        succeed(node, "put key value");
                    }
                });
            }
        });
    });
}

#[test]
fn a_node_and_a_whole_cluster_return_after_their_certificates_have_expired() {
    let folder = TempDir::new().unwrap();
    let mut nodes = cluster(folder.path(), "--cert-lifetime 8s");
    succeed(&nodes[0], "put key kept");
    for count in [1, 3] {
        for node in &mut nodes[..count] {
            node.kill();
        }
        for node in &nodes[..count] {
            wait_for("the expiry", TIMEOUT, || {
                let check = ["x509", "-noout", "-checkend", "0", "-in", &path(node, "peer.pem")];
                let output = Command::new("openssl").args(check).output().unwrap();
                output.stdout.starts_with(b"Certificate will expire").then_some(())
            });
        }
        for node in &mut nodes[..count] {
            node.start();
        }
        for node in &mut nodes {
            node.wait_ready();
            assert!(succeed(node, "get key").contains("kept"));
        }
    }
}
