//! Which of a node's threads limits small writes on a machine with many cores.
//!
//! A stage that runs on one thread cannot use more than a second of CPU time per second. So the
//! stage that spends most on a write gives an upper bound of the rate, at the batch sizes of this
//! run.

mod loads;
mod usage;

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use clap::{ValueEnum, value_parser};
use serde_json::{Map, Value, json};
use synod_base::thread_times::ThreadKind;

use crate::redis::servers::Servers;
use crate::table::Table;
use crate::work_dir::WorkDir;
use loads::{CLIENTS, Load, VALUE_BYTES};
use usage::Usage;

/// The loads, and the threads of the node.
#[derive(clap::Parser)]
pub struct CoreOptions {
    /// Only these loads.
    #[arg(long, value_delimiter = ',', value_name = "LOAD,..")]
    only: Vec<Load>,
    /// The time of each load.
    #[arg(long, default_value_t = 6, value_parser = value_parser!(u64).range(1..=600))]
    seconds: u64,
    /// The node's network threads [default: half the cores, and at least 4]
    #[arg(long, value_name = "N", value_parser = value_parser!(u8).range(1..))]
    network_threads: Option<u8>,
    /// The node's partition threads [default: the cores, and at least 8]
    #[arg(long, value_name = "N", value_parser = value_parser!(u8).range(1..=64))]
    partition_threads: Option<u8>,
}

/// One load's run.
struct Measured {
    writes: f64,
    elapsed: Duration,
    usage: Usage,
}

/// Measures each load on a new node, prints two tables, and returns the figures.
pub fn run(options: &CoreOptions, synod: &Path, work: &WorkDir) -> Result<Value> {
    let cores = std::thread::available_parallelism()?.get();
    let network = options.network_threads.map_or((cores / 2).clamp(4, 255), usize::from);
    let partition = options.partition_threads.map_or(cores.clamp(8, 64), usize::from);
    let flags =
        [format!("--network-threads={network}"), format!("--partition-threads={partition}")];
    let mut loads = Load::value_variants().to_vec();
    loads.retain(|load| options.only.is_empty() || options.only.contains(load));
    let mut all = Vec::new();
    for load in loads {
        eprintln!("bench: {}", load.name());
        let mut node = Servers::synod_without_table(synod, 1, work.fresh("cores")?, &flags, false)?;
        let measured = measure(load, &node, Duration::from_secs(options.seconds));
        node.check()?;
        all.push((load, measured.context(load.name())?));
    }
    println!(
        "\none node with {network} network and {partition} partition threads on {cores} cores; \
         {CLIENTS} clients write {VALUE_BYTES} bytes each time"
    );
    Ok(report(&all))
}

fn measure(load: Load, node: &Servers, time: Duration) -> Result<Measured> {
    let mut write = load.prepare(node)?;
    write(WARM_UP)?;
    let (before, started_at) = (Usage::read(node.process_id(0))?, Instant::now());
    let writes = write(time)? as f64;
    let elapsed = started_at.elapsed();
    Ok(Measured { writes, elapsed, usage: Usage::read(node.process_id(0))?.since(&before) })
}

fn report(all: &[(Load, Measured)]) -> Value {
    let headings = ["load", "bound by", "upper bound", "writes/s", "CPU/write", "loop/write"];
    let mut rates = Table::new(2, &headings);
    let mut shares = Table::new(1, &[&["load"], &KINDS.map(ThreadKind::name)[..]].concat());
    let mut figures = Vec::new();
    for (load, Measured { writes, elapsed, usage }) in all {
        let (stage, stage_cpu) = usage.busiest_serial_stage(load.partitions());
        let [rate, bound] = [*elapsed, stage_cpu].map(|time| writes / time.as_secs_f64());
        let [cpu, event_loop] =
            [usage.total, usage.of(ThreadKind::Loop)].map(|cpu| cpu.as_secs_f64() * 1e6 / writes);
        rates.row(vec![
            load.name().into(),
            stage.name().into(),
            format!("{bound:.0}"),
            format!("{rate:.0}"),
            format!("{cpu:.1} µs"),
            format!("{event_loop:.1} µs"),
        ]);
        let (mut row, mut by_kind) = (vec![load.name().to_owned()], Map::new());
        for kind in KINDS {
            let share = usage.of(kind).div_duration_f64(usage.total);
            row.push(format!("{:.0} %", share * 100.0));
            by_kind.insert(kind.name().into(), share.into());
        }
        shares.row(row);
        figures.push(json!({
            "load": load.name(), "per_second": rate, "cpu_us": cpu, "loop_us": event_loop,
            "bound_per_second": bound, "bound_by": stage.name(), "shares": by_kind,
        }));
    }
    println!("{rates}\nshares of the node's CPU time\n{shares}");
    println!(
        "The upper bound is calculated: the writes per second of CPU time of the busiest serial \
         stage.\nIt ignores the disk and locks. The clients run on one thread of this machine."
    );
    figures.into()
}

/// A single node without the gateway's and MySQL's ports uses no others.
const KINDS: [ThreadKind; 7] = [
    ThreadKind::Loop,
    ThreadKind::Wal,
    ThreadKind::Engine,
    ThreadKind::Partition,
    ThreadKind::Network,
    ThreadKind::Background,
    ThreadKind::Other,
];
const WARM_UP: Duration = Duration::from_secs(1);
