//! A snapshot that is restored for each member of a new cluster.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::Value;
use synod::LeaseId;
use synod::client::{Kv, Remote};
use synod::kv::PutRequest;
use synod_testkit::clients::is_installed;
use tempfile::TempDir;

use super::filled::fill;
use super::from_etcd::remote;
use super::same::assert_same;
use synod_testkit::cluster::Node;
use synod_testkit::{refused, succeed, synod};

#[tokio::test]
async fn three_members_that_are_restored_alone_are_one_cluster_with_equal_state() {
    let folder = TempDir::new().unwrap();
    let mut old = Node::new("old", folder.path());
    old.start();
    old.wait_ready();
    let kept = remote(&old.client());
    let compacted = fill(&kept, 1_500).await;
    let snapshot = path(folder.path(), "backup.db");
    succeed(&["snapshot", "save", &snapshot, "--endpoints", &old.client()]);

    let mut nodes = ["n1", "n2", "n3"].map(|name| Node::new(name, folder.path()));
    let members = nodes.each_ref().map(|node| format!("{}={}", node.name, node.peer())).join(",");
    let mut clusters = Vec::new();
    for node in &nodes {
        clusters.push(restore(&snapshot, node, &members));
    }
    assert!(clusters.windows(2).all(|pair| pair[0] == pair[1]), "{clusters:?}");
    nodes.iter_mut().for_each(Node::start);
    nodes.iter_mut().for_each(Node::wait_ready);
    for node in &nodes {
        assert_same(&kept, &remote(&node.client()), compacted).await;
    }
    let header = put(&remote(&nodes[0].client())).await;
    nodes[1].kill();
    // Perhaps it led; a read waits for the next leader.
    let third = remote(&nodes[2].client());
    assert_eq!(third.get("new").await.unwrap().1.unwrap().mod_revision.0, header);
    assert_eq!(put(&third).await, header + 1, "two of three go on");

    // One that is made of a later snapshot is none of them.
    put(&kept).await;
    let later = path(folder.path(), "later.db");
    succeed(&["snapshot", "save", &later, "--endpoints", &old.client()]);
    assert_ne!(
        restore(&later, &Node::new("n3", &folder.path().join("later")), &members),
        clusters[0]
    );
}

#[test]
fn what_cannot_be_restored_is_refused_in_a_line_and_leaves_nothing() {
    let folder = TempDir::new().unwrap();
    let data = path(folder.path(), "data");
    let file = path(folder.path(), "file");
    let restore = |file: &str| refused(&["restore", file, "--data", &data], 1);
    assert!(restore(&file).contains("cannot read"));
    assert!(restore(folder.path().to_str().unwrap()).contains("member/snap/db"));
    fs::write(&file, "no database").unwrap();
    assert!(restore(&file).contains("not a bbolt database"));
    assert!(refused(&["snapshot", "status", &file], 1).contains("not a bbolt database"));
    assert!(!Path::new(&data).exists());
    let wrong = refused(&["restore", &file, "--data", &data, "--bump-revision", "7"], 2);
    assert!(wrong.contains("--mark-compacted"), "{wrong}");
    let nobody = ["snapshot", "save", &file, "--endpoints", "127.0.0.1:1"];
    assert!(refused(&nobody, 1).contains("cannot reach"));
    assert_eq!(fs::read(&file).unwrap(), b"no database", "an older file stays");
}

#[test]
fn a_folder_that_holds_something_is_not_overwritten() {
    let folder = TempDir::new().unwrap();
    let mut old = Node::new("old", folder.path());
    old.start();
    old.wait_ready();
    let snapshot = path(folder.path(), "backup.db");
    succeed(&["snapshot", "save", &snapshot, "--endpoints", &old.client()]);
    let data = path(folder.path(), "old");
    let printed = refused(&["restore", &snapshot, "--data", &data], 1);
    assert!(printed.contains("not empty"), "{printed}");
    // The end of the file is missing: nothing is left of the attempt.
    let whole = fs::read(&snapshot).unwrap();
    fs::write(&snapshot, &whole[..whole.len() - 5_000]).unwrap();
    let data = path(folder.path(), "new");
    assert!(refused(&["restore", &snapshot, "--data", &data], 1).contains("is truncated"));
    // A page of keys is damaged, and nobody looks at the hash.
    let mut damaged = whole.clone();
    damaged[3 * 4096..].fill(0xff);
    fs::write(&snapshot, &damaged).unwrap();
    let skip = ["restore", &snapshot, "--data", &data, "--skip-hash-check"];
    assert!(refused(&skip, 1).contains("is corrupt"));
    fs::write(&snapshot, &whole).unwrap();
    succeed(&["restore", &snapshot, "--data", &data]);
}

#[test]
fn a_snapshot_leaves_the_files_of_a_running_command_alone() {
    let folder = TempDir::new().unwrap();
    let mut node = Node::new("old", folder.path());
    node.start();
    node.wait_ready();
    let (file, part) = (path(folder.path(), "back.db"), path(folder.path(), "back.db.part"));
    let create = ["snapshots", "create", &file, "--endpoints", &node.client()];
    fs::write(&part, vec![1; 1_000_000]).unwrap();
    let running = fs::File::open(&part).unwrap();
    running.lock().unwrap();
    assert!(refused(&create, 1).contains("another command is writing"));
    assert_eq!(fs::metadata(&part).unwrap().len(), 1_000_000);
    running.unlock().unwrap();
    succeed(&create);
    succeed(&["snapshots", "describe", &file]);
}

#[test]
fn as_json_a_snapshot_comes_in_lines_that_say_how_much_is_left() {
    if !is_installed("curl") {
        return;
    }
    let folder = TempDir::new().unwrap();
    let mut node = Node::new("n1", folder.path());
    node.start();
    node.wait_ready();
    let url = format!("http://{}/v3/maintenance/snapshot", node.client());
    let answer = Command::new("curl").args(["--silent", "--data", "{}", &url]).output().unwrap();
    let lines = serde_json::Deserializer::from_slice(&answer.stdout).into_iter::<Value>();
    let mut left = u64::MAX;
    let mut hash = String::new();
    for line in lines {
        let piece = line.unwrap()["result"].take();
        assert_eq!(piece["version"], "3.6.0");
        let remaining = piece["remaining_bytes"].as_str().map_or(0, |left| left.parse().unwrap());
        assert!(remaining < left || remaining == 0, "{remaining} after {left}");
        left = remaining;
        hash = piece["blob"].as_str().unwrap().to_owned();
    }
    assert_eq!((left, hash.len()), (0, 32_usize.div_ceil(3) * 4), "the hash comes last");
}

/// Makes a member's folder; its cluster's id.
fn restore(snapshot: &str, node: &Node, members: &str) -> String {
    let mut command = synod(&["restore", snapshot, "--name", &node.name]);
    command.args(["--initial-cluster", members]).arg("--data").arg(node.data());
    assert!(command.stdin(Stdio::null()).status().unwrap().success());
    let identity = fs::read_to_string(node.data().join("identity.toml")).unwrap();
    identity.lines().find(|line| line.starts_with("cluster_id")).unwrap().to_owned()
}

async fn put(kv: &Remote) -> i64 {
    let put = PutRequest { key: "new".into(), lease: LeaseId::NONE, ..PutRequest::default() };
    kv.put(put).await.unwrap().0.revision.0
}

fn path(folder: &Path, name: &str) -> String {
    folder.join(name).to_str().unwrap().to_owned()
}
