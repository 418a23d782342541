//! [`Nodes`]: three nodes with all their ports, whose syncs a preloaded library can delay.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use crate::files::http::Connection;
use crate::kv::cluster::{free_addresses, synod_arguments};
use crate::process::Process;
use crate::sql::deployment::Server;
use crate::work_dir::{WorkDir, installed, output};

pub(super) struct Nodes {
    /// Kept so that they run.
    _processes: Vec<Process>,
    /// It has the shards, and is never slow. `None` if MariaDB is not installed.
    pub database: Option<Server>,
    /// Three for each [`Port`].
    addresses: Vec<SocketAddr>,
    folder: PathBuf,
    synod: PathBuf,
}

#[derive(Clone, Copy)]
pub(super) enum Port {
    Client,
    Peer,
    Redis,
    Kafka,
    S3,
    Mysql,
}

impl Nodes {
    pub fn start(synod: &Path, work: &WorkDir) -> Result<Nodes> {
        let folder = work.fresh("slow-node")?;
        fs::write(folder.join("slow_disk.c"), LIBRARY)?;
        let mut compile = Command::new("cc");
        compile
            .args(["-shared", "-fPIC", "-o", "slow_disk.so", "slow_disk.c"])
            .current_dir(&folder);
        output(compile.arg(format!("-DCONTROL=\"{}/control\"", folder.display())))?;
        let database =
            installed("mariadb-install-db").map(|_| Server::mariadb(&work.fresh("shards")?));
        let (database, addresses, mut processes) =
            (database.transpose()?, free_addresses(18)?, Vec::new());
        let all = |port: Port| &addresses[3 * port as usize..][..3];
        for node in 0..3 {
            let volume = folder.join(format!("volume{node}"));
            fs::create_dir(&volume)?;
            let preload = format!("LD_PRELOAD={}/slow_disk.so", folder.display());
            let mut arguments = vec![preload, synod.display().to_string()];
            arguments.extend(synod_arguments(node, &volume, all(Port::Client), all(Port::Peer)));
            for (name, port) in [
                ("redis", Port::Redis),
                ("kafka", Port::Kafka),
                ("s3", Port::S3),
                ("mysql", Port::Mysql),
            ] {
                arguments.push(format!("--listen-{name}={}", all(port)[node]));
            }
            let log = volume.with_extension("log");
            processes.push(Process::start(Path::new("env"), &arguments, log, Stdio::piped())?);
        }
        processes.iter_mut().try_for_each(|process| process.wait_until_ready().map(drop))?;
        Ok(Nodes { _processes: processes, database, addresses, folder, synod: synod.to_owned() })
    }

    pub fn address(&self, port: Port, node: usize) -> SocketAddr {
        self.addresses[3 * port as usize + node]
    }

    /// Runs a command of `synod`, whose words are separated by spaces.
    pub fn run(&self, command: &str) -> Result<()> {
        let (mut synod, endpoint) = (Command::new(&self.synod), self.address(Port::Client, 0));
        output(synod.args(command.split(' ')).arg(format!("--endpoints={endpoint}"))).map(drop)
    }

    pub fn delay_syncs(&self, node: usize, delay: Duration) -> Result<()> {
        let (new, volume) = (self.folder.join("new"), self.folder.join(format!("volume{node}")));
        fs::write(&new, format!("{} {}", delay.as_millis(), volume.display()))?;
        Ok(fs::rename(new, self.folder.join("control"))?)
    }

    /// Waits until a node that was slow may lead again, and then until the reconciler has given it its share.
    pub fn wait_until_balanced(&self) -> Result<()> {
        let started_at = Instant::now();
        for node in 0..3 {
            while self.is_handing_over(node)? {
                ensure!(started_at.elapsed() < RECOVERY_TIMEOUT, "node {node} stays slow");
                std::thread::sleep(Duration::from_millis(500));
            }
        }
        std::thread::sleep(RECONCILE_TIME);
        Ok(())
    }

    fn is_handing_over(&self, node: usize) -> Result<bool> {
        let mut page = Vec::new();
        Connection::open(self.address(Port::Client, node))?.get("/metrics", &mut page)?;
        Ok(str::from_utf8(&page)?.lines().any(|line| line == "synod_node_handing_over 1"))
    }
}

/// The tests' library. Its control file has a delay in milliseconds, and the directory to which it applies.
const LIBRARY: &str = include_str!("../../../synod-testkit/src/slow_disk.c");

const RECOVERY_TIMEOUT: Duration = Duration::from_mins(5);
const RECONCILE_TIME: Duration = Duration::from_secs(4);
