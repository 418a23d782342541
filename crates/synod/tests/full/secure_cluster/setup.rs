//! The first start: interrupted, with a shared key, and after a restore.

use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

use synod_testkit::cluster::Node;
use synod_testkit::{TIMEOUT, wait_for};
use tempfile::TempDir;

use super::nodes::{
    CA, assert_refused, handshake, join_flags, path, read, ready, run, run_anonymously, start,
    succeed,
};

#[test]
fn an_interrupted_setup_completes_and_never_serves_a_client_without_a_user() {
    for file in ["authority.key", "client/config.toml", "../identity.toml", "join-token"] {
        let folder = TempDir::new().unwrap();
        let mut node = start("n1", folder.path(), "--secure");
        wait_for(file, TIMEOUT, || Path::new(&path(&node, file)).exists().then_some(()));
        node.kill();
        let key = read(&node, "authority.key");
        node.start();
        wait_for("the CA", TIMEOUT, || Path::new(&path(&node, CA)).exists().then_some(()));
        wait_for("the port", TIMEOUT, || TcpStream::connect(node.client()).ok());
        assert!(!run_anonymously(&node, "put key value").status.success());
        node.wait_ready();
        succeed(&node, &format!("join-tokens delete {}", read(&node, "join-token")));
        assert_eq!(read(&node, "authority.key"), key);
    }
}

#[test]
fn nodes_with_a_shared_key_start_together_without_a_token() {
    let folder = TempDir::new().unwrap();
    let key = folder.path().join("shared.key").display().to_string();
    // The SEC1 form, as from Helm.
    let generate = ["ecparam", "-name", "prime256v1", "-genkey", "-noout", "-out", &key];
    assert!(Command::new("openssl").args(generate).status().unwrap().success());
    let mut nodes = ["n1", "n2", "n3"].map(|name| Node::new(name, folder.path()));
    let members = nodes.each_ref().map(|node| format!("{}={}", node.name, node.peer())).join(",");
    for node in &mut nodes {
        node.arguments =
            vec![format!("--initial-cluster={members}"), format!("--authority-key={key}")];
        node.start();
    }
    nodes.iter_mut().for_each(Node::wait_ready);
    for node in &nodes {
        succeed(&nodes[0], &format!("put key value --endpoints {}", node.client()));
        assert!(handshake(&node.client(), &[&path(&nodes[0], CA)]).is_some());
        assert!(!run_anonymously(node, "get key").status.success());
    }
}

#[test]
fn clients_keep_their_configuration_after_a_restore_with_the_saved_key() {
    let folder = TempDir::new().unwrap();
    let (mut old, root) = (ready("n1", folder.path(), "--secure"), folder.path().display());
    succeed(&old, "put key kept");
    succeed(&old, &format!("backups create {root}/backups"));
    old.kill();
    let mut new = Node::new("new", folder.path());
    let member = format!("--data {root}/new --name new --initial-cluster new={}", new.peer());
    succeed(&old, &format!("backups restore {root}/backups {member}"));
    new.arguments = vec!["--authority-key".into(), path(&old, "authority.key")];
    new.start();
    new.wait_ready();
    assert!(succeed(&old, &format!("get key --endpoints {}", new.client())).contains("kept"));

    // The token may have been revoked after the backup.
    let mut late = start("n2", folder.path(), &join_flags(&new, &read(&old, "join-token")));
    assert!(!late.process().wait(TIMEOUT).success());
    assert!(late.process().stderr().contains("wrong, expired or revoked"));
}

#[test]
fn a_restore_needs_no_lost_file_and_its_members_ask_for_the_saved_key() {
    let folder = TempDir::new().unwrap();
    let (mut old, root) = (ready("n1", folder.path(), "--secure"), folder.path().display());
    succeed(&old, &format!("backups create {root}/backups"));
    old.kill();
    std::fs::remove_dir_all(old.data()).unwrap();
    succeed(&old, &format!("backups verify {root}/backups"));
    let restore = format!("backups restore {root}/backups");
    let keys = format!("{restore} --etcd --endpoints {}", old.client());
    assert_refused(&run(&old, &keys), "SYNOD_CLIENT_CONFIG");

    let mut new = Node::new("new", folder.path());
    let members = format!("--initial-cluster new={},n1={}", new.peer(), old.peer());
    succeed(&old, &format!("{restore} --data {root}/new --name new {members}"));
    new.arguments = vec!["--secure".into()];
    new.start();
    let joining = start("n2", folder.path(), &format!("--join {}", old.peer()));
    for (mut node, advice) in [(new, "after a restore"), (joining, "SYNOD_JOIN_TOKEN")] {
        assert!(!node.process().wait(TIMEOUT).success());
        assert!(node.process().stderr().contains(advice), "{advice}");
    }
}

#[test]
fn jobs_read_no_local_file() {
    let folder = TempDir::new().unwrap();
    let node = ready("n1", folder.path(), "--secure");
    let count = |input: &str, output: &str| {
        let flags = format!("--output synod://{output} --endpoints {}", node.client());
        run(&node, &format!("run wordcount {input} {flags}"))
    };
    let text = folder.path().join("text").display().to_string();
    std::fs::write(&text, "words\n").unwrap();
    assert_refused(&count(&text, "first"), "--job-directories");
    assert_refused(&count(&path(&node, "authority.key"), "second"), "authority.key");
}
