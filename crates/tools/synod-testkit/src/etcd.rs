//! A real etcd of one member, if one is installed.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::certificates::Authority;
use crate::port::Ports;
use crate::process::Process;
use crate::{TIMEOUT, leave_out, wait_for};

/// A running etcd; it ends with this value.
#[derive(Debug)]
pub struct Etcd {
    process: Process,
    ports: Ports,
    binary: String,
    folder: PathBuf,
}

impl Etcd {
    /// Starts one, its data in `folder`; or says loudly that there is none, and fails if one is demanded.
    pub fn start(folder: &Path) -> Option<Etcd> {
        let binary = std::env::var("SYNOD_ETCD").unwrap_or_else(|_| "etcd".to_owned());
        let version = Command::new(&binary).arg("--version").stdout(Stdio::null()).status();
        if version.is_err() {
            leave_out(&format!("workers over etcd: no `{binary}`"), "SYNOD_REQUIRE_ETCD");
            return None;
        }
        let ports = Ports::claim(2);
        let process = run(&binary, &ports, folder, &[]);
        Some(Etcd { process, ports, binary, folder: folder.to_owned() })
    }

    /// Ends it, and starts it again with what it has on disk.
    pub fn restart(&mut self) {
        self.process.kill();
        self.process = run(&self.binary, &self.ports, &self.folder, &[]);
    }

    /// Restarts it with TLS. A client needs a certificate from `authority`, which names its user.
    pub fn restart_with_tls(&mut self, authority: &Authority) {
        let own = authority.sign("etcd", &["127.0.0.1"]);
        let tls = [
            "--client-cert-auth",
            "--trusted-ca-file",
            &authority.file,
            "--cert-file",
            &own.certificate,
            "--key-file",
            &own.key,
        ];
        self.process.kill();
        self.process = run(&self.binary, &self.ports, &self.folder, &tls);
    }

    /// Where clients connect.
    pub fn endpoint(&self) -> String {
        self.ports.address(0)
    }
}

fn run(binary: &str, ports: &Ports, folder: &Path, tls: &[&str]) -> Process {
    let scheme = if tls.is_empty() { "http" } else { "https" };
    let (client, peer) =
        (format!("{scheme}://{}", ports.address(0)), format!("http://{}", ports.address(1)));
    let mut command = Command::new(binary);
    command
        .args(tls)
        .arg("--data-dir")
        .arg(folder.join("etcd"))
        .args(["--listen-client-urls", &client, "--advertise-client-urls", &client])
        .args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer])
        .args(["--initial-cluster", &format!("default={peer}")]);
    let process = Process::start("etcd", &mut command, folder);
    wait_for("etcd to serve", TIMEOUT, || {
        process.stderr().contains("ready to serve client requests").then_some(())
    });
    process
}
