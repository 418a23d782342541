//! Four bulk loads at once on three nodes with a small memory budget, while a client holds a lock.
//!
//! A node's exit or a failed load is an error.

use std::thread;

use anyhow::{Context, Result};
use synod_client::{Remote, RemoteOptions};
use tokio::sync::oneshot;

use super::held_lock::{HeldLock, LOCK_TTL_SECONDS};
use super::report::{Report, Row};
use super::{Bench, bulk};
use crate::kafka::generator::Action;
use crate::partitions::{retry, settled};
use crate::redis::servers::Servers;
use crate::table::megabytes;
use crate::targets::{NODE_MEMORY_OVER_BUDGET, Target};

pub fn measure(bench: &Bench<'_>) -> Result<Report> {
    let servers = bench.start_synod(NODES, Some(BUDGET_BYTES))?;
    let rows = bench.on(servers, |servers| load(bench, servers))?;
    let workload = format!(
        "{} MB in four equal loads at once on {NODES} nodes; no node exited",
        10 * bench.options.megabytes
    );
    Ok(Report { workload, peer: "budget", rows })
}

fn load(bench: &Bench<'_>, servers: &Servers) -> Result<Vec<Row>> {
    let Bench { synod, work, runtime, .. } = bench;
    let (nodes, count) = (&servers.etcd_addresses, 10 * bench.value_count() / 4);
    let produce = bulk::producer(servers.kafka_addresses[0], work)?;
    let _context = runtime.enter();
    let endpoints = Vec::from_iter(nodes.iter().map(ToString::to_string));
    let client = Remote::new(&endpoints, RemoteOptions::default())?;
    runtime.block_on(settled(&client, NODES))?;
    let lock = runtime.block_on(HeldLock::acquire(&client))?;
    let rates = thread::scope(|scope| {
        let loads = [
            ("Redis keys", spawn(scope, || bulk::load_keys(servers.ports[0], 0..count, work))),
            ("rows", spawn(scope, || bulk::import_rows(synod, nodes[1], count, work))),
            ("records", spawn(scope, || produce(Action::Fill { records: count }))),
            ("files", spawn(scope, || bulk::upload_files(nodes[2], count))),
        ];
        // The runtime renews the lease while it waits.
        loads.map(|(name, rate)| (name, runtime.block_on(rate)))
    });
    let is_kept = runtime.block_on(retry(async || lock.is_kept(&client).await))?;
    let peak_bytes = servers.max_resident_bytes();
    let mut rows = Vec::new();
    for (name, rate) in rates {
        let rate = rate?.with_context(|| {
            format!("{name} (lease kept: {is_kept}, peak memory: {})", megabytes(peak_bytes))
        })?;
        rows.push(Row::new(&format!("{name}, MB/s"), bulk::megabytes_per_second(rate), None));
    }
    let lost = f64::from(!is_kept);
    rows.extend([
        Row::new(&format!("{LOCK_TTL_SECONDS} s leases lost"), lost, None)
            .target(Target::AtMost(0.0)),
        Row::new("peak memory, MB", peak_bytes as f64 / 1e6, Some(BUDGET_BYTES as f64 / 1e6))
            .ratio_target(NODE_MEMORY_OVER_BUDGET),
    ]);
    Ok(rows)
}

/// Runs a load on a thread whose result can be awaited.
fn spawn<'scope>(
    scope: &'scope thread::Scope<'scope, '_>,
    load: impl FnOnce() -> Result<f64> + Send + 'scope,
) -> oneshot::Receiver<Result<f64>> {
    let (sender, receiver) = oneshot::channel();
    scope.spawn(move || drop(sender.send(load())));
    receiver
}

const NODES: usize = 3;
const BUDGET_BYTES: u64 = 512_000_000;
