//! The report's header: the binary, the machine and the peers' versions.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};

use super::comparisons::COMPARISONS;
use crate::peers::Peer;
use crate::work_dir::{output, root};

pub struct Setup {
    pub digest: String,
    pub commit: String,
    pub date: String,
    pub machine: String,
    /// The name and version of each installed peer.
    pub peers: Vec<(String, String)>,
}

impl Setup {
    pub fn detect(synod: &Path, commit: &str) -> Result<Setup> {
        let peers =
            BTreeSet::from_iter(COMPARISONS.iter().map(|own| own.peer).chain([Peer::MariaDb]));
        let peers = peers.iter().filter_map(|peer| Some((peer.name().to_owned(), peer.version()?)));
        Ok(Setup {
            digest: digest(synod)?,
            commit: line(
                Command::new("git").args(["rev-parse", "--short", commit]).current_dir(root()),
            )?,
            date: line(Command::new("date").args(["-u", "+%F"]))?,
            machine: machine()?,
            peers: peers.collect(),
        })
    }

    pub fn markdown(&self) -> String {
        let Setup { commit, date, machine, .. } = self;
        let peers = self.peers.iter().map(|(name, version)| format!("{name} {version}"));
        format!(
            "- **Synod:** commit {commit}, measured on {date}\n\
             - **Machine:** {machine}\n\
             - **Peers:** {}",
            Vec::from_iter(peers).join(", ")
        )
    }
}

/// Identifies a binary by its contents.
fn digest(program: &Path) -> Result<String> {
    let bytes = fs::read(program).with_context(|| program.display().to_string())?;
    Ok(format!("{:016x}", xxhash_rust::xxh3::xxh3_64(&bytes)))
}

fn machine() -> Result<String> {
    let field = |file, name| {
        let text = fs::read_to_string(file).ok()?;
        let (_, value) = text.lines().find_map(|line| line.strip_prefix(name)?.split_once(':'))?;
        Some(value.trim().to_owned())
    };
    let model =
        field("/proc/cpuinfo", "model name").unwrap_or_else(|| std::env::consts::ARCH.into());
    let memory = field("/proc/meminfo", "MemTotal").context("the size of the memory is unknown")?;
    let gibibytes = memory.trim_end_matches(" kB").parse::<u64>()? >> 20;
    let cores = std::thread::available_parallelism()?;
    Ok(format!("{cores} cores of {model}, {gibibytes} GiB of memory"))
}

fn line(command: &mut Command) -> Result<String> {
    Ok(String::from_utf8(output(command)?)?.trim().to_owned())
}
