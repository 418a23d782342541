//! Latency of small gets and puts under background load: full scans, large responses that are never read,
//! and watches. Each system is measured in turn, on one node.

mod background;
mod probe;

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use fastrand::Rng;
use serde_json::{Value, json};
use synod_proto::etcdserverpb::{RequestOp, TxnRequest, TxnResponse, request_op};
use tokio::task::{JoinSet, LocalSet};

use super::cluster::{Cluster, System};
use super::grpc::{Connection, frame};
use super::requests::{Requests, put};
use super::{LoadOptions, systems};
use crate::table::{Table, megabytes};
use crate::work_dir::WorkDir;
use background::BackgroundLoad;
use probe::Latencies;

/// Measures, prints a table, and returns the figures.
pub fn run(options: &LoadOptions, synod: &Path, work: &WorkDir) -> Result<Value> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let headings = ["while", "system", "get p50", "p99", "max", "put p50", "p99", "max", "memory"];
    let mut table = Table::new(2, &headings);
    let mut figures = Vec::new();
    for (system, program) in systems(options, synod)? {
        let cluster = Cluster::start(system, &program, 1, options.transport(), work)?;
        let measured = LocalSet::new().block_on(&runtime, measure(options, system, cluster));
        for situation in measured.with_context(|| system.name())? {
            table.row(situation.row(system));
            figures.push(situation.json(system));
        }
    }
    let LoadOptions { keys, value_bytes, .. } = options;
    println!("\none node, {keys} keys, {value_bytes}-byte values");
    print!("{table}");
    Ok(json!({ "keys": keys, "value_bytes": value_bytes, "situations": figures }))
}

/// What it was like while something went on.
struct Situation {
    name: String,
    latencies: Option<Latencies>,
    max_resident_bytes: u64,
    took: Duration,
}

async fn measure(
    options: &LoadOptions,
    system: System,
    mut cluster: Cluster,
) -> Result<Vec<Situation>> {
    // A key that a get finds, for those who wait until the node serves.
    let few = Requests::new(1, 1);
    cluster.serves(&few).await?;
    let mut situations = Vec::new();
    let mut note = |name: String, latencies, took: Duration, cluster: &Cluster| {
        let max_resident_bytes = cluster.max_resident_bytes().into_iter().sum();
        let situation = Situation { name, latencies, max_resident_bytes, took };
        eprintln!("bench: {}", situation.row(system).join("  "));
        situations.push(situation);
    };
    let begun = Instant::now();
    fill(&cluster, options).await?;
    note("filled".into(), None, begun.elapsed(), &cluster);
    let begun = Instant::now();
    cluster.kill_and_start()?;
    cluster.serves(&few).await?;
    note("killed and started".into(), None, begun.elapsed(), &cluster);
    let held = Duration::from_secs(options.seconds);
    for background_load in BackgroundLoad::ALL {
        cluster.reset_max_resident_bytes();
        let endpoint = cluster.endpoints[0];
        let begun = Instant::now();
        let others =
            background_load.begin(endpoint, options).await.context(background_load.name())?;
        let latencies = probe::measure_latencies(endpoint, options.keys, held)
            .await
            .context(background_load.name())?;
        cluster.check()?;
        let name = format!("{}{}", background_load.name(), others.achieved());
        note(name, Some(latencies), begun.elapsed(), &cluster);
        drop(others);
        tokio::time::sleep(PAUSE).await;
    }
    Ok(situations)
}

/// Puts every key once, by transactions of which a few are under way.
async fn fill(cluster: &Cluster, options: &LoadOptions) -> Result<()> {
    let per_txn = (TXN_BYTES / (options.value_bytes + 64)).clamp(1, 100);
    let connection = Connection::open(cluster.endpoints[0]).await?;
    let mut under_way = JoinSet::new();
    for first in (0..options.keys).step_by(per_txn as usize) {
        let end = options.keys.min(first + per_txn);
        let mut random = Rng::with_seed(u64::from(first));
        let operation = |number| {
            let put = put(number, options.value_bytes as usize, &mut random);
            RequestOp { request: Some(request_op::Request::RequestPut(put)) }
        };
        let success = (first..end).map(operation).collect();
        let txn = frame(&TxnRequest { success, ..TxnRequest::default() });
        let mut connection = connection.clone();
        under_way.spawn_local(async move {
            let method = connection.method("/etcdserverpb.KV/Txn");
            connection.call::<TxnResponse>(&method, txn).await.map(drop)
        });
        while under_way.len() >= FILLS_IN_FLIGHT {
            under_way.join_next().await.context("there are some")??.context("filling")?;
        }
    }
    while let Some(filled) = under_way.join_next().await {
        filled?.context("filling")?;
    }
    Ok(())
}

impl Situation {
    fn row(&self, system: System) -> Vec<String> {
        let mut cells = vec![self.name.clone(), system.name().to_owned()];
        match &self.latencies {
            Some(latencies) => cells.extend(latencies.cells()),
            None => cells[0] = format!("{} in {:.1} s", self.name, self.took.as_secs_f64()),
        }
        cells.resize(8, String::new());
        cells.push(megabytes(self.max_resident_bytes));
        cells
    }

    fn json(&self, system: System) -> Value {
        json!({
            "while": self.name,
            "system": system.name(),
            "felt": self.latencies.as_ref().map(Latencies::json),
            "max_resident_bytes": self.max_resident_bytes,
            "seconds": self.took.as_secs_f64(),
        })
    }
}

/// Puts in one transaction have at most so many bytes together: well below etcd's limit.
const TXN_BYTES: u32 = 1024 * 1024;
const FILLS_IN_FLIGHT: usize = 8;
/// Between two situations, for what goes on behind the first.
const PAUSE: Duration = Duration::from_secs(3);
