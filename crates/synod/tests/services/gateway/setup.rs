//! A node, gateways and registered instances for one test.

use std::process::{Command, Output};

use synod_testkit::cluster::Cluster;
use synod_testkit::port::Ports;
use synod_testkit::process::Process;
use synod_testkit::{TIMEOUT, http, synod, wait_for};

use super::backend::Backend;
use super::client::{Connection, Reply};

pub struct Setup(pub Cluster);

pub struct Gateway {
    pub process: Process,
    pub address: String,
    /// HTTP, admin and TCP.
    pub ports: Ports,
}

impl Setup {
    pub fn new() -> Setup {
        Setup(Cluster::start(1))
    }

    /// A `synod` command for this cluster, from words separated by spaces.
    pub fn command(&self, line: &str) -> Command {
        let mut command = synod(&line.split_whitespace().collect::<Vec<_>>());
        command.env("SYNOD_ENDPOINTS", self.0.endpoints()).current_dir(self.0.folder());
        command
    }

    pub fn run(&self, line: &str) -> String {
        stdout(&mut self.command(line))
    }

    /// The message of a command that must fail.
    pub fn fail(&self, line: &str) -> String {
        let Output { status, stdout, stderr } = self.command(line).output().unwrap();
        assert!(!status.success(), "{line}");
        String::from_utf8([stdout, stderr].concat()).unwrap()
    }

    pub fn start(&self, command: &mut Command) -> Process {
        Process::start("process", command, self.0.folder())
    }

    /// Starts a server that prints its address, and registers it.
    pub fn serve(&self, service: &str, command: &mut Command) -> Process {
        let mut process = self.start(command);
        let address = process.wait_for_output(|printed| printed.ends_with('\n'));
        self.run(&format!("services register {service} {address} --id {service} --tag gateway"));
        process
    }

    pub fn write(&self, name: &str, contents: impl AsRef<[u8]>) {
        std::fs::write(self.0.folder().join(name), contents).unwrap();
    }

    pub fn apply(&self, routes: &str) -> String {
        self.write("routes.toml", routes);
        self.run("gateway apply routes.toml")
    }

    /// Applies one route from all hosts to `web`, with further settings.
    pub fn route(&self, settings: &str) {
        self.apply(&format!("[[route]]\nname = 'web'\nservice = 'web'\n{settings}"));
    }

    /// An instance of `web`.
    pub fn backend(&self, id: &'static str, flags: &str) -> Backend {
        let backend = Backend::start(id);
        self.run(&format!("services register web {} --id {id} {flags}", backend.address));
        backend
    }

    pub fn gateway(&self, flags: &str) -> Gateway {
        let ports = Ports::claim(3);
        let [address, admin, tcp] = [0, 1, 2].map(|index| ports.address(index));
        let mut process = self.start(&mut self.command(&format!(
            "gateway --stop-with-stdin --listen {address} --listen-admin {admin} --listen-tcp {tcp} {flags}"
        )));
        process.wait_for_output(|printed| printed.contains(" ready: "));
        Gateway { process, address, ports }
    }
}

impl Gateway {
    pub fn connect(&self) -> Connection {
        Connection::open(&self.address)
    }

    pub fn get(&self, path: &str) -> Reply {
        self.request(&format!("GET {path}"), "", "")
    }

    pub fn request(&self, start: &str, headers: &str, body: &str) -> Reply {
        self.connect().send(start, headers, body).reply()
    }

    /// The value of a series, whose name lacks `synod_gateway_`.
    pub fn metric(&self, series: &str) -> u64 {
        let (_, text) =
            wait_for("metrics", TIMEOUT, || http::get(&self.ports.address(1), "/metrics"));
        let start = format!("synod_gateway_{series} ");
        text.lines().find_map(|line| line.strip_prefix(&start)).expect(&text).parse().unwrap()
    }
}

pub fn until(what: &str, mut holds: impl FnMut() -> bool) {
    wait_for(what, TIMEOUT, || holds().then_some(()));
}

pub fn stdout(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Reports a client that is not installed.
pub fn curl(arguments: &str) -> Command {
    let mut curl = Command::new("curl");
    curl.args(["-sS", "--noproxy", "*", "--max-time", "60"]).args(arguments.split_whitespace());
    curl
}

#[track_caller]
pub fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is not in {text}");
}
