//! The nodes of a trial, with one client for each workload.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::{fs, mem};

use synod_testkit::configuration;
use tempfile::TempDir;

use super::node::Node;
use crate::sql_support::Server;
use crate::workloads::{
    self, Client, Failure, Kind, Login, Result, Writers, eventually, in_parallel,
};

pub struct Cluster {
    pub nodes: Vec<Node>,
    pub clients: Vec<Client>,
    /// It has the MySQL shards, and suffers no fault.
    database: Option<Server>,
    /// Declared last, so that it is removed after the nodes have exited.
    directory: TempDir,
}

impl Cluster {
    /// Configures nodes without starting them. With the least memory, little data causes flushes,
    /// compactions and snapshots.
    pub fn new(size: usize, flags: &[&str]) -> Cluster {
        let directory = TempDir::new_in(std::env::temp_dir().canonicalize().unwrap()).unwrap();
        let nodes =
            (0..size).map(|index| Node::new(format!("n{index}"), directory.path())).collect();
        let mut cluster = Cluster { nodes, clients: Vec::new(), database: None, directory };
        cluster.add_flags(&[
            &cluster.members_flag(),
            "--memory-budget=64MiB",
            "--max-request-bytes=3000000",
        ]);
        cluster.add_flags(flags);
        if configuration::is_secure() {
            cluster.secure();
        }
        cluster
    }

    /// Gives the nodes TLS and users, unless they have them. They must not have started yet.
    pub fn secure(&mut self) {
        if self.nodes[0].address.login.is_none() {
            let login = Arc::new(Login::create(self.directory.path()));
            let key = format!("--authority-key={}", login.authority_key.display());
            self.add_flags(&["--secure", &key]);
            self.nodes.iter_mut().for_each(|node| node.address.secure(&login));
        }
    }

    pub fn add_flags(&mut self, flags: &[&str]) {
        for node in &mut self.nodes {
            node.flags.extend(flags.iter().map(|flag| flag.to_string()));
        }
    }

    pub fn members_flag(&self) -> String {
        let members = self.nodes.iter().map(|node| format!("{}={}", node.name, node.peer));
        format!("--initial-cluster={}", Vec::from_iter(members).join(","))
    }

    /// A place for the trial's own files.
    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Starts the nodes that do not run. All must serve.
    pub fn start(&mut self) {
        self.nodes.iter_mut().for_each(Node::start);
        for node in &mut self.nodes {
            assert!(node.wait_for_start(), "a node does not start: {}", node.kill());
        }
    }

    pub fn stop(&mut self) {
        self.nodes.iter_mut().for_each(Node::stop);
    }

    pub fn kill(&mut self) {
        self.nodes.iter_mut().for_each(|node| drop(node.kill()));
    }

    /// Starts the nodes, and has every workload write a little and delete some of that.
    pub fn populate(&mut self) {
        self.nodes.iter_mut().for_each(Node::start);
        let database = Server::start().expect("`.ci/install faults` installs the database server");
        self.start();
        let kinds = workloads::prepare_all(&self.nodes[0].address, &database);
        self.database = Some(database);
        self.add_clients(&kinds);
        if configuration::has_team() {
            self.add_team("shop");
        }
        self.write(4);
        self.delete_all_but(3);
    }

    pub fn add_clients(&mut self, kinds: &[Kind]) {
        for (kind, node) in kinds.iter().zip(self.nodes.iter().cycle()) {
            self.clients.push(Client::new(*kind, 0, node.address.clone()));
        }
    }

    /// Creates a team, with a client for each workload that a team can run.
    pub fn add_team(&mut self, name: &str) {
        let (kinds, team) = workloads::prepare_team(&self.nodes[0].address, name);
        for (kind, node) in kinds.iter().zip(self.nodes.iter().cycle()) {
            self.clients.push(Client::new(*kind, 0, node.address.with_team_of(&team)));
        }
    }

    /// A further client of the first node, whose values have this size.
    pub fn bulk_client(&self, kind: &str, bytes: usize) -> Client {
        let mut client = Client::new(Kind::named(kind), 1, self.nodes[0].address.clone());
        client.target.padding = bytes;
        client
    }

    /// Writes enough for blob files in both trees, and for segments of topics and files.
    pub fn add_bulk_data(&mut self) {
        // A flush writes a blob file only for 2 MiB of large values.
        let (blob, batch) = (2_200_000, 800_000);
        let kinds =
            [("etcd", blob), ("redis-strings", blob), ("kafka-records", batch), ("s3", batch)];
        let mut clients = kinds.map(|(kind, bytes)| self.bulk_client(kind, bytes));
        in_parallel(&mut clients, |client| client.require_writes(2));
        self.clients.extend(clients);
    }

    /// Every client must get this many writes acknowledged.
    pub fn write(&mut self, count: usize) {
        in_parallel(&mut self.clients, |client| client.require_writes(count));
    }

    pub fn delete_all_but(&mut self, kept: usize) {
        in_parallel(&mut self.clients, |client| {
            let what = format!("a deletion of {}", client.target.name);
            eventually(&what, || client.delete_all_but(kept));
        });
    }

    /// Runs `work` while all clients write.
    pub fn under_load<T>(&mut self, work: impl FnOnce(&mut Cluster, &Writers) -> T) -> T {
        let writers = Writers::start(mem::take(&mut self.clients), PAUSE_FACTOR, 1);
        let result = work(self, &writers);
        self.clients.extend(writers.stop());
        result
    }

    /// This node must serve everything that was acknowledged.
    pub fn verify(&mut self, node: usize) {
        let address = &self.nodes[node].address;
        in_parallel(&mut self.clients, |client| client.require_data(address));
    }

    /// Reads everything once. It panics on a wrong answer, and returns what the node does not serve.
    pub fn unavailable(&mut self, node: usize) -> Vec<(Kind, Failure)> {
        let address = &self.nodes[node].address;
        let read = |client: &mut Client| Some((client.kind, client.verify(address).err()?));
        in_parallel(&mut self.clients, read).into_iter().flatten().collect()
    }

    /// Succeeds if all nodes serve, and `doctor` reports nothing but what the machine's load causes.
    pub fn check_health(&mut self) -> Result<()> {
        if let Some(index) = self.nodes.iter_mut().position(|node| !node.is_ready()) {
            return Err(Failure::unknown(format_args!("n{index} is not ready")));
        }
        let mut problems = self.nodes[0].problems()?;
        problems.retain(|problem| !problem.contains("write-ahead log (WAL) writes"));
        if problems.is_empty() { Ok(()) } else { Err(Failure::unknown(problems)) }
    }

    /// The end of a trial: the cluster is healthy, takes writes, and has lost nothing.
    pub fn finish(&mut self) {
        self.write(1);
        self.verify(self.nodes.len() - 1);
        eventually("a healthy cluster", || self.check_health());
        self.kill();
    }

    /// Copies the data directories of the stopped nodes.
    pub fn save(&self, image: &str) {
        self.nodes.iter().for_each(|node| node.save(&self.path(image).join(&node.name)));
    }

    /// Kills the nodes, and returns their data directories to a saved state.
    pub fn load(&mut self, image: &str) {
        self.kill();
        self.nodes.iter().for_each(|node| node.load(&self.path(image).join(&node.name)));
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        println!("acknowledged: {}", self.clients.iter().map(Client::acknowledged).sum::<usize>());
        if std::env::var_os("SYNOD_FAULTS_KEEP").is_some() {
            self.directory.disable_cleanup(true);
            println!("the files are in {}", self.directory.path().display());
        }
    }
}

/// Replaces the directory `to`.
pub fn copy(from: &Path, to: &Path) {
    remove(to);
    fs::create_dir_all(to.parent().unwrap()).unwrap();
    assert!(Command::new("cp").arg("-a").args([from, to]).status().unwrap().success());
}

pub fn remove(directory: &Path) {
    if directory.exists() {
        fs::remove_dir_all(directory).unwrap();
    }
}

const PAUSE_FACTOR: u32 = 20;
