//! The registry on three nodes: what 10,000 instances and 1,000 blocking queries cost at rest, and how soon a
//! change that is written at one node is seen at another.

mod observers;

use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use synod_client::{Remote, RemoteOptions};
use synod_registry::{Catalog, Check, Instance, Probe, Registry};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::kv::cluster::{Cluster, System, free_addresses};
use super::kv::grpc::Transport;
use super::table::{Table, megabytes, milliseconds};
use super::work_dir::WorkDir;
use observers::{BlockingQuery, Observer};

#[derive(clap::Args)]
pub struct ServiceOptions {
    /// For `services`: how long the idle registry is measured. Health checks repeat every 10 s.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u64).range(10..=600))]
    rest_seconds: u64,
}

/// Measures, prints two tables, and returns the figures.
pub fn run(options: &ServiceOptions, synod: &Path, work: &WorkDir) -> Result<Value> {
    // A thousand connections, where shells allow 1,024 files.
    let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile);
    let raised = rustix::process::Rlimit { current: limit.maximum, ..limit };
    rustix::process::setrlimit(rustix::process::Resource::Nofile, raised)?;
    let dns = free_addresses(1)?[0];
    let dns_flags = ["--listen-dns".to_owned(), dns.to_string()];
    let cluster =
        Cluster::start_with(System::Synod, synod, 3, Transport::Plain, work, &[&dns_flags])?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(Box::pin(measure(&cluster, dns, Duration::from_secs(options.rest_seconds))))
}

async fn measure(cluster: &Cluster, dns: SocketAddr, idle_time: Duration) -> Result<Value> {
    let (asked, registry) =
        (cluster.endpoints[0].address, registry_at(cluster.endpoints[1].address)?);
    let mut table = Table::new(1, &["at rest", "% of a core, each node", "memory"]);
    let mut rest = vec![at_rest("empty", cluster, idle_time, &mut table).await];
    let service = TcpListener::bind("127.0.0.1:0").await?;
    let probe = Probe::Tcp { address: service.local_addr()?.to_string() };
    tokio::spawn(async move { while service.accept().await.is_ok() {} });
    let mut waiting = JoinSet::new();
    for (name, checks) in [
        ("10,000 instances, 1,000 blocking queries", Vec::new()),
        ("and each probed by TCP every 10 s", vec![Check::new("port", probe)]),
    ] {
        waiting.shutdown().await;
        fill(&registry, &checks).await?;
        for service in 0..SERVICES {
            let mut query = BlockingQuery::open(asked, &format!("s{service}")).await?;
            waiting.spawn(async move { query.next().await });
        }
        rest.push(at_rest(name, cluster, idle_time, &mut table).await);
        ensure!(waiting.try_join_next().is_none(), "a blocking query has ended without a change");
    }
    println!("\n{table}");

    let mut table = Table::new(1, &["a change is seen by", "median", "p99"]);
    let mut seen = Vec::new();
    for (name, observer) in Observer::all(asked, dns).await? {
        let times = timeout(TIMEOUT, delays(&registry, name, observer)).await.context(name)??;
        let (median, p99) = (times[CHANGES / 2], times[CHANGES * 99 / 100]);
        table.row(vec![name.to_owned(), milliseconds(median), milliseconds(p99)]);
        seen.push(
            json!({ "by": name, "median_s": median.as_secs_f64(), "p99_s": p99.as_secs_f64() }),
        );
    }
    print!("{table}");
    Ok(json!({ "at_rest": rest, "seen": seen }))
}

fn registry_at(node: SocketAddr) -> Result<Registry<Remote>> {
    Ok(Registry::new(&Remote::new(&[node.to_string()], RemoteOptions::default())?))
}

/// Returns when all take calls.
async fn fill(registry: &Registry<Remote>, checks: &[Check]) -> Result<()> {
    let mut writers = JoinSet::new();
    for service in 0..SERVICES {
        let (registry, checks) = (registry.clone(), checks.to_vec());
        writers.spawn(async move {
            for port in 1..=10 {
                let plain = Instance::new(&format!("s{service}"), &format!("127.0.0.1:{port}"))?;
                let (tags, checks) = (vec!["v1".into(), "production".into()], checks.clone());
                registry.register(&Instance { tags, checks, ..plain }).await?;
            }
            anyhow::Ok(())
        });
    }
    writers.join_all().await.into_iter().collect::<Result<()>>()?;
    let are_well = |all: &Catalog| all.instances().all(|one| one.is_routable()).then_some(());
    timeout(TIMEOUT, registry.view().await?.wait_for(are_well)).await.context("not all pass")
}

async fn at_rest(name: &str, cluster: &Cluster, idle_time: Duration, table: &mut Table) -> Value {
    sleep(idle_time / 2).await;
    let before = cluster.cpu();
    sleep(idle_time).await;
    let used = cluster.cpu().into_iter().zip(before).map(|(now, before)| now - before);
    let cores: Vec<f64> = used.map(|used| used.div_duration_f64(idle_time)).collect();
    let memory = cluster.resident_bytes();
    table.row(vec![
        name.to_owned(),
        cores.iter().map(|part| format!("{:.1}", 100.0 * part)).collect::<Vec<_>>().join(" / "),
        memory.iter().copied().map(megabytes).collect::<Vec<_>>().join(" / "),
    ]);
    json!({ "with": name, "cores": cores, "resident_bytes": memory })
}

/// From before an instance is drained, or resumed, until it is seen; ascending.
async fn delays(
    registry: &Registry<Remote>,
    service: &str,
    mut observer: Observer,
) -> Result<Vec<Duration>> {
    let instance = Instance::new(service, "127.0.0.1:1")?;
    registry.register(&instance).await?;
    while !observer.has_instance().await? {}
    let mut times = Vec::new();
    for is_wanted in [false, true].into_iter().cycle().take(CHANGES) {
        sleep(Duration::from_millis(20)).await;
        let began = Instant::now();
        let seen = async {
            while observer.has_instance().await? != is_wanted {}
            anyhow::Ok(began.elapsed())
        };
        let change = async {
            anyhow::Ok(match is_wanted {
                true => registry.resume(service, &instance.id).await,
                false => registry.drain(service, &instance.id, "").await,
            }?)
        };
        times.push(tokio::try_join!(seen, Box::pin(change))?.0);
    }
    times.sort_unstable();
    Ok(times)
}

/// With ten instances and one blocking query each.
const SERVICES: usize = 1_000;
const CHANGES: usize = 200;
const TIMEOUT: Duration = Duration::from_secs(120);
