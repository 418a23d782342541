//! Self-tuning beside fixed timeouts, on two clusters of three nodes.
//!
//! Both clusters run at the same time, so that they meet the same stalls of the machine.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use serde_json::{Value, json};
use synod_base::ConsensusProtocol;
use tokio::time::sleep;
use tokio::try_join;

use super::nodes::{Nodes, Setup};
use super::outages::{Lost, after_kills, after_silence};
use super::writers::Writers;
use crate::statistics::Spread;
use crate::work_dir::{WorkDir, output};

#[derive(clap::Parser)]
pub struct TuningOptions {
    /// Run Paxos instead of Raft.
    #[arg(long)]
    paxos: bool,
    /// Kills of the leader.
    #[arg(long, default_value_t = 50)]
    kills: u32,
    /// Idle time before the remaining measurements, in which the timeout can fall.
    #[arg(long, default_value_t = 310)]
    settle_seconds: u64,
    /// How often the leader's links are cut.
    #[arg(long, default_value_t = 15)]
    cuts: u32,
    /// Time for which elections are counted, with 16 writers per cluster and four busy threads per core.
    #[arg(long, default_value_t = 120, value_parser = clap::value_parser!(u64).range(..=86_400))]
    load_seconds: u64,
}

/// Measures, prints the results, and returns them.
pub fn run(options: &TuningOptions, synod: &Path, work: &WorkDir) -> Result<Value> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let protocol = if options.paxos { ConsensusProtocol::Paxos } else { ConsensusProtocol::Raft };
    let second = WorkDir::new(Some(&work.fresh("tuned")?))?;
    let fixed = Setup { synod, work, protocol, nodes: 3, tuning: "none" };
    let tuned = Setup { work: &second, tuning: "all", ..fixed };
    runtime.block_on(Box::pin(measure(options, fixed, tuned)))
}

async fn measure(options: &TuningOptions, fixed: Setup<'_>, tuned: Setup<'_>) -> Result<Value> {
    let TuningOptions { kills, cuts, load_seconds, .. } = *options;
    let killed =
        compare("killed", try_join!(after_kills(fixed, kills), after_kills(tuned, kills))?);

    let synod = tuned.synod;
    let (mut fixed, fixed_links) = fixed.start_with_links().await?;
    let (mut tuned, tuned_links) = tuned.start_with_links().await?;
    let mut one_way = json!({});
    for (name, lost) in [("only sends", Lost::Incoming), ("only receives", Lost::Outgoing)] {
        let outages = try_join!(
            after_silence(&fixed, &fixed_links, lost, cuts),
            after_silence(&tuned, &tuned_links, lost, cuts)
        )?;
        one_way[name] = json!(check_one_way(name, outages));
    }
    sleep(Duration::from_secs(options.settle_seconds)).await;
    print_status(synod, &tuned)?;
    let silent = try_join!(
        after_silence(&fixed, &fixed_links, Lost::All, cuts),
        after_silence(&tuned, &tuned_links, Lost::All, cuts)
    )?;
    let silent = compare("silent", silent);
    print_status(synod, &tuned)?;

    let until = Instant::now() + Duration::from_secs(load_seconds);
    for _ in 0..BUSY_THREADS_PER_CORE * std::thread::available_parallelism()?.get() {
        std::thread::spawn(move || {
            while Instant::now() < until {
                std::hint::spin_loop();
            }
        });
    }
    let (of_fixed, of_tuned) =
        try_join!(elections(&mut fixed, until), elections(&mut tuned, until))?;
    println!("elections in {load_seconds} s of overload: fixed {of_fixed}, tuned {of_tuned}");
    print_status(synod, &tuned)?;
    let elections = json!({ "fixed": of_fixed, "tuned": of_tuned });
    Ok(json!({ "killed": killed, "silent": silent, "one_way": one_way, "elections": elections }))
}

fn compare(failure: &str, (fixed, tuned): (Vec<f64>, Vec<f64>)) -> Option<Value> {
    let samples = json!({ "fixed": fixed, "tuned": tuned });
    let (fixed, tuned) = (Spread::of(fixed)?, Spread::of(tuned)?);
    let ratio = tuned.median / fixed.median;
    let verdict = if ratio <= 0.5 { "met" } else { "NOT MET" };
    println!("outage, leader {failure}: fixed {fixed} s, tuned {tuned} s");
    println!("  ratio {ratio:.2}, target 0.5: {verdict}");
    Some(json!({ "fixed": fixed.json(), "tuned": tuned.json(), "samples": samples }))
}

fn check_one_way(failure: &str, (fixed, tuned): (Vec<f64>, Vec<f64>)) -> Option<Value> {
    let verdict = if tuned.iter().all(|seconds| *seconds <= 1.5) { "met" } else { "NOT MET" };
    let (fixed, tuned) = (Spread::of(fixed)?, Spread::of(tuned)?);
    println!("outage, leader {failure}: fixed {fixed} s, tuned {tuned} s");
    println!("  target 1.5 s for each: {verdict}");
    Some(json!({ "fixed": fixed.json(), "tuned": tuned.json() }))
}

async fn elections(nodes: &mut Nodes, until: Instant) -> Result<u64> {
    let term =
        async || anyhow::Ok(nodes.clients[nodes.leader().await?].endpoint_status(0).await?.term.0);
    let before = term().await?;
    let writers = Writers::start(&nodes.cluster.endpoints, WRITERS, Duration::ZERO);
    tokio::time::sleep_until(until.into()).await;
    writers.outage(Instant::now()).await.context("no write succeeds")?;
    let after = term().await?;
    nodes.cluster.check()?;
    Ok(after - before)
}

fn print_status(synod: &Path, nodes: &Nodes) -> Result<()> {
    let endpoint = nodes.cluster.endpoints[0].address.to_string();
    let table = output(Command::new(synod).args(["status", "--tuning", "--endpoints", &endpoint]))?;
    eprint!("{}", String::from_utf8_lossy(&table));
    Ok(())
}

const BUSY_THREADS_PER_CORE: usize = 4;
const WRITERS: usize = 16;
