//! Puts as fast as they are answered, over one partition and over many. Clients are spread over all nodes.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::Value;
use synod_client::Remote;
use synod_tables::Scheme;

use super::load::{CLIENTS, Load, VALUE_BYTES, nothing_for};
use super::{Bench, TIMEOUT};
use crate::kv::cluster::Cluster;
use crate::table::Table;

pub async fn measure(bench: Bench<'_>) -> Result<Value> {
    let headings =
        ["nodes", "partitions", "puts/s", "p99", "longest", "errors", "processor/put", "syncs/put"];
    let (mut table, mut figures) = (Table::new(0, &headings), Vec::new());
    for (nodes, partitions) in [(1, 1), (1, 64), (3, 1), (3, 64)] {
        let (cells, mut own) = bench.on_cluster(nodes, Some(Scheme::Hash(partitions)), put).await?;
        table.row([nodes.to_string(), partitions.to_string()].into_iter().chain(cells).collect());
        own["nodes"] = nodes.into();
        own["partitions"] = partitions.into();
        figures.push(own);
    }
    println!("\n{CLIENTS} clients put new rows of {VALUE_BYTES} B; costs of all nodes together");
    print!("{table}");
    Ok(figures.into())
}

async fn put(cluster: &mut Cluster, nodes: &[Remote]) -> Result<(Vec<String>, Value)> {
    let mut load = Load::default();
    load.during("warming up", nodes, Duration::ZERO, nothing_for(1)).await?;
    let used = || cluster.cpu().iter().sum::<Duration>().as_secs_f64();
    let (syncs_before, used_before) = (log_syncs(cluster)?, used());
    let phase = load.during("putting", nodes, Duration::ZERO, nothing_for(SECONDS)).await?;
    let cpu = (used() - used_before) / phase.puts();
    let syncs = (log_syncs(cluster)? - syncs_before) / phase.puts();
    let (mut cells, mut figures) = (phase.cells().to_vec(), phase.json());
    cells.extend([format!("{:.0} µs", cpu * 1e6), format!("{syncs:.3}")]);
    figures["cpu_per_put_s"] = cpu.into();
    figures["syncs_per_put"] = syncs.into();
    Ok((cells, figures))
}

/// Of all nodes, since their start.
fn log_syncs(cluster: &Cluster) -> Result<f64> {
    let mut syncs = 0.0;
    for node in &cluster.endpoints {
        let (mut stream, mut text) = (TcpStream::connect(node.address)?, String::new());
        stream.set_read_timeout(Some(TIMEOUT))?;
        let host = node.address;
        let request = format!("GET /metrics HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes())?;
        stream.read_to_string(&mut text)?;
        let count = text.lines().find_map(|line| line.strip_prefix(LOG_WRITES));
        syncs +=
            count.context("the metrics do not count the log's syncs")?.trim().parse::<f64>()?;
    }
    Ok(syncs)
}

/// Each is one append and one sync.
const LOG_WRITES: &str = "synod_log_write_seconds_count";
const SECONDS: u64 = 6;
