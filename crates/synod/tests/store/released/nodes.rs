//! The binary under test, running on the data directories of a released version.

use std::any::Any;
use std::net::UdpSocket;
use std::path::{Path, PathBuf};

use synod_testkit::port::Ports;
use synod_testkit::process::Process;
use synod_testkit::unpack::unpack;
use synod_testkit::{TIMEOUT, synod, wait_for};
use tempfile::TempDir;

use super::Release;

pub struct Nodes {
    processes: Vec<Process>,
    members: Vec<Member>,
    /// Further flags of each server.
    flags: Flags,
    /// Keeps other tests off the peer and client ports.
    _claim: Box<dyn Any>,
    /// Declared last, so that it is removed after the processes have exited.
    directory: TempDir,
}

pub type Flags = &'static [&'static str];

struct Member {
    name: String,
    data: PathBuf,
    peer_port: u16,
    /// For Redis, Kafka and S3.
    ports: Ports,
}

/// Where the clients of one node connect.
#[derive(Debug)]
pub struct Address {
    pub client: String,
    pub redis_port: u16,
    pub kafka: String,
    pub s3: String,
}

impl Nodes {
    /// Extracts a fixture, starts a node for each offset of a peer port, and waits until all are ready.
    pub fn start(release: Release, fixture: &str, offsets: &[u16]) -> Nodes {
        Nodes::start_with(release, fixture, offsets, &[])
    }

    /// Starts the nodes of a fixture with further flags.
    pub fn start_with(release: Release, fixture: &str, offsets: &[u16], flags: Flags) -> Nodes {
        let peer_ports = Vec::from_iter(offsets.iter().map(|offset| release.base_port + offset));
        // Up to four tests need the same ports. As in `Ports`, the UDP port is their lock.
        let claim = wait_for("the recorded ports", 10 * TIMEOUT, || {
            UdpSocket::bind(("127.0.0.1", peer_ports[0])).ok()
        });
        let directory = TempDir::new().unwrap();
        unpack(&release.file(&format!("{fixture}.tar.zst")), directory.path());
        Nodes::start_in(directory, fixture, &peer_ports, flags, Box::new(claim))
    }

    /// Restores the newest backup in a location as a single node, and starts it.
    pub fn restore(location: &Path, flags: &[&str]) -> Nodes {
        let ports = Ports::claim(2);
        let peer_port = ports.number(1);
        let directory = TempDir::new().unwrap();
        let cluster = format!("--initial-cluster=n1=127.0.0.1:{peer_port}");
        let mut restore = synod(&["backup", "restore", "--name=n1", &cluster]);
        restore.arg(location).args(flags).arg("--data").arg(directory.path().join("restored/n1"));
        let output = restore.output().unwrap();
        assert!(output.status.success(), "{output:?}");
        Nodes::start_in(directory, "restored", &[peer_port], &[], Box::new(ports))
    }

    fn start_in(
        directory: TempDir,
        fixture: &str,
        peer_ports: &[u16],
        flags: Flags,
        claim: Box<dyn Any>,
    ) -> Nodes {
        let member = |(&peer_port, number): (&u16, u32)| {
            let name = format!("n{number}");
            let data = directory.path().join(fixture).join(&name);
            Member { name, data, peer_port, ports: Ports::claim(3) }
        };
        let members = peer_ports.iter().zip(1..).map(member).collect();
        let mut nodes = Nodes { processes: Vec::new(), members, flags, _claim: claim, directory };
        nodes.start_all();
        nodes
    }

    /// Stops all nodes cleanly and starts them again.
    pub fn restart(&mut self) {
        for process in &mut self.processes {
            assert!(process.interrupt().success(), "{}", process.stderr());
        }
        self.start_all();
    }

    pub fn kill_and_restart(&mut self) {
        self.processes.iter_mut().for_each(Process::kill);
        self.start_all();
    }

    pub fn data(&self, node: usize) -> &Path {
        &self.members[node].data
    }

    pub fn addresses(&self) -> Vec<Address> {
        self.members.iter().map(Member::address).collect()
    }

    fn start_all(&mut self) {
        let (logs, flags) = (self.directory.path(), self.flags);
        self.processes = self.members.iter().map(|member| member.start(logs, flags)).collect();
        for process in &mut self.processes {
            process.wait_for_output(|output| output.contains(" ready"));
        }
    }
}

impl Member {
    fn start(&self, logs: &Path, flags: Flags) -> Process {
        let mut command = synod(&["server", "--stop-with-stdin", "--name", &self.name]);
        command.args(flags).arg("--data").arg(&self.data);
        command.args(["--listen-client", &self.address().client]);
        command.args(["--listen-peer", &format!("127.0.0.1:{}", self.peer_port)]);
        command.args(["--listen-redis", &self.ports.address(0)]);
        command.args(["--listen-kafka", &self.ports.address(1)]);
        command.args(["--listen-s3", &self.ports.address(2)]);
        Process::start(&self.name, &mut command, logs)
    }

    /// The client port is the one below the peer port, as in the recorded member list.
    fn address(&self) -> Address {
        let client = format!("127.0.0.1:{}", self.peer_port - 1);
        let (kafka, s3) = (self.ports.address(1), self.ports.address(2));
        Address { client, redis_port: self.ports.number(0), kafka, s3 }
    }
}
