//! Starts nodes with `--secure`, and runs clients with the files that they write.

use std::path::Path;
use std::process::{Command, Output};

use synod_testkit::cluster::Node;
use synod_testkit::{TIMEOUT, clients, synod, wait_for};

pub fn start(name: &str, folder: &Path, flags: &str) -> Node {
    let mut node = Node::new(name, folder);
    node.arguments = flags.split_whitespace().map(String::from).collect();
    node.start();
    node
}

pub fn ready(name: &str, folder: &Path, flags: &str) -> Node {
    let mut node = start(name, folder, flags);
    node.wait_ready();
    node
}

/// Three voters, from one command each.
pub fn cluster(folder: &Path, flags: &str) -> [Node; 3] {
    let first = ready("n1", folder, &format!("--secure {flags}"));
    let join = format!("{} {flags}", join_flags(&first, &read(&first, "join-token")));
    let nodes = [first, ready("n2", folder, &join), ready("n3", folder, &join)];
    wait_for("three voters", TIMEOUT, || {
        (succeed(&nodes[0], "members list").matches("voter").count() == 3).then_some(())
    });
    nodes
}

pub fn join_flags(member: &Node, token: &str) -> String {
    format!("--join {} --join-token {token}", member.peer())
}

pub fn path(node: &Node, file: &str) -> String {
    node.data().join("pki").join(file).display().to_string()
}

pub fn read(node: &Node, file: &str) -> String {
    std::fs::read_to_string(path(node, file)).unwrap()
}

/// Runs a command with the node's client configuration.
pub fn run(node: &Node, line: &str) -> Output {
    let mut command = synod(&Vec::from_iter(line.split_whitespace()));
    command.env("SYNOD_CLIENT_CONFIG", path(node, "client/config.toml")).output().unwrap()
}

/// Runs a command that only trusts the node.
pub fn run_anonymously(node: &Node, line: &str) -> Output {
    let mut command = synod(&["--endpoints", &node.client(), "--cacert", &path(node, CA)]);
    command.args(line.split_whitespace()).output().unwrap()
}

#[track_caller]
pub fn succeed(node: &Node, line: &str) -> String {
    let output = run(node, line);
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[track_caller]
pub fn assert_refused(output: &Output, reason: &str) {
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && stderr.contains(reason), "{output:?}");
}

/// The serial number that Python sees, or `None` if either side refuses the handshake. `files` are the CA,
/// and optionally a certificate and its key.
pub fn handshake(address: &str, files: &[&str]) -> Option<String> {
    let mut python = Command::new("python3");
    python.arg(clients::program("python/strict_tls.py")).arg(address.rsplit_once(':').unwrap().1);
    let output = python.args(files).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let stdout = String::from_utf8(output.stdout).unwrap();
    print!("{address}: {stdout}");
    stdout.strip_prefix("serial ").map(String::from)
}

pub const CA: &str = "client/ca.pem";
