//! A real Consul and a Synod node with the same node name and datacenter, on loopback.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};

use crate::consul::agent::start_with;
use synod_testkit::clients::libraries;
use synod_testkit::cluster::Cluster;
use synod_testkit::process::Process;
use synod_testkit::{TIMEOUT, leave_out, wait_for};

pub struct Pair {
    pub consul: Server,
    pub synod: Server,
    _process: Process,
    cluster: Cluster,
}

pub struct Server {
    pub http: String,
    pub dns: String,
}

#[derive(Debug)]
pub struct Response {
    pub status: u16,
    pub body: String,
    head: String,
}

impl Pair {
    /// `None` if the test must be skipped.
    pub fn start() -> Option<Pair> {
        if !program().is_file() {
            leave_out("a real Consul (`.ci/install services`)", "SYNOD_TEST_REQUIRE_CLIENTS");
            return None;
        }
        let (cluster, [agent]) = start_with(&["--datacenter", DATACENTER]);
        let started = (0..MOST_STARTS).find_map(|_| start_consul(cluster.folder()));
        let (_process, consul) = started.expect("Consul starts");
        Some(Pair { consul, synod: Server { http: agent.http, dns: agent.dns }, _process, cluster })
    }

    pub fn both(&self) -> [&Server; 2] {
        [&self.consul, &self.synod]
    }

    pub fn folder(&self) -> &Path {
        self.cluster.folder()
    }
}

/// The `consul` command.
pub fn program() -> PathBuf {
    libraries("consul").join("bin/consul")
}

/// `None` if it exits, as it does when another process has taken one of its ports. It cannot use
/// `Ports`, which holds the UDP ports of the numbers that it gives out.
fn start_consul(folder: &Path) -> Option<(Process, Server)> {
    let sockets = [(); 4].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let [http, dns, server, serf] = sockets.map(|socket| socket.local_addr().unwrap().port());
    let settings = json!({
        "node_name": "synod",
        "datacenter": DATACENTER,
        "bind_addr": "127.0.0.1",
        "client_addr": "127.0.0.1",
        "ports": {
            "http": http, "dns": dns, "server": server, "serf_lan": serf, "serf_wan": -1, "grpc": -1,
        },
        "disable_update_check": true,
        "connect": {"enabled": false},
        "check_update_interval": "0s",
        "log_level": "warn",
    });
    let file = folder.join("consul.json");
    std::fs::write(&file, settings.to_string()).unwrap();
    let mut command = Command::new(program());
    command.env_clear().args(["agent", "-dev", "-config-file"]).arg(file);
    let mut process = Process::start("consul", &mut command, folder);
    let server = Server { http: format!("127.0.0.1:{http}"), dns: format!("127.0.0.1:{dns}") };
    let is_ready = wait_for("Consul to register itself", TIMEOUT, || {
        if !process.is_running() {
            return Some(false);
        }
        let has = |path, part| server.send("GET", path, "").body.contains(part);
        let is_ready = process.stdout().contains("Consul agent running")
            && has("catalog/nodes", "lan_ipv4")
            && has("health/node/synod", "serfHealth");
        is_ready.then_some(true)
    });
    if !is_ready {
        eprintln!("Consul exited: {}{}", process.stdout(), process.stderr());
    }
    is_ready.then_some((process, server))
}

impl Server {
    /// A path without a first slash is below `/v1/`. A GET follows a redirect, as clients do.
    pub fn send(&self, method: &str, path: &str, body: &str) -> Response {
        let root = if path.starts_with('/') { "" } else { "/v1/" };
        let head = format!("Host: {}\r\nContent-Length: {}", self.http, body.len());
        let request = format!("{method} {root}{path} HTTP/1.0\r\n{head}\r\n\r\n{body}");
        let (mut stream, mut bytes) = (TcpStream::connect(&self.http).unwrap(), Vec::new());
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        // Consul resets the connection after it has refused a large body.
        drop(stream.write_all(request.as_bytes()));
        drop(stream.read_to_end(&mut bytes));
        let text = String::from_utf8_lossy(&bytes);
        let (head, body) = text.split_once("\r\n\r\n").expect("a response");
        let status = head[9..12].parse().unwrap();
        let response = Response { status, body: body.into(), head: head.into() };
        match response.header("location") {
            Some(location) if method == "GET" => self.send(method, location, ""),
            _ => response,
        }
    }

    pub fn read(&self, path: &str) -> Value {
        self.send("GET", path, "").body.parse().unwrap()
    }
}

impl Response {
    pub fn header(&self, wanted: &str) -> Option<&str> {
        let mut headers = self.head.lines().filter_map(|line| line.split_once(": "));
        headers.find(|(name, _)| name.eq_ignore_ascii_case(wanted)).map(|(_, value)| value)
    }
}

/// Not the default, so that a name which is not taken from the setting shows.
const DATACENTER: &str = "eu-1";
const MOST_STARTS: usize = 5;
