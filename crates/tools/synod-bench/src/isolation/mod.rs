//! Whether slow Redis commands delay coordination or cause elections.
//!
//! Redis clients run `KEYS`, `SORT` and scripts on threads of their own (`commands`), while the main thread
//! times etcd puts and lease renewals on every node and holds a lock (`probes`). Terms are read before and
//! after the load, so an election counts even if the same node wins it.

mod commands;
pub mod probes;
pub mod samples;

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::{Map, Value, json};
use synod_client::{Remote, RemoteOptions};
use synod_tables::Tables;
use tokio::time::sleep;

use crate::partitions::{print_target, retry, settled};
use crate::redis::servers::Servers;
use crate::table::{Table, milliseconds};
use crate::work_dir::WorkDir;
use probes::{HeldLock, LOCK_TTL_SECONDS};
use samples::Samples;

#[derive(clap::Parser)]
pub struct IsolationOptions {
    /// Cluster size.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..=9))]
    nodes: u8,
    /// Number of Redis keys.
    #[arg(long, default_value_t = 300_000, value_parser = clap::value_parser!(u32).range(1..))]
    keys: u32,
    /// How long the Redis clients start new commands. The measurement ends with their last reply.
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..=3600))]
    seconds: u64,
}

/// Measures, prints the table and the targets, and returns the figures.
pub fn run(options: &IsolationOptions, synod: &Path, work: &WorkDir) -> Result<Value> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut servers = Servers::synod(synod, options.nodes.into(), work)?;
    let figures = runtime.block_on(Box::pin(measure(options, &servers)));
    // A node's exit explains more than the errors that follow from it.
    servers.check().and(figures)
}

async fn measure(options: &IsolationOptions, servers: &Servers) -> Result<Value> {
    let mut nodes = Vec::new();
    for address in &servers.etcd_addresses {
        nodes.push(Remote::new(&[address.to_string()], RemoteOptions::default())?);
    }
    // The first leader of a new table may still hand over to the preferred one.
    settled(&nodes[0], nodes.len()).await?;
    commands::fill(servers.port_of_leader()?, options.keys).context("writing the keys")?;
    settled(&nodes[0], nodes.len()).await?;
    let (idle, ()) = probes::during(&nodes, sleep(IDLE)).await?;

    let before = retry(async || Terms::read(&nodes).await).await?;
    let lock = HeldLock::acquire(&nodes[0]).await?;
    let start = Instant::now();
    let load = commands::run(&servers.ports, Duration::from_secs(options.seconds));
    let (loaded, commands) = probes::during(&nodes, load).await?;
    let seconds = start.elapsed().as_secs_f64();
    let after = retry(async || Terms::read(&nodes).await).await?;
    let is_kept = retry(async || lock.is_kept(&nodes[0]).await).await?;

    let (clients, keys) = (commands::CLIENTS, options.keys);
    println!("\n{clients} Redis clients, {keys} keys, {seconds:.1} s; nodes: {}", nodes.len());
    let probed = [("etcd put", &loaded.puts), ("lease renewal", &loaded.renewals)];
    let mut rows = vec![("etcd put, idle", &idle.puts), ("lease renewal, idle", &idle.renewals)];
    rows.extend(probed);
    rows.extend(commands.iter().map(|(name, samples)| (*name, samples)));
    let requests = report(&rows);
    for (name, samples) in probed {
        let (longest, errors) = (samples.percentile(100), samples.error_count());
        let found = format!("{}, {errors} errors", milliseconds(longest));
        let is_met = longest <= MAX_LATENCY && errors == 0;
        print_target(&format!("every {name} within {MAX_LATENCY:?}"), &found, is_met);
    }
    let coordination = after.coordination.abs_diff(before.coordination);
    let redis = after.partitions.abs_diff(before.partitions);
    for (name, terms) in [("coordination", coordination), ("the Redis partitions", redis)] {
        let target = format!("no leader change in {name}");
        print_target(&target, &format!("{terms} new terms"), terms == 0);
    }
    let target = format!("a lock with a {LOCK_TTL_SECONDS} s lease is kept");
    print_target(&target, if is_kept { "kept" } else { "lost" }, is_kept);
    Ok(json!({
        "nodes": nodes.len(), "keys": keys, "took_s": seconds, "requests": requests,
        "new_terms": { "coordination": coordination, "redis": redis }, "lock_kept": is_kept,
    }))
}

/// Prints the latencies and errors of each kind of request, and returns them as JSON.
fn report(rows: &[(&str, &Samples)]) -> Map<String, Value> {
    let mut table = Table::new(1, &["request", "count", "median", "p99", "longest", "errors"]);
    for &(name, samples) in rows {
        table.row([name.to_owned()].into_iter().chain(samples.cells()).collect());
    }
    print!("{table}");
    for (name, samples) in rows {
        for (message, count) in &samples.errors {
            println!("{name}: {count} x {message}");
        }
    }
    rows.iter().map(|&(name, samples)| (name.to_owned(), samples.json())).collect()
}

/// Raft terms. Every leader change raises one.
struct Terms {
    coordination: u64,
    /// The sum over all partitions.
    partitions: u64,
}

impl Terms {
    /// Fails while a node does not respond or a partition has no leader.
    async fn read(nodes: &[Remote]) -> Result<Terms> {
        let mut terms = Terms { coordination: 0, partitions: 0 };
        let overview = nodes[0].overview().await?;
        ensure!(overview.surveys.len() == nodes.len(), "a node does not report its replicas");
        for (group, status) in overview.group_statuses() {
            ensure!(status.report.leads, "{group:?} has no leader");
            terms.partitions += status.report.applied.term.0;
        }
        for node in nodes {
            terms.coordination = terms.coordination.max(node.endpoint_status(0).await?.term.0);
        }
        Ok(terms)
    }
}

const MAX_LATENCY: Duration = Duration::from_millis(100);

/// Duration of the baseline without Redis load, which shows the stalls of the machine itself.
const IDLE: Duration = Duration::from_secs(2);
