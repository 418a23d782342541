//! One MinIO server on one directory. It syncs what it writes by default.

use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use crate::kv::cluster::free_addresses;
use crate::peers;
use crate::process::Process;
use crate::work_dir::{WorkDir, output};

/// The bucket `bench` accepts unsigned requests.
pub fn start(work: &WorkDir) -> Result<(Process, SocketAddr)> {
    let (folder, address) = (work.fresh("minio")?, free_addresses(1)?[0]);
    let mut arguments = Vec::from_iter(SETTINGS.split(' ').map(String::from));
    arguments.extend([
        format!("HOME={}", folder.display()),
        peers::minio().display().to_string(),
        "server".to_owned(),
        format!("--address={address}"),
        folder.join("data").display().to_string(),
    ]);
    let mut process =
        Process::start(Path::new("env"), &arguments, folder.join("log"), Stdio::null())?;
    let mc = |arguments: &str| {
        let mut command = Command::new(peers::minio().with_file_name("mc"));
        command.env("MC_HOST_own", format!("http://bench:benchmark@{address}"));
        output(command.env("HOME", &folder).args(arguments.split(' ')))
    };
    let started_at = Instant::now();
    while let Err(error) = mc("mb --ignore-existing own/bench") {
        let may_start = started_at.elapsed() < START_TIMEOUT && !process.has_ended();
        ensure!(may_start, "{error}: {}", process.log_tail());
        std::thread::sleep(Duration::from_millis(100));
    }
    mc("anonymous set public own/bench")?;
    Ok((process, address))
}

const SETTINGS: &str =
    "MINIO_UPDATE=off MINIO_BROWSER=off MINIO_ROOT_USER=bench MINIO_ROOT_PASSWORD=benchmark";
const START_TIMEOUT: Duration = Duration::from_secs(60);
