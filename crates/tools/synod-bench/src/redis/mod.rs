//! Redis's protocol beside a redis-server that syncs every write: the same generator and disk, in turns.
//!
//! A run is: one system on fresh folders, each case in turn; then the same with the others, so that none
//! pays for what another does in the background. The order alternates. Ratios are of runs, and are to the
//! Redis with as many servers.

pub mod cases;
pub mod client;
mod memory;
pub mod moving;
pub mod servers;
pub mod writes;

use std::fmt;
use std::path::Path;

use anyhow::{Context, Result};
use clap::ValueEnum;
use serde_json::{Value, json};

use super::peers::redis_server;
use super::statistics::Spread;
use super::table::Table;
use super::targets::OVER_REDIS;
use super::work_dir::{WorkDir, installed};
use cases::{CONNECTIONS, Case, Figures, KEYS};
use servers::Servers;

/// The load.
#[derive(clap::Parser)]
pub struct RedisOptions {
    /// Runs of each system.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    runs: u32,
    /// About how long a case takes in each run.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=60))]
    seconds: u32,
    /// Cluster sizes.
    #[arg(long, value_delimiter = ',', default_value = "1,3", value_name = "N,..",
        value_parser = clap::value_parser!(u8).range(1..=9))]
    nodes: Vec<u8>,
    /// Only these cases.
    #[arg(long, value_delimiter = ',', value_name = "CASE,..")]
    only: Vec<Case>,
    /// Only memory and disk per key.
    #[arg(long, conflicts_with = "only")]
    only_memory: bool,
}

/// Who is measured, and with how many nodes.
#[derive(Clone, Copy, PartialEq)]
enum System {
    Redis(u8),
    Synod(u8),
}

impl System {
    fn start(self, synod: &Path, work: &WorkDir) -> Result<Servers> {
        match self {
            System::Redis(nodes) => Servers::redis(nodes.into(), work),
            System::Synod(nodes) => Servers::synod(synod, nodes.into(), work),
        }
    }

    fn peer(self) -> System {
        let (System::Redis(nodes) | System::Synod(nodes)) = self;
        System::Redis(nodes)
    }

    /// One run.
    fn measure(
        self,
        cases: &[Case],
        seconds: f64,
        synod: &Path,
        work: &WorkDir,
    ) -> Result<Vec<(Case, System, Figures)>> {
        let mut servers = self.start(synod, work)?;
        let measure = |&case: &Case| {
            let figures = case.measure(&servers, seconds);
            servers.check()?;
            Ok((case, self, figures.with_context(|| format!("{self}: {}", case.name()))?))
        };
        cases.iter().map(measure).collect()
    }
}

impl fmt::Display for System {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            System::Redis(1) => f.write_str(redis_server().0),
            System::Redis(nodes) => write!(f, "{}, {} replicas", redis_server().0, nodes - 1),
            System::Synod(1) => write!(f, "synod"),
            System::Synod(nodes) => write!(f, "synod, {nodes} nodes"),
        }
    }
}

/// Why nothing can be measured here, if so.
pub fn missing_prerequisite() -> Option<String> {
    let missing =
        ["redis-server", "redis-benchmark"].into_iter().find(|name| installed(name).is_none())?;
    Some(format!("{missing} is not installed (Debian package redis-server)"))
}

/// Measures, prints tables, and returns the figures.
pub fn run(options: &RedisOptions, synod: &Path, work: &WorkDir) -> Result<Value> {
    let speed = (!options.only_memory).then(|| speed(options, synod, work)).transpose()?;
    let memory = options.only.is_empty().then(|| memory::run(synod, work)).transpose()?;
    Ok(json!({ "speed": speed, "memory": memory }))
}

fn speed(options: &RedisOptions, synod: &Path, work: &WorkDir) -> Result<Value> {
    let mut cases = Case::value_variants().to_vec();
    cases.retain(|case| options.only.is_empty() || options.only.contains(case));
    // The machine's speed drifts, so the systems that are compared run next to each other.
    let mut systems = Vec::new();
    for &nodes in &options.nodes {
        systems.extend([System::Redis(nodes), System::Synod(nodes)]);
    }
    let (mut order, mut measured) = (systems.clone(), Vec::new());
    for run in 1..=options.runs {
        for &system in &order {
            eprintln!("bench: run {run} of {}: {system}", options.runs);
            measured.extend(system.measure(&cases, options.seconds.into(), synod, work)?);
        }
        order.reverse();
    }
    println!("\n{CONNECTIONS} connections, {KEYS} keys, medians of {} runs", options.runs);
    println!(
        "{} has appendfsync always, and does not wait for its replicas; CPU is of all nodes",
        redis_server().0
    );
    report(&cases, &systems, &measured).context("nothing was measured")
}

fn report(
    cases: &[Case],
    systems: &[System],
    measured: &[(Case, System, Figures)],
) -> Option<Value> {
    let mut table = Table::new(2, &["case", "system", "requests/s", "p99", "CPU/request", "ratio"]);
    let mut figures = Vec::new();
    for &case in cases {
        let runs = |system| {
            measured.iter().filter(move |run| (run.0, run.1) == (case, system)).map(|run| &run.2)
        };
        for &system in systems {
            let rate = Spread::of(runs(system).map(|run| run.per_second))?;
            let p99 = Spread::of(runs(system).map(|run| run.p99_milliseconds))?;
            let cpu = Spread::of(runs(system).map(|run| run.cpu_microseconds))?;
            let pairs = runs(system).zip(runs(system.peer()));
            let ratio = Spread::of(pairs.map(|(run, redis)| run.per_second / redis.per_second))?;
            let mut row = vec![
                case.name().to_owned(),
                system.to_string(),
                format!("{:.0}", rate.median),
                format!("{:.2} ms", p99.median),
                format!("{:.1} µs", cpu.median),
            ];
            match system {
                System::Redis(_) => {}
                System::Synod(_) => {
                    row.extend([ratio.to_string(), OVER_REDIS.verdict(ratio.median)])
                }
            }
            table.row(row);
            figures.push(json!({
                "case": case.name(), "system": system.to_string(), "per_second": rate.json(),
                "p99_milliseconds": p99.json(), "ratio": ratio.json(),
                "cpu_microseconds": cpu.json(),
            }));
        }
    }
    print!("{table}");
    Some(json!(figures))
}
