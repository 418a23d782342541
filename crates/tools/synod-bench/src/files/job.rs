//! A word count on three nodes, from and to `synod://` beside a shared directory. Every result is compared
//! with that of a local run.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::{Map, Value, json};

use super::FileOptions;
use crate::kv::cluster::{Cluster, System};
use crate::kv::grpc::Transport;
use crate::mapreduce::answers::{Digest, Form, digest};
use crate::mapreduce::input::Input;
use crate::process::Process;
use crate::statistics::Spread;
use crate::targets::JOB_ON_FILES;
use crate::work_dir::{WorkDir, output};

struct Bench<'a> {
    synod: &'a Path,
    work: &'a WorkDir,
    input: &'a Path,
    expected: Digest,
    cluster: Cluster,
    /// The flag with all nodes.
    endpoints: String,
}

pub fn measure(synod: &Path, work: &WorkDir, options: &FileOptions) -> Result<Value> {
    let input = &Input::ZipfText.file(&work.kept, options.job_megabytes * 1_000_000)?;
    let local = work.absent("counts")?;
    output(Command::new(synod).args(["run", "wordcount", "--output"]).args([&local, input]))?;
    let cluster = Cluster::start(System::Synod, synod, 3, Transport::Plain, work)?;
    let addresses = Vec::from_iter(cluster.endpoints.iter().map(|own| own.address.to_string()));
    let (endpoints, expected) =
        (format!("--endpoints={}", addresses.join(",")), digest(&local, Form::Lines)?);
    let mut bench = Bench { synod, work, input, expected, cluster, endpoints };
    let started_at = Instant::now();
    output(bench.files("put").arg(input).arg("text"))?;
    let rate = options.job_megabytes as f64 / started_at.elapsed().as_secs_f64();
    println!(
        "\nword count of {} MB, uploaded to three nodes at {rate:.0} MB/s",
        options.job_megabytes
    );
    let half_time = Duration::from_secs_f64(bench.count(false, None)? / 2.0);
    let mut figures = Map::from_iter([("put_megabytes_per_second".into(), rate.into())]);
    for (name, kills) in [("all nodes up", false), ("one node killed", true)] {
        let mut runs = Vec::new();
        for round in 0..options.rounds as usize {
            let kill = kills.then_some((round % 3, half_time));
            runs.push([bench.count(false, kill)?, bench.count(true, kill)?]);
        }
        let spread =
            |column: usize| Spread::of(runs.iter().map(|run| run[column])).context("no run");
        let (shared, files) = (spread(0)?, spread(1)?);
        let ratio = files.median / shared.median;
        println!(
            "{name}: {:.2} s in synod://, {:.2} s in a directory: {ratio:.2}, {}",
            files.median,
            shared.median,
            JOB_ON_FILES.verdict(ratio)
        );
        let times = json!({ "files_seconds": files.json(), "directory_seconds": shared.json() });
        figures.insert(name.into(), times);
    }
    Ok(figures.into())
}

impl Bench<'_> {
    fn files(&self, command: &str) -> Command {
        let mut synod = Command::new(self.synod);
        synod.args(["files", command, &self.endpoints]);
        synod
    }

    /// Returns the seconds. `kill` is a node, and how long after the start it is killed.
    fn count(&mut self, in_cluster: bool, kill: Option<(usize, Duration)>) -> Result<f64> {
        let counts = self.work.absent("counts")?;
        let [from, to] = match in_cluster {
            true => ["synod://text", "synod://counts"].map(String::from),
            false => [self.input, &counts].map(|path| path.display().to_string()),
        };
        let arguments =
            ["run", "wordcount", &from, "--output", &to, &self.endpoints].map(String::from);
        let started_at = Instant::now();
        let mut job =
            Process::start(self.synod, &arguments, counts.with_extension("log"), Stdio::null())?;
        if let Some((node, delay)) = kill {
            std::thread::sleep(delay);
            ensure!(!job.has_ended(), "the job ended before the kill: raise --job-megabytes");
            self.cluster.kill(node)?;
        }
        ensure!(job.child().wait()?.success(), "the job failed: {}", job.log_tail());
        let seconds = started_at.elapsed().as_secs_f64();
        if in_cluster {
            output(self.files("get").arg("counts").arg(&counts))?;
            output(self.files("rm").args(["-r", "counts"]))?;
        }
        ensure!(
            digest(&counts, Form::Lines)? == self.expected,
            "the counts differ from the local ones"
        );
        if let Some((node, _)) = kill {
            self.cluster.restart(node)?;
            std::thread::sleep(REJOIN_TIME);
        }
        self.cluster.check().and(Ok(seconds))
    }
}

/// For a restarted node to catch up and to lead its partitions again.
const REJOIN_TIME: Duration = Duration::from_secs(4);
