//! One server of either system on an empty directory, and the differences between their HTTP APIs.

use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::http::Connection;
use crate::kv::cluster::free_addresses;
use crate::process::Process;
use crate::work_dir::{WorkDir, output};

#[derive(Clone, Copy)]
pub struct Programs<'a> {
    pub synod: &'a Path,
    pub weed: &'a Path,
    pub work: &'a WorkDir,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum System {
    Synod,
    /// By default, it acknowledges a write before it is on disk.
    Seaweed {
        syncs: bool,
    },
}

pub const SYSTEMS: [(&str, System); 3] = [
    ("Synod", System::Synod),
    ("SeaweedFS, fsync", System::Seaweed { syncs: true }),
    ("SeaweedFS", System::Seaweed { syncs: false }),
];

pub struct Store {
    system: System,
    is_s3: bool,
    pub address: SocketAddr,
    pub process: Process,
}

impl Store {
    /// Returns when it stores files without delay.
    pub fn start(system: System, programs: Programs<'_>) -> Result<Store> {
        Self::launch(system, programs, false, None)
    }

    /// The same, with the address of its S3 port, and a bucket.
    pub fn start_s3(system: System, programs: Programs<'_>) -> Result<Store> {
        Self::launch(system, programs, true, None)
    }

    /// The same for Synod with one more flag.
    pub fn start_s3_with(programs: Programs<'_>, flag: &str) -> Result<Store> {
        Self::launch(System::Synod, programs, true, Some(flag))
    }

    fn launch(
        system: System,
        Programs { synod, weed, work }: Programs<'_>,
        is_s3: bool,
        synod_flag: Option<&str>,
    ) -> Result<Store> {
        let (folder, addresses) = (work.fresh("files")?, free_addresses(SEAWEED_PORTS.len())?);
        // The previous server's writes and deletions must not slow this one down.
        output(Command::new("sync").arg("-f").arg(&folder))?;
        let (data, address) = (folder.display(), addresses[if is_s3 { 2 } else { 0 }]);
        let mut arguments = vec!["server".to_owned()];
        let program = if system == System::Synod {
            arguments.extend([
                format!("--data={data}"),
                format!("--listen-client={}", addresses[0]),
                format!("--listen-peer={}", addresses[1]),
            ]);
            arguments.extend(is_s3.then(|| format!("--listen-s3={address}")));
            arguments.extend(synod_flag.map(String::from));
            synod
        } else {
            arguments.extend(SEAWEED_FLAGS.split(' ').map(String::from));
            arguments.extend([format!("-dir={data}"), format!("-filer.localSocket={data}/socket")]);
            arguments.extend(
                SEAWEED_PORTS
                    .iter()
                    .zip(&addresses)
                    .map(|(flag, own)| format!("-{flag}={}", own.port())),
            );
            arguments.extend([format!("-s3={is_s3}"), format!("-s3.localSocket={data}/s3")]);
            std::fs::write(folder.join("s3.json"), SEAWEED_IDENTITIES)?;
            arguments.push(format!("-s3.config={data}/s3.json"));
            weed
        };
        let process =
            Process::start(program, &arguments, folder.with_extension("log"), Stdio::null())?;
        let (mut store, started_at) = (Store { system, is_s3, address, process }, Instant::now());
        while let Err(error) = store.warm_up() {
            let may_start = started_at.elapsed() < START_TIMEOUT && !store.process.has_ended();
            ensure!(may_start, "{error}: {}", store.process.log_tail());
            std::thread::sleep(Duration::from_millis(100));
        }
        Ok(store)
    }

    /// SeaweedFS takes a first file early, and then stalls for ten seconds while it creates its volumes.
    fn warm_up(&self) -> Result<()> {
        if self.is_s3 {
            // An earlier attempt may have created it.
            drop(Connection::open(self.address)?.put("/bench", 0, |_| Ok(())));
        }
        let mut connection = Connection::open(self.address)?;
        for _ in 0..10 {
            let started_at = Instant::now();
            connection.put(&self.url("first"), 1, |out| out.write_all(b"1"))?;
            ensure!(started_at.elapsed() < Duration::from_secs(1), "the server is still starting");
            std::thread::sleep(Duration::from_millis(100));
        }
        Ok(())
    }

    pub fn url(&self, path: &str) -> String {
        match self.system {
            _ if self.is_s3 => format!("/bench/{path}"),
            System::Synod => format!("/synod/v1/files/{path}"),
            System::Seaweed { syncs } => format!("/{path}?fsync={syncs}"),
        }
    }

    /// Up to 1,000 names in a directory that follow the name `after`.
    pub fn page(
        &self,
        connection: &mut Connection,
        directory: &str,
        after: &str,
    ) -> Result<Vec<String>> {
        let (query, list, field) = match self.system {
            System::Synod if after.is_empty() => (String::new(), "files", "path"),
            System::Synod => (format!("?after={directory}{after}"), "files", "path"),
            System::Seaweed { .. } => {
                (format!("&limit=1000&lastFileName={after}"), "Entries", "FullPath")
            }
        };
        let mut text = Vec::new();
        connection.get(&(self.url(directory) + &query), &mut text)?;
        let page: Value = serde_json::from_slice(&text)?;
        let name = |entry: &Value| Some(entry[field].as_str()?.rsplit_once('/')?.1.to_owned());
        page[list]
            .as_array()
            .into_iter()
            .flatten()
            .map(|entry| name(entry).context("an entry has no path"))
            .collect()
    }
}

const SEAWEED_PORTS: [&str; 8] = [
    "filer.port",
    "filer.port.grpc",
    "s3.port",
    "s3.port.grpc",
    "master.port",
    "master.port.grpc",
    "volume.port",
    "volume.port.grpc",
];
const SEAWEED_FLAGS: &str = "-filer -ip=127.0.0.1 -ip.bind=127.0.0.1 -master.peers=none \
    -master.telemetry=false -s3.port.iceberg=0 -volume.max=100";
const SEAWEED_IDENTITIES: &str =
    r#"{"identities": [{"name": "anonymous", "actions": ["Admin", "Read", "Write"]}]}"#;
const START_TIMEOUT: Duration = Duration::from_secs(90);
