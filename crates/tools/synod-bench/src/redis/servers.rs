//! Servers of Redis's protocol on fresh folders, until dropped: nodes of Synod, or Redis and its replicas.

use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use rustix::process::{Pid, Signal, kill_process};

use super::client::{Client, items, number};
use crate::kv::cluster::{free_addresses, synod_arguments};
use crate::peers::redis_server;
use crate::process::Process;
use crate::work_dir::WorkDir;

/// Processes that hold the same keys.
pub struct Servers {
    nodes: Vec<Process>,
    /// The Redis port of each node.
    pub ports: Vec<u16>,
    /// Empty for Redis.
    pub etcd_addresses: Vec<SocketAddr>,
    /// Empty unless they were asked for.
    pub kafka_addresses: Vec<SocketAddr>,
    folder: PathBuf,
    is_synod: bool,
}

impl Servers {
    /// A cluster of Synod that has made its table.
    pub fn synod(program: &Path, count: usize, work: &WorkDir) -> Result<Servers> {
        Servers::synod_in(program, count, work.fresh("servers")?)
    }

    /// The same in this empty directory.
    pub fn synod_in(program: &Path, count: usize, folder: PathBuf) -> Result<Servers> {
        Servers::synod_with(program, count, folder, &[], false)
    }

    /// The same with more flags, and optionally with Kafka ports.
    pub fn synod_with(
        program: &Path,
        count: usize,
        folder: PathBuf,
        flags: &[String],
        has_kafka: bool,
    ) -> Result<Servers> {
        let servers = Servers::synod_without_table(program, count, folder, flags, has_kafka)?;
        let mut client = Client::connect(servers.ports[0])?;
        client.call(&["DEL", "nothing"]).context("the first command")?;
        Ok(servers)
    }

    /// The same before the first Redis command, which creates the table with one partition.
    pub fn synod_without_table(
        program: &Path,
        count: usize,
        folder: PathBuf,
        flags: &[String],
        has_kafka: bool,
    ) -> Result<Servers> {
        let mut addresses = free_addresses((3 + usize::from(has_kafka)) * count)?;
        let kafka_addresses = addresses.split_off(3 * count);
        let (redis, others) = addresses.split_at(count);
        let (clients, peers) = others.split_at(count);
        let mut nodes = Vec::new();
        for (number, address) in redis.iter().enumerate() {
            let mut arguments = synod_arguments(number, &folder, clients, peers);
            arguments.extend(["--listen-redis".to_owned(), address.to_string()]);
            arguments.extend(kafka_addresses.get(number).map(|at| format!("--listen-kafka={at}")));
            arguments.extend_from_slice(flags);
            let log = folder.join(format!("{number}.log"));
            nodes.push(Process::start(program, &arguments, log, Stdio::piped())?);
        }
        nodes.iter_mut().try_for_each(|node| node.wait_until_ready().map(drop))?;
        let ports: Vec<u16> = redis.iter().map(SocketAddr::port).collect();
        Ok(Servers {
            nodes,
            ports,
            etcd_addresses: clients.to_vec(),
            kafka_addresses,
            folder,
            is_synod: true,
        })
    }

    /// A Valkey or Redis and `count - 1` replicas. Each syncs what it writes; the first waits for no other.
    pub fn redis(count: usize, work: &WorkDir) -> Result<Servers> {
        Servers::redis_with(
            count,
            work,
            &["--appendonly", "yes", "--appendfsync", "always", "--save", ""],
        )
    }

    /// The same with these flags for persistence.
    pub fn redis_with(count: usize, work: &WorkDir, persistence: &[&str]) -> Result<Servers> {
        let folder = work.fresh("servers")?;
        let ports: Vec<u16> = free_addresses(count)?.iter().map(SocketAddr::port).collect();
        let mut nodes = Vec::new();
        for &port in &ports {
            let data = folder.join(port.to_string());
            fs::create_dir(&data)?;
            let mut flags = format!("--bind 127.0.0.1 --port {port} --repl-diskless-sync-delay 0");
            let mut is_ready = "Ready to accept connections";
            if port != ports[0] {
                flags += &format!(" --replicaof 127.0.0.1 {}", ports[0]);
                is_ready = "REPLICA sync: Finished with success";
            }
            let mut arguments: Vec<String> = flags.split(' ').map(str::to_owned).collect();
            arguments.extend(persistence.iter().map(|flag| flag.to_string()));
            arguments.extend(["--dir", &data.to_string_lossy()].map(str::to_owned));
            let (program, log) = (redis_server().1, data.with_extension("log"));
            let mut node = Process::start(&program, &arguments, log, Stdio::piped())?;
            node.wait_for_output(is_ready)?;
            nodes.push(node);
        }
        Ok(Servers {
            nodes,
            ports,
            etcd_addresses: Vec::new(),
            kafka_addresses: Vec::new(),
            folder,
            is_synod: false,
        })
    }

    /// The port of the node that runs the commands.
    pub fn port_of_leader(&self) -> Result<u16> {
        if !self.is_synod || self.ports.len() == 1 {
            return Ok(self.ports[0]);
        }
        let slots = Client::connect(self.ports[0])?.call(&["CLUSTER", "SLOTS"])?;
        let leader = items(&slots).first().and_then(|range| items(range).get(2));
        let named = leader.and_then(|leader| number(items(leader).get(1)?).ok());
        let port = self.ports.iter().find(|&&port| Some(u64::from(port)) == named);
        port.copied().with_context(|| format!("CLUSTER SLOTS names no leader: {slots:?}"))
    }

    /// That of another node, if there is one.
    pub fn port_beside_leader(&self) -> Result<u16> {
        let leader = self.port_of_leader()?;
        Ok(self.ports.iter().copied().find(|&port| port != leader).unwrap_or(leader))
    }

    /// Waits until Redis's replicas have all that was written.
    pub fn settle(&self) -> Result<()> {
        let replicas = self.ports.len() as u64 - 1;
        if !self.is_synod && replicas > 0 {
            let mut client = Client::connect(self.ports[0])?;
            // WAIT is about what its own connection has sent to them.
            client.call(&["PUBLISH", "settle", ""])?;
            let level = client.count(&["WAIT", &replicas.to_string(), "60000"])?;
            ensure!(level == replicas, "only {level} of Redis's replicas follow");
        }
        Ok(())
    }

    /// The process ID of the node with this number.
    pub fn process_id(&self, node: usize) -> u32 {
        self.nodes[node].id()
    }

    /// Processor time of all nodes together.
    pub fn cpu(&self) -> Duration {
        self.nodes.iter().map(Process::cpu).sum()
    }

    /// Processor time of each node.
    pub fn cpu_by_node(&self) -> Vec<Duration> {
        self.nodes.iter().map(Process::cpu).collect()
    }

    /// Memory of all nodes together.
    pub fn resident_bytes(&self) -> u64 {
        self.nodes.iter().map(Process::resident_bytes).sum()
    }

    /// The highest peak memory of any node.
    pub fn max_resident_bytes(&self) -> u64 {
        self.nodes.iter().map(Process::max_resident_bytes).max().unwrap_or(0)
    }

    /// Bytes that all nodes together have written to the disk.
    pub fn written_bytes(&self) -> Result<u64> {
        self.nodes.iter().map(Process::written_bytes).sum()
    }

    /// Room that their files take.
    pub fn disk_bytes(&self) -> u64 {
        disk_bytes(&self.folder)
    }

    /// Sends a signal to every node.
    pub fn signal(&mut self, signal: Signal) -> Result<()> {
        let send = |node: &mut Process| kill_process(Pid::from_child(node.child()), signal);
        Ok(self.nodes.iter_mut().try_for_each(send)?)
    }

    /// Fails if a node has ended, with what it said.
    pub fn check(&mut self) -> Result<()> {
        for node in &mut self.nodes {
            ensure!(!node.has_ended(), "a node has ended; it said: {}", node.log_tail());
        }
        Ok(())
    }
}

/// Files may vanish while they are counted.
pub fn disk_bytes(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| disk_bytes(&entry.path())).sum(),
        Err(_) => fs::metadata(path).map_or(0, |file| file.blocks() * 512),
    }
}
