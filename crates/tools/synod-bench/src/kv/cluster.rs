//! A cluster of one system: processes of this machine, on fresh folders, until dropped.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

use super::certificate::Certificate;
use super::generator::probe;
use super::grpc::{Endpoint, Transport};
use super::requests::Requests;
use crate::process::Process;
use crate::work_dir::WorkDir;

/// Who is compared.
#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub enum System {
    /// Synod.
    Synod,
    /// The etcd that is installed.
    Etcd,
}

impl System {
    /// The label in the report, and the name of the data directory.
    pub fn name(self) -> &'static str {
        match self {
            System::Synod => "synod",
            System::Etcd => "etcd",
        }
    }
}

/// A running cluster.
pub struct Cluster {
    system: System,
    folder: PathBuf,
    peers: Vec<SocketAddr>,
    starts: Vec<Start>,
    nodes: Vec<Process>,
    /// Where clients connect.
    pub endpoints: Vec<Endpoint>,
}

/// How a node is started.
struct Start {
    program: PathBuf,
    arguments: Vec<String>,
    log: PathBuf,
}

impl Start {
    fn start(&self, system: System) -> Result<Process> {
        let stdout = if system == System::Synod { Stdio::piped() } else { Stdio::null() };
        Process::start(&self.program, &self.arguments, self.log.clone(), stdout)
    }
}

impl Cluster {
    /// Starts `count` nodes on empty folders. Synod's say that they are ready before this returns.
    pub fn start(
        system: System,
        program: &Path,
        count: usize,
        transport: Transport,
        work: &WorkDir,
    ) -> Result<Self> {
        Cluster::start_with(system, program, count, transport, work, &[])
    }

    /// Like [`Cluster::start`]; node `i` also gets `extra_flags[i]`, if that exists.
    pub fn start_with(
        system: System,
        program: &Path,
        count: usize,
        transport: Transport,
        work: &WorkDir,
        extra_flags: &[&[String]],
    ) -> Result<Self> {
        let folder = work.fresh(system.name())?;
        let addresses = free_addresses(2 * count)?;
        let (clients, peers) = addresses.split_at(count);
        let mut starts = Vec::new();
        for number in 0..count {
            let mut arguments = match system {
                System::Synod => synod_arguments(number, &folder, clients, peers),
                System::Etcd => etcd_arguments(number, &folder, clients, peers, transport),
            };
            if transport == Transport::Tls {
                let flags = match system {
                    System::Synod => ["--cert", "--key"],
                    System::Etcd => ["--cert-file", "--key-file"],
                };
                arguments.extend(Certificate::make(&folder)?.flags(flags));
                arguments.push("--peer-auto-tls".to_owned());
            }
            arguments.extend_from_slice(extra_flags.get(number).copied().unwrap_or_default());
            let log = folder.join(format!("{}.log", name(number)));
            starts.push(Start { program: program.to_owned(), arguments, log });
        }
        let mut nodes =
            starts.iter().map(|start| start.start(system)).collect::<Result<Vec<_>>>()?;
        // etcd does not say so; see `serves`.
        if system == System::Synod {
            nodes.iter_mut().try_for_each(|node| node.wait_until_ready().map(drop))?;
        }
        let endpoints = clients.iter().map(|&address| Endpoint { address, transport }).collect();
        Ok(Cluster { system, folder, peers: peers.to_vec(), starts, nodes, endpoints })
    }

    /// Starts one more Synod without TLS, which has been added as a member. Does not wait for it.
    pub fn join(&mut self, client: SocketAddr, peer: SocketAddr) -> Result<()> {
        let (number, program) = (self.nodes.len(), self.starts[0].program.clone());
        self.peers.push(peer);
        self.endpoints.push(Endpoint { address: client, transport: Transport::Plain });
        let clients: Vec<_> = self.endpoints.iter().map(|endpoint| endpoint.address).collect();
        let mut arguments = synod_arguments(number, &self.folder, &clients, &self.peers);
        arguments.extend(strings(&["--initial-cluster-state", "existing"]));
        let log = self.folder.join(format!("{}.log", name(number)));
        self.nodes.push(Process::start(&program, &arguments, log.clone(), Stdio::null())?);
        self.starts.push(Start { program, arguments, log });
        Ok(())
    }

    /// Kills the node that came last, and forgets it.
    pub async fn kill_last(&mut self) -> Result<()> {
        self.peers.pop();
        self.endpoints.pop();
        self.starts.pop();
        let node = self.nodes.pop();
        Ok(tokio::task::spawn_blocking(|| drop(node)).await?)
    }

    /// Kills every node and starts it again on its data; see [`Cluster::serves`].
    pub fn kill_and_start(&mut self) -> Result<()> {
        self.nodes.clear();
        self.nodes =
            self.starts.iter().map(|start| start.start(self.system)).collect::<Result<Vec<_>>>()?;
        Ok(())
    }

    /// Sends SIGKILL to one node and waits for its end. [`Cluster::check`] fails until it is restarted.
    pub fn kill(&mut self, number: usize) -> Result<()> {
        let child = self.nodes[number].child();
        child.kill()?;
        Ok(child.wait().map(drop)?)
    }

    /// Starts a killed node again on its data. Does not wait for it.
    pub fn restart(&mut self, number: usize) -> Result<()> {
        self.nodes[number] = self.starts[number].start(self.system)?;
        Ok(())
    }

    /// From now on [`Cluster::max_resident_bytes`] is the most since now.
    pub fn reset_max_resident_bytes(&self) {
        self.nodes.iter().for_each(Process::reset_max_resident_bytes);
    }

    /// Waits until each node has answered a linearizable get.
    pub async fn serves(&mut self, requests: &Requests) -> Result<()> {
        let deadline = Instant::now() + START_TIMEOUT;
        for (node, &endpoint) in self.nodes.iter_mut().zip(&self.endpoints) {
            loop {
                let answer = tokio::time::timeout(PROBE_TIMEOUT, probe(endpoint, requests)).await;
                if matches!(answer, Ok(Ok(()))) {
                    break;
                }
                if node.has_ended() || Instant::now() > deadline {
                    let words = node.log_tail();
                    bail!("a node does not serve: {answer:?}; it said: {words}");
                }
                tokio::time::sleep(PROBE_PAUSE).await;
            }
        }
        Ok(())
    }

    /// Processor time of each node.
    pub fn cpu(&self) -> Vec<Duration> {
        self.nodes.iter().map(Process::cpu).collect()
    }

    /// Memory of each node now.
    pub fn resident_bytes(&self) -> Vec<u64> {
        self.nodes.iter().map(Process::resident_bytes).collect()
    }

    /// The most memory that each node ever had.
    pub fn max_resident_bytes(&self) -> Vec<u64> {
        self.nodes.iter().map(Process::max_resident_bytes).collect()
    }

    /// Fails if a node has ended, with what it said.
    pub fn check(&mut self) -> Result<()> {
        for node in &mut self.nodes {
            if node.has_ended() {
                bail!("a node has ended; it said: {}", node.log_tail());
            }
        }
        Ok(())
    }
}

/// Addresses on loopback that nobody listens on, as far as can be known.
pub fn free_addresses(count: usize) -> Result<Vec<SocketAddr>> {
    // All are held until the last is found, so that they differ.
    let bind = |_| TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).context("no free port");
    let held: Vec<TcpListener> = (0..count).map(bind).collect::<Result<_>>()?;
    held.iter().map(|socket| Ok(socket.local_addr()?)).collect()
}

/// What starts the node of this number, from 0.
pub fn synod_arguments(
    number: usize,
    folder: &Path,
    clients: &[SocketAddr],
    peers: &[SocketAddr],
) -> Vec<String> {
    let cluster = peers.iter().enumerate().map(|(at, peer)| format!("{}={peer}", name(at)));
    strings(&[
        "server",
        "--name",
        &name(number),
        "--data",
        &path(folder, number),
        "--listen-client",
        &clients[number].to_string(),
        "--listen-peer",
        &peers[number].to_string(),
        "--initial-cluster",
        &cluster.collect::<Vec<_>>().join(","),
    ])
}

/// etcd as it comes, but quiet.
fn etcd_arguments(
    number: usize,
    folder: &Path,
    clients: &[SocketAddr],
    peers: &[SocketAddr],
    transport: Transport,
) -> Vec<String> {
    let scheme = if transport == Transport::Tls { "https" } else { "http" };
    let url = |address: SocketAddr| format!("{scheme}://{address}");
    let cluster = peers.iter().enumerate().map(|(at, &peer)| format!("{}={}", name(at), url(peer)));
    let (client, peer) = (url(clients[number]), url(peers[number]));
    strings(&[
        "--name",
        &name(number),
        "--data-dir",
        &path(folder, number),
        "--listen-client-urls",
        &client,
        "--advertise-client-urls",
        &client,
        "--listen-peer-urls",
        &peer,
        "--initial-advertise-peer-urls",
        &peer,
        "--initial-cluster",
        &cluster.collect::<Vec<_>>().join(","),
        "--logger",
        "zap",
        "--log-level",
        "error",
    ])
}

fn name(number: usize) -> String {
    format!("n{}", number + 1)
}

fn path(folder: &Path, number: usize) -> String {
    let data: PathBuf = folder.join(name(number));
    data.to_string_lossy().into_owned()
}

fn strings(arguments: &[&str]) -> Vec<String> {
    arguments.iter().map(|&argument| argument.to_owned()).collect()
}

/// A node that has much reads it first.
const START_TIMEOUT: Duration = Duration::from_secs(600);
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
const PROBE_PAUSE: Duration = Duration::from_millis(20);
