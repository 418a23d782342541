//! Starts with damaged, missing or unwritable files in `DATA/pki`.

use std::fs;

use synod_testkit::TIMEOUT;
use tempfile::TempDir;

use super::nodes::{CA, path, read, ready, succeed};

#[test]
fn a_start_replaces_damaged_files_and_does_not_need_to_write_them() {
    let folder = TempDir::new().unwrap();
    let mut node = ready("n1", folder.path(), "--secure");
    node.kill();
    // The right key under a wrong name.
    fs::copy(path(&node, "peer-ca.pem"), path(&node, CA)).unwrap();
    for file in ["peer-ca.pem", "peer.pem", "server.pem", "join-token", "client/config.toml"] {
        fs::write(path(&node, file), "").unwrap();
    }
    node.start();
    node.wait_ready();
    assert!(read(&node, "client/config.toml").contains(&node.client()));
    succeed(&node, "put key value");

    fs::remove_file(path(&node, "client/config.toml")).unwrap();
    for temporary in ["client/config.toml.new", "peer.pem.new"] {
        node.kill();
        fs::create_dir(path(&node, temporary)).unwrap();
        node.start();
        node.wait_ready();
    }
}

#[test]
fn a_single_node_does_not_replace_a_missing_key() {
    let folder = TempDir::new().unwrap();
    let mut node = ready("n1", folder.path(), "--secure");
    node.kill();
    let ca = read(&node, CA);
    fs::remove_file(path(&node, "authority.key")).unwrap();
    node.start();
    assert!(!node.process().wait(TIMEOUT).success());
    assert!(node.process().stderr().contains("authority.key is missing"));
    assert_eq!(read(&node, CA), ca);
}
