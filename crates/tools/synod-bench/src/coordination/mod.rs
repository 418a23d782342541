//! Counters and locks on one node, beside the same on an etcd with the recipes of its Go client; ids and
//! tasks a second, the tasks beside the same queue on that etcd.

mod peer;
mod workloads;

use std::path::Path;

use anyhow::Result;
use serde_json::{Value, json};

use super::kv::cluster::{Cluster, System};
use super::kv::grpc::Transport;
use super::table::Table;
use super::work_dir::WorkDir;
use peer::Peer;
use workloads::Workload;

/// The load.
#[derive(clap::Args)]
pub struct CoordinationOptions {
    /// Time for each of them.
    #[arg(
        long,
        value_name = "SECONDS",
        default_value_t = 5,
        value_parser = clap::value_parser!(u64).range(1..=600)
    )]
    coordination_seconds: u64,
    /// Pairs of runs, Synod and the other.
    #[arg(
        long,
        value_name = "N",
        default_value_t = 3,
        value_parser = clap::value_parser!(u32).range(1..=20)
    )]
    coordination_runs: u32,
}

/// Measures, prints a table, and returns the figures.
pub fn run(options: &CoordinationOptions, synod: &Path, work: &WorkDir) -> Result<Value> {
    let seconds = options.coordination_seconds as f64;
    let etcd = crate::peers::etcd();
    let peer = etcd.as_ref().and_then(|_| Peer::build(work));
    if peer.is_none() {
        println!("bench: without an etcd, Go and its packages (`.ci/install bench`): Synod alone");
    }
    let mut table = Table::new(1, &["work", "synod", "other", "ratio", "target"]);
    let mut figures = Vec::new();
    for load in Workload::ALL {
        let (mut ours, mut theirs) = (Vec::new(), Vec::new());
        for _ in 0..options.coordination_runs {
            let node = Cluster::start(System::Synod, synod, 1, Transport::Plain, work)?;
            ours.push(load.run(node.endpoints[0].address, seconds)?);
            drop(node);
            if let (Some(etcd), Some(peer)) = (&etcd, &peer)
                && load.has_peer()
            {
                let node = Cluster::start(System::Etcd, etcd, 1, Transport::Plain, work)?;
                theirs.push(load.run_peer(peer, node.endpoints[0].address, seconds)?);
            }
        }
        let mut ratios: Vec<f64> =
            ours.iter().zip(&theirs).map(|(ours, other)| ours / other).collect();
        let (ours, theirs, ratio) = (median(&mut ours), median(&mut theirs), median(&mut ratios));
        let rate = |rate: Option<f64>| rate.map_or_else(String::new, |rate| format!("{rate:.0}/s"));
        eprintln!("bench: {}: {} {}", load.name(), rate(ours), rate(theirs));
        table.row(vec![
            load.name().to_owned(),
            rate(ours),
            rate(theirs),
            ratio.map_or_else(String::new, |ratio| format!("{ratio:.2}")),
            load.verdict(ours, ratio),
        ]);
        figures
            .push(json!({ "work": load.name(), "synod": ours, "other": theirs, "ratio": ratio }));
    }
    println!("\none node, {} runs of {seconds} s each", options.coordination_runs);
    print!("{table}");
    Ok(json!(figures))
}

fn median(values: &mut [f64]) -> Option<f64> {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied()
}
