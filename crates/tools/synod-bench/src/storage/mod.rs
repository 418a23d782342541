//! Storage with gigabytes of data. This file has the options, and each part has a file of its own.
//!
//! Every run of a part starts its servers on empty directories, which are deleted when it ends. Input is
//! generated while it is sent, so that only the servers use the disk.

mod bulk;
mod flood;
mod held_lock;
mod import;
mod mixed;
mod report;
mod requests;
mod skewed;
mod values;

use std::fs::File;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use clap::{ValueEnum, value_parser};
use serde_json::{Map, Value};
use tokio::runtime::Runtime;

use crate::kafka;
use crate::redis::servers::Servers;
use crate::targets::JUDGED_INPUT_MB;
use crate::work_dir::{WorkDir, installed};
use report::Report;

/// What to measure, and with how much data.
#[derive(clap::Parser)]
pub struct StorageOptions {
    /// The parts to run.
    #[arg(long, value_delimiter = ',', value_name = "PART,..")]
    #[arg(default_value = "values,skewed,import,flood,mixed")]
    parts: Vec<Part>,
    /// The data of `values`. The other sizes and all durations scale with it; memory budgets do not.
    #[arg(long, default_value_t = 1000, value_parser = value_parser!(u64).range(1..=100_000))]
    megabytes: u64,
    /// Runs of each part.
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u32).range(1..=100))]
    runs: u32,
}

#[derive(Clone, Copy, ValueEnum)]
enum Part {
    /// Redis keys of 1,000 bytes, beside a Redis that syncs every write.
    Values,
    /// Skewed reads of ten times the data, with a memory budget of 1 GB.
    Skewed,
    /// `table import` of four times the data, with random keys.
    Import,
    /// etcd puts and gets during a flood of a topic, beside a separate etcd.
    Flood,
    /// Ten times the data as keys, rows, records and files, on three nodes with 512 MB each.
    Mixed,
}

/// Why these options cannot be measured here, if so.
pub fn missing_prerequisite(options: &StorageOptions) -> Option<String> {
    let program = |name| installed(name).is_none().then(|| format!("{name} is not installed"));
    let producer = || kafka::missing_prerequisite(&bulk::producer_options()).map(str::to_owned);
    options.parts.iter().find_map(|part| match part {
        Part::Values => program("redis-server").or_else(|| program("redis-cli")),
        Part::Skewed => program("redis-cli"),
        Part::Import => None,
        Part::Flood => program("etcd").or_else(producer),
        Part::Mixed => program("redis-cli").or_else(producer),
    })
}

/// Measures, prints tables, and returns the figures.
pub fn run(options: &StorageOptions, synod: &Path, work: &WorkDir) -> Result<Value> {
    if let Some(why) = missing_prerequisite(options) {
        bail!(why);
    }
    let mut figures = Map::new();
    for part in &options.parts {
        let (name, measure): (_, fn(&Bench<'_>) -> Result<Report>) = match part {
            Part::Values => ("values", values::measure),
            Part::Skewed => ("skewed", skewed::measure),
            Part::Import => ("import", import::measure),
            Part::Flood => ("flood", flood::measure),
            Part::Mixed => ("mixed", mixed::measure),
        };
        let mut runs = Vec::new();
        for _ in 0..options.runs {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            runs.push(measure(&Bench { options, synod, work, runtime }).context(name)?);
        }
        figures
            .insert(name.to_owned(), report::print(&runs, options.megabytes >= JUDGED_INPUT_MB)?);
    }
    Ok(figures.into())
}

/// What all parts need.
struct Bench<'a> {
    options: &'a StorageOptions,
    synod: &'a Path,
    work: &'a WorkDir,
    runtime: Runtime,
}

impl Bench<'_> {
    /// The number of values in `--megabytes`.
    fn value_count(&self) -> u64 {
        self.options.megabytes * 1_000_000 / VALUE_BYTES as u64
    }

    /// How long one kind of request is measured: 5 s at the default size.
    fn duration(&self) -> Duration {
        Duration::from_millis((5 * self.options.megabytes).max(200))
    }

    fn start_synod(&self, nodes: usize, budget_bytes: Option<u64>) -> Result<Servers> {
        let flag = budget_bytes.map(|bytes| format!("--memory-budget={bytes}"));
        Servers::synod_with(self.synod, nodes, self.work.fresh("servers")?, flag.as_slice(), true)
    }

    /// Runs `measure`, fails if a node has exited, and deletes the servers' data.
    fn on<T>(
        &self,
        mut servers: Servers,
        measure: impl FnOnce(&Servers) -> Result<T>,
    ) -> Result<T> {
        let figures = measure(&servers);
        // A node's exit explains more than the errors that follow from it.
        let figures = servers.check().and(figures)?;
        drop(servers);
        // The sync keeps the cost of the deletion out of the next measurement.
        rustix::fs::syncfs(File::open(self.work.fresh("servers")?)?)?;
        Ok(figures)
    }
}

/// The size of every value, row and record.
const VALUE_BYTES: usize = 1000;
