//! The latency of etcd puts and linearizable gets on a node whose topic takes records as fast as it can.
//!
//! A separate etcd on the same disk is probed at the same time. It shows what sharing only the machine costs.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use hdrhistogram::Histogram;
use synod_client::{Kv, Remote, RemoteOptions};
use synod_request::kv::PutRequest;
use tokio::task::spawn_blocking;

use super::report::{Report, Row};
use super::{Bench, bulk};
use crate::kafka::generator::Action;
use crate::kv::cluster::{Cluster, System};
use crate::kv::generator::new_histogram;
use crate::kv::grpc::Transport;
use crate::partitions::retry;
use crate::redis::servers::Servers;
use crate::targets::P99_DURING_FLOOD;

pub fn measure(bench: &Bench<'_>) -> Result<Report> {
    let program = crate::peers::etcd().unwrap_or_else(|| "etcd".into());
    let mut etcd = Cluster::start(System::Etcd, &program, 1, Transport::Plain, bench.work)?;
    let report = bench.on(bench.start_synod(1, None)?, |servers| {
        bench.runtime.block_on(Box::pin(flood(bench, servers, etcd.endpoints[0].address)))
    });
    etcd.check()?;
    drop(etcd);
    bench.work.absent(System::Etcd.name())?;
    report
}

async fn flood(bench: &Bench<'_>, servers: &Servers, etcd: SocketAddr) -> Result<Report> {
    let produce = bulk::producer(servers.kafka_addresses[0], bench.work)?;
    let (synod, etcd) = (connect(servers.etcd_addresses[0]).await?, connect(etcd).await?);
    let seconds = 2.0 * bench.duration().as_secs_f64();
    let flood = spawn_blocking(move || produce(Action::Produce { seconds }));
    let is_over = || flood.is_finished();
    let (puts, etcd_puts, gets, etcd_gets) = tokio::try_join!(
        probe(async || put(&synod).await, is_over),
        probe(async || put(&etcd).await, is_over),
        probe(async || get(&synod).await, is_over),
        probe(async || get(&etcd).await, is_over),
    )?;
    let mut rows = vec![Row::new("flood, MB/s", bulk::megabytes_per_second(flood.await??), None)];
    for (request, synod, etcd) in [("put", puts, etcd_puts), ("get", gets, etcd_gets)] {
        let row = |name, percent| {
            let ms = |samples: &Histogram<u64>| {
                samples.value_at_percentile(f64::from(percent)) as f64 / 1e6
            };
            Row::new(&format!("{request} {name}, ms"), ms(&synod), Some(ms(&etcd)))
        };
        let p99 = row("p99", 99).ratio_target(P99_DURING_FLOOD);
        rows.extend([row("median", 50), p99, row("maximum", 100)]);
    }
    let workload = format!("etcd requests while Kafka producers flood a topic for {seconds} s");
    Ok(Report { workload, peer: "etcd", rows })
}

async fn connect(address: SocketAddr) -> Result<Remote> {
    let client = Remote::new(&[address.to_string()], RemoteOptions::default())?;
    retry(async || put(&client).await).await?;
    Ok(client)
}

async fn probe(
    send: impl AsyncFn() -> Result<()>,
    is_over: impl Fn() -> bool,
) -> Result<Histogram<u64>> {
    let mut samples = new_histogram()?;
    while !is_over() {
        let sent = Instant::now();
        Box::pin(send()).await?;
        samples.saturating_record(sent.elapsed().as_nanos() as u64);
        tokio::time::sleep(PROBE_PAUSE).await;
    }
    Ok(samples)
}

async fn put(client: &Remote) -> Result<()> {
    let (key, value) = (KEY.into(), vec![0; 256].into());
    client.put(PutRequest { key, value, ..PutRequest::default() }).await?;
    Ok(())
}

async fn get(client: &Remote) -> Result<()> {
    let (_, found) = client.get(bytes::Bytes::from(KEY)).await?;
    ensure!(found.is_some(), "a key that was put is missing");
    Ok(())
}

const KEY: &str = "probe";
const PROBE_PAUSE: Duration = Duration::from_millis(2);
