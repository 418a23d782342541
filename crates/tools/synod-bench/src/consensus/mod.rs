//! Raft beside Paxos: throughput, outages after faults, and changes of the protocol under load.
//!
//! Every measurement gets a new cluster. The two protocols run one after the other, and their order
//! alternates from round to round, so that a slow minute of the machine affects both. Self-tuning is off,
//! except in `tuning.rs`.

mod acknowledged;
mod changes;
mod links;
mod nodes;
mod outages;
mod report;
pub mod tuning;
mod writers;

use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use synod_base::ConsensusProtocol;

use crate::kv::generator::{self, Concurrency};
use crate::kv::requests::{Load, Requests};
use crate::kv::{CONNECTIONS, WARM_UP};
use crate::targets::TARGET_LOAD;
use crate::work_dir::WorkDir;
use nodes::Setup;
use outages::HubLog;
use report::{Figure, Report};

#[derive(clap::Parser)]
#[command(after_help = "A smoke test:\n  \
    cargo xtask bench consensus --seconds 1 --rounds 1 --kills 1 --keys 1000 --changes 10")]
pub struct ConsensusOptions {
    /// Time per load, protocol and cluster size, over all rounds.
    #[arg(long, default_value_t = 9, value_parser = clap::value_parser!(u64).range(1..=3600))]
    seconds: u64,
    /// How often each measurement is repeated on a new cluster.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// Cluster sizes. Faults are not measured with two nodes, which tolerate none.
    #[arg(long, value_delimiter = ',', default_value = "1,3,5", value_name = "N,..",
        value_parser = clap::value_parser!(u8).range(1..=9))]
    nodes: Vec<u8>,
    /// Number of different keys in the loads.
    #[arg(long, default_value_t = 100_000,
        value_parser = clap::value_parser!(u32).range(1..=10_000_000))]
    keys: u32,
    /// Kills of the leader per round.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    kills: u32,
    /// Changes of the protocol, always on three nodes.
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    changes: u32,
    /// Only these measurements.
    #[arg(long, value_delimiter = ',', value_name = "WHAT,..")]
    only: Vec<Measurement>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
enum Measurement {
    /// Throughput and latency of puts and linearizable gets.
    Load,
    /// The outage after the leader is killed.
    Kill,
    /// The outage when only the links of one hub work.
    Partition,
    /// Changes of the protocol under load.
    Change,
}

impl ConsensusOptions {
    fn wants(&self, measurement: Measurement) -> bool {
        self.only.is_empty() || self.only.contains(&measurement)
    }
}

/// Measures, prints the tables and the targets, and returns the figures. Fails if a write was lost.
pub fn run(options: &ConsensusOptions, synod: &Path, work: &WorkDir) -> Result<Value> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let requests = Rc::new(Requests::new(options.keys, TARGET_LOAD.value_bytes as usize));
    let mut report = Report::default();
    for &nodes in &options.nodes {
        for round in 0..options.rounds {
            let mut setups = ConsensusProtocol::ALL.map(|protocol| Setup {
                synod,
                work,
                protocol,
                nodes: nodes.into(),
                tuning: "none",
            });
            if round % 2 == 1 {
                setups.reverse();
            }
            runtime.block_on(Box::pin(measure_round(options, setups, &requests, &mut report)))?;
        }
    }
    let ConsensusOptions { seconds, rounds, keys, kills, .. } = options;
    let (clients, value_bytes) = (TARGET_LOAD.clients, TARGET_LOAD.value_bytes);
    if !report.is_empty() {
        let each = *seconds as f64 / f64::from(*rounds);
        println!(
            "\n{clients} clients over {CONNECTIONS} connections, {keys} keys, {value_bytes}-byte \
             values; rounds: {rounds} of {each:.1} s; kills per round: {kills}"
        );
        print!("{report}");
    }
    let mut figures = json!({
        "seconds": seconds, "rounds": rounds, "keys": keys, "kills": kills,
        "comparison": report.json(),
    });
    if options.wants(Measurement::Change) {
        let setup =
            Setup { synod, work, protocol: ConsensusProtocol::Raft, nodes: 3, tuning: "none" };
        let changes = runtime.block_on(Box::pin(changes::measure(setup, options.changes)));
        let changes = changes.context("changing the protocol")?;
        print!("\n{changes}");
        ensure!(changes.lost == 0, "{} acknowledged writes were lost", changes.lost);
        figures["changes"] = changes.json();
    }
    Ok(figures)
}

/// Takes each measurement once with each of the two setups.
async fn measure_round(
    options: &ConsensusOptions,
    setups: [Setup<'_>; 2],
    requests: &Rc<Requests>,
    report: &mut Report,
) -> Result<()> {
    let nodes = setups[0].nodes;
    if options.wants(Measurement::Load) {
        for setup in setups {
            let measured = measure_loads(options, setup, requests, report).await;
            measured.with_context(|| format!("{setup}: load"))?;
        }
    }
    if options.wants(Measurement::Kill) && nodes != 2 {
        for setup in setups {
            let outages = outages::after_kills(setup, options.kills).await;
            for seconds in outages.with_context(|| format!("{setup}: killing the leader"))? {
                report.add(setup, Figure::Kill, seconds);
            }
        }
    }
    if options.wants(Measurement::Partition) && nodes > 2 {
        for (log, figure) in
            [(HubLog::Current, Figure::HubCurrent), (HubLog::Behind, Figure::HubBehind)]
        {
            for setup in setups {
                let outage = outages::in_partial_partition(setup, log).await;
                report.add(setup, figure, outage.with_context(|| format!("{setup}: partition"))?);
            }
        }
    }
    Ok(())
}

async fn measure_loads(
    options: &ConsensusOptions,
    setup: Setup<'_>,
    requests: &Rc<Requests>,
    report: &mut Report,
) -> Result<()> {
    let mut nodes = setup.start().await?;
    let endpoints = nodes.cluster.endpoints.clone();
    generator::fill(&endpoints, requests).await?;
    let concurrency =
        Concurrency { clients: TARGET_LOAD.clients as usize, connections: CONNECTIONS as usize };
    let times = (WARM_UP, Duration::from_secs(options.seconds) / options.rounds);
    for (load, figure) in [(Load::Put, Figure::Puts), (Load::Get, Figure::Gets)] {
        let outcome = generator::run(&endpoints, concurrency, requests, load, times).await;
        // A node's exit explains more than the errors that follow from it.
        report.add_load(setup, figure, &nodes.cluster.check().and(outcome)?)?;
    }
    Ok(())
}
