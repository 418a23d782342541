//! Three nodes, each of which runs either the released binary or the one under test.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::{Value, json};
use synod_testkit::cluster::Node;
use synod_testkit::port::Ports;
use synod_testkit::{TIMEOUT, binary, http, target_dir, wait_for};
use tempfile::TempDir;

use crate::workloads::{Address, Client, Kind, PROTOCOLS, Writers};

pub const NODES: usize = 3;

pub struct Cluster {
    nodes: Vec<Node>,
    /// For each node, in the order of `PROTOCOLS`.
    ports: Vec<Ports>,
    release: Release,
    /// Declared last, so that it is removed after the nodes have exited.
    _directory: TempDir,
}

/// How a node is stopped.
#[derive(Clone, Copy)]
pub enum Stop {
    Graceful,
    Kill,
}

impl Stop {
    pub fn apply(self, node: &mut Node) -> &mut Node {
        assert!(node.process().is_running(), "{} has exited by itself", node.name);
        if let Stop::Graceful = self {
            assert!(node.process().interrupt().success(), "{} did not stop cleanly", node.name);
        }
        node.kill();
        node
    }
}

impl Cluster {
    /// Starts a new cluster in which every node runs the released binary, with the Redis port open.
    pub fn start_released(release: Release) -> Cluster {
        Cluster::configure(release, NODES, &PROTOCOLS[..1]).start_all()
    }

    /// The same with all ports of an [`Address`] open.
    pub fn start_with_all_ports(release: Release) -> Cluster {
        Cluster::configure(release, NODES, &PROTOCOLS).start_all()
    }

    /// Has the released binary restore a backup to a single node, and run it.
    pub fn restore(release: Release, backup: &Path) -> Cluster {
        let cluster = Cluster::configure(release, 1, &PROTOCOLS);
        let (node, mut command) = (&cluster.nodes[0], Command::new(release.binary()));
        command.args(["backups", "restore", "--name", &node.name, &node.arguments[0]]);
        let output = command.arg(backup).arg("--data").arg(node.data()).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        cluster.start_all()
    }

    fn configure(release: Release, count: usize, protocols: &[&str]) -> Cluster {
        let directory = TempDir::new().unwrap();
        let ports: Vec<Ports> = (0..count).map(|_| Ports::claim(PROTOCOLS.len() as u16)).collect();
        let mut nodes: Vec<Node> =
            (0..count).map(|node| Node::new(&format!("n{node}"), directory.path())).collect();
        let members: Vec<String> =
            nodes.iter().map(|node| format!("{}=http://{}", node.name, node.peer())).collect();
        for (node, ports) in nodes.iter_mut().zip(&ports) {
            node.wrapper = release.wrapper();
            node.arguments = vec![format!("--initial-cluster={}", members.join(","))];
            for (index, protocol) in (0..).zip(protocols) {
                node.arguments.push(format!("--listen-{protocol}={}", ports.address(index)));
            }
        }
        Cluster { nodes, ports, release, _directory: directory }
    }

    fn start_all(mut self) -> Cluster {
        self.nodes.iter_mut().for_each(Node::start);
        for node in &mut self.nodes {
            wait_until_running(node, &self.release.binary());
        }
        self
    }

    /// Stops a node, and starts the binary under test on its data directory.
    pub fn upgrade(&mut self, node: usize, stop: Stop) {
        start_new(self.stop(node, stop));
    }

    pub fn stop(&mut self, node: usize, stop: Stop) -> &mut Node {
        stop.apply(&mut self.nodes[node])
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
        let output = Command::new(self.release.binary())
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
        Address::new(self.nodes[node].client(), &self.ports[node])
    }

    /// Starts a client of each kind for each node, so that a node has about one write in progress.
    pub fn start_writers(&self, kinds: &[Kind], writes_per_state: usize) -> Writers {
        let of_node =
            |node| kinds.iter().map(move |kind| Client::new(*kind, node, self.address(node)));
        Writers::start((0..NODES).flat_map(of_node).collect(), kinds.len() as u32, writes_per_state)
    }

    /// Compares what each node returns with the replies that the clients received.
    pub fn stop_and_verify(&self, writers: Writers) -> Vec<Client> {
        let clients = writers.stop();
        for client in &clients {
            (0..NODES).for_each(|node| client.require_data(&self.address(node)));
            println!("{}: {} acknowledged", client.target.name, client.acknowledged());
        }
        clients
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
    /// Starts a stopped node with this release, and waits until it is ready.
    pub fn start(self, node: &mut Node) {
        node.wrapper = self.wrapper();
        node.start();
        wait_until_running(node, &self.binary());
    }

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

/// Starts a stopped node with the binary under test, and waits until it is ready.
pub fn start_new(node: &mut Node) {
    node.wrapper.clear();
    node.start();
    wait_until_running(node, &binary());
}

/// Waits until the node is ready, and checks which program it is.
fn wait_until_running(node: &mut Node, program: &Path) {
    node.wait_ready();
    let running = fs::read_link(format!("/proc/{}/exe", node.process().id())).unwrap();
    assert_eq!(running, program.canonicalize().unwrap(), "{} runs the wrong binary", node.name);
}
