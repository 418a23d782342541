//! Runs a section in a process of its own, so that its crash or hang does not affect the next.

use std::fs::{self, File};
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde_json::Value;

use super::plan::{PYTHON, Section};
use super::setup::{Setup, digest};
use crate::peers::python;
use crate::process::Process;
use crate::table::MARKDOWN_VARIABLE;
use crate::work_dir::{WorkDir, root};

/// A section's raw result.
#[derive(serde::Serialize, serde::Deserialize)]
pub struct Measured {
    pub digest: String,
    pub command: String,
    pub output: String,
    /// What `--json` wrote, if the section has a chart.
    pub figures: Value,
}

/// Leaves both output streams in `logs`.
pub fn section(
    section: &Section,
    setup: &Setup,
    synod: &Path,
    work: &WorkDir,
    logs: &Path,
) -> Result<Measured> {
    for peer in section.peers.iter().map(|peer| peer.name()) {
        ensure!(
            setup.peers.iter().any(|(name, _)| name == peer),
            "{peer} is not installed: run `.ci/install bench`"
        );
    }
    let data = work.fresh("data")?;
    // The previous section's writes must not compete for the disk.
    rustix::fs::syncfs(File::open(&data)?)?;
    let [stdout, stderr] = ["out", "log"].map(|kind| logs.join(section.name).with_extension(kind));
    let (arguments, file) = (env_arguments(section, synod, &data)?, File::create(&stdout)?);
    let process = Process::start(Path::new("env"), &arguments, stderr, file.into())?;
    wait(process, Duration::from_secs(2 * section.expected_seconds) + GRACE_TIME)?;
    ensure!(digest(synod)? == setup.digest, "the binary has changed");

    let output = fs::read_to_string(stdout)?;
    for line in output.lines() {
        ensure!(!SKIP_NOTES.iter().any(|note| line.contains(note)), "{line}");
    }
    let figures = match section.chart {
        Some(_) => serde_json::from_slice(&fs::read(data.join(FIGURES))?)?,
        None => Value::Null,
    };
    Ok(Measured { digest: setup.digest.clone(), command: section.command(), output, figures })
}

/// The variables, the program and its arguments.
fn env_arguments(section: &Section, synod: &Path, data: &Path) -> Result<Vec<String>> {
    let (synod, python) = (synod.display(), python().display().to_string());
    let words = section.arguments.split(' ').map(|word| word.replace(PYTHON, &python));
    let mut all = vec![format!("{MARKDOWN_VARIABLE}=1")];
    if let Some(script) = section.script {
        all.extend([format!("SYNOD_BIN={synod}"), format!("SYNOD_TEST_PYTHON={python}")]);
        all.push(root().join(script).display().to_string());
        all.extend(words);
    } else {
        all.extend([std::env::current_exe()?.display().to_string(), "bench".to_owned()]);
        all.extend(words);
        all.extend([format!("--synod-bin={synod}"), format!("--data={}", data.display())]);
        all.push(format!("--json={}", data.join(FIGURES).display()));
    }
    Ok(all)
}

fn wait(mut process: Process, timeout: Duration) -> Result<()> {
    let started = Instant::now();
    while !process.has_ended() {
        ensure!(started.elapsed() < timeout, "timed out: {}", process.log_tail());
        std::thread::park_timeout(POLL_INTERVAL);
    }
    let status = process.child().wait()?;
    ensure!(status.success(), "{status}: {}", process.log_tail());
    Ok(())
}

/// What a benchmark prints when it succeeds without a peer or a workload.
const SKIP_NOTES: [&str; 2] = ["Synod alone", "is left out"];
const FIGURES: &str = "figures.json";
const GRACE_TIME: Duration = Duration::from_mins(2);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
