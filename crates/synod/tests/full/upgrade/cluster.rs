//! Three nodes, each of which runs either the released binary or the one under test.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::{Value, json};
use synod_testkit::cluster::Node;
use synod_testkit::port::Ports;
use synod_testkit::{TIMEOUT, binary, http, target_dir, wait_for};
use tempfile::TempDir;

pub const NODES: usize = 3;

pub struct Cluster {
    nodes: Vec<Node>,
    redis_ports: Vec<Ports>,
    released: PathBuf,
    /// Declared last, so that it is removed after the nodes have exited.
    _directory: TempDir,
}

/// Where the clients of one node connect.
#[derive(Clone, Debug)]
pub struct Address {
    pub client: String,
    pub redis_port: u16,
}

/// How the released binary is stopped.
#[derive(Clone, Copy)]
pub enum Stop {
    Graceful,
    Kill,
}

impl Cluster {
    /// Starts a new cluster in which every node runs the released binary.
    pub fn start_released(release: Release) -> Cluster {
        let released = release.binary();
        let directory = TempDir::new().unwrap();
        let redis_ports: Vec<Ports> = (0..NODES).map(|_| Ports::claim(1)).collect();
        let mut nodes: Vec<Node> =
            (0..NODES).map(|node| Node::new(&format!("n{node}"), directory.path())).collect();
        let members: Vec<String> =
            nodes.iter().map(|node| format!("{}=http://{}", node.name, node.peer())).collect();
        for (node, redis) in nodes.iter_mut().zip(&redis_ports) {
            node.wrapper = release.wrapper();
            node.arguments = vec![
                format!("--initial-cluster={}", members.join(",")),
                format!("--listen-redis={}", redis.address(0)),
            ];
            node.start();
        }
        for node in &mut nodes {
            wait_until_running(node, &released);
        }
        Cluster { nodes, redis_ports, released, _directory: directory }
    }

    /// Stops a node, and starts the binary under test on its data directory.
    pub fn upgrade(&mut self, node: usize, stop: Stop) {
        let node = &mut self.nodes[node];
        if let Stop::Graceful = stop {
            assert!(node.process().interrupt().success(), "{} did not stop cleanly", node.name);
        }
        node.kill();
        node.wrapper.clear();
        node.start();
        wait_until_running(node, &binary());
    }

    /// Makes a node the leader of the key-value store. Partitions choose their own leaders.
    pub fn move_leader_to(&self, target: usize) {
        wait_for(&format!("node {target} to become the leader"), TIMEOUT, || {
            let status = self.post(target, "/v3/maintenance/status", &json!({}))?;
            let id = &status["header"]["member_id"];
            if id.is_string() && status["leader"] == *id {
                return Some(());
            }
            // Only the leader accepts this request.
            for node in 0..NODES {
                self.post(node, "/v3/maintenance/transfer-leadership", &json!({ "targetID": id }));
            }
            None
        });
    }

    /// Runs a command of the released binary against one node, and returns its standard output.
    pub fn released_cli(&self, node: usize, command: &str) -> String {
        let output = Command::new(&self.released)
            .args(command.split(' '))
            .env("SYNOD_ENDPOINTS", self.nodes[node].client())
            .stdin(Stdio::null())
            .output()
            .unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "the released `synod {command}` failed: {stderr}");
        String::from_utf8(output.stdout).unwrap()
    }

    pub fn address(&self, node: usize) -> Address {
        Address { client: self.nodes[node].client(), redis_port: self.redis_ports[node].number(0) }
    }

    pub fn post(&self, node: usize, path: &str, body: &Value) -> Option<Value> {
        let (_, reply) = http::send(&self.nodes[node].client(), "POST", path, &body.to_string())?;
        serde_json::from_str(&reply).ok()
    }
}

/// A released version, named by its commit.
#[derive(Clone, Copy)]
pub struct Release(pub &'static str);

impl Release {
    /// It receives a node's whole command line, and replaces the program in it.
    pub fn wrapper(self) -> Vec<String> {
        let released = self.binary();
        ["sh", "-c", r#"shift; exec "$0" "$@""#, released.to_str().unwrap()]
            .map(str::to_owned)
            .into()
    }

    pub fn binary(self) -> PathBuf {
        let path = target_dir().join("released").join(self.0).join("synod");
        path.canonicalize().unwrap_or_else(|error| {
            panic!("{path:?}: {error}; `.ci/install` builds it from the git history")
        })
    }
}

/// Waits until the node is ready, and checks which program it is.
fn wait_until_running(node: &mut Node, program: &Path) {
    node.wait_ready();
    let running = fs::read_link(format!("/proc/{}/exe", node.process().id())).unwrap();
    assert_eq!(running, program.canonicalize().unwrap(), "{} runs the wrong binary", node.name);
}
