//! The highest rates of the features whose whole load is on one partition or one node.
//!
//! The clients share the machine with the nodes, so each rate comes with the CPU time of the busiest node.

pub mod calls;
mod site_link;
mod tasks;

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Result;
use clap::{ValueEnum, value_parser};
use serde_json::{Value, json};

use crate::redis::servers::Servers;
use crate::table::Table;
use crate::work_dir::WorkDir;

/// What to measure, and with which load.
#[derive(clap::Parser)]
pub struct CeilingOptions {
    /// The parts to run.
    #[arg(long, value_delimiter = ',', value_name = "PART,..")]
    #[arg(default_value = "groups,files,site-link,queue,queues,partitioned-queue")]
    parts: Vec<Part>,
    /// The nodes of each cluster.
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u8).range(1..=30))]
    nodes: u8,
    /// The operations of each part.
    #[arg(long, default_value_t = 100_000, value_parser = value_parser!(u32).range(1000..))]
    operations: u32,
    /// The partitions of `partitioned-queue`.
    #[arg(long, default_value_t = 6, value_parser = value_parser!(u32).range(1..=64))]
    partitions: u32,
}

#[derive(Clone, Copy, ValueEnum)]
enum Part {
    /// Offset commits of 128 consumer groups.
    Groups,
    /// Files of 100 bytes, which are stored in the index.
    Files,
    /// Changed keys that another site merges.
    SiteLink,
    /// Tasks of one queue, which eight workers run.
    Queue,
    /// The same with a queue for each worker.
    Queues,
    /// The same with one queue that has partitions.
    PartitionedQueue,
}

/// What a load has cost.
struct Usage {
    elapsed: Duration,
    /// By node.
    cpu: Vec<Duration>,
}

/// Measures each part on a new cluster, prints a table, and returns the figures.
pub fn run(options: &CeilingOptions, synod: &Path, work: &WorkDir) -> Result<Value> {
    let (nodes, count) = (usize::from(options.nodes), options.operations);
    let start = || Servers::synod_with(synod, nodes, work.fresh("ceilings")?, &[], true);
    let mut table = Table::new(1, &["load", "per second", "CPU, busiest node", "CPU, all nodes"]);
    let mut figures = Vec::new();
    for part in &options.parts {
        let (name, usage) = match part {
            Part::Groups => ("offset commits", calls::commit_offsets(&start()?, count)?),
            Part::Files => ("small files", calls::put_files(&start()?, count)?),
            Part::SiteLink => ("merged keys", site_link::merge(synod, nodes, work, count)?),
            Part::Queue => ("tasks, one queue", tasks::run(&start()?, 1, 0, count)?),
            Part::Queues => ("tasks, 8 queues", tasks::run(&start()?, tasks::WORKERS, 0, count)?),
            Part::PartitionedQueue => {
                ("tasks, partitioned", tasks::run(&start()?, 1, options.partitions, count)?)
            }
        };
        let rate = f64::from(count) / usage.elapsed.as_secs_f64();
        let each = usage.cpu.iter().map(|cpu| cpu.as_secs_f64() * 1e6 / f64::from(count));
        let (busiest, all) = (each.clone().fold(0.0, f64::max), each.sum::<f64>());
        table.row(vec![
            name.into(),
            format!("{rate:.0}"),
            format!("{busiest:.0} µs"),
            format!("{all:.0} µs"),
        ]);
        figures.push(json!({
            "load": name, "per_second": rate, "busiest_node_cpu_us": busiest, "cpu_us": all,
        }));
    }
    println!("\n{count} operations each; nodes: {nodes}\n{table}");
    Ok(figures.into())
}

impl Usage {
    fn of(servers: &Servers, load: &mut dyn FnMut() -> Result<()>) -> Result<Usage> {
        let (before, started_at) = (servers.cpu_by_node(), Instant::now());
        load()?;
        let cpu = servers.cpu_by_node().into_iter().zip(before).map(|(now, then)| now - then);
        Ok(Usage { elapsed: started_at.elapsed(), cpu: cpu.collect() })
    }
}
