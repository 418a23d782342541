//! Tables over many groups: nodes that come and go, groups at rest, puts, a split and a merge.
//!
//! Each part has clusters of its own. All runs on one thread, so nothing may block while clients put.

pub mod backup;
pub mod continuous_backup;
mod idle;
pub mod incremental_backup;
mod indexes;
mod load;
mod moving;
mod puts;
mod splits;
mod teams;

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use serde_json::{Map, Value};
use synod_client::{Remote, RemoteOptions};
use synod_tables::{Overview, Scheme, Tables};
use tokio::time::sleep;

use super::kv::cluster::{Cluster, System};
use super::kv::grpc::Transport;
use super::work_dir::WorkDir;

/// What is measured of tables.
#[derive(clap::Args)]
pub struct PartitionOptions {
    /// Which parts of `partitions`.
    #[arg(long, value_delimiter = ',', default_value = "moves,rest,puts,splits,teams,indexes")]
    parts: Vec<Part>,
    #[command(flatten)]
    puts: puts::PutOptions,
    #[command(flatten)]
    indexes: indexes::IndexOptions,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Part {
    /// From three nodes to five and back, under load.
    Moves,
    /// No table, one partition and 1,000, with nothing to do.
    Rest,
    /// Over one partition and over 64.
    Puts,
    /// A range is split and merged, under load.
    Splits,
    /// 200 teams with nothing to do.
    Teams,
    /// Puts with an index, and lookups in a small and a large table.
    Indexes,
}

/// Measures, prints each part as it ends, and returns the figures.
pub fn run(options: &PartitionOptions, synod: &Path, work: &WorkDir) -> Result<Value> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (bench, mut figures) = (Bench { synod, work, flags: &[] }, Map::new());
    for part in &options.parts {
        let name = format!("{part:?}").to_lowercase();
        let measured = match part {
            Part::Moves => runtime.block_on(moving::measure(bench)),
            Part::Rest => runtime.block_on(idle::measure(bench)),
            Part::Puts => runtime.block_on(puts::measure(bench, &options.puts)),
            Part::Splits => runtime.block_on(splits::measure(bench)),
            Part::Teams => runtime.block_on(teams::measure(bench)),
            Part::Indexes => runtime.block_on(indexes::measure(bench, &options.indexes)),
        };
        figures.insert(name.clone(), measured.context(name)?);
    }
    Ok(Value::Object(figures))
}

#[derive(Clone, Copy)]
struct Bench<'a> {
    synod: &'a Path,
    work: &'a WorkDir,
    /// Added to the command line of every initial node.
    flags: &'a [String],
}

impl Bench<'_> {
    /// Does something with a new cluster, and a client for each of its nodes.
    async fn on_cluster<T>(
        self,
        nodes: usize,
        scheme: Option<Scheme>,
        work: impl AsyncFnOnce(&mut Cluster, &[Remote]) -> Result<T>,
    ) -> Result<T> {
        let mut cluster = Cluster::start_with(
            System::Synod,
            self.synod,
            nodes,
            Transport::Plain,
            self.work,
            &vec![self.flags; nodes],
        )?;
        let done = Box::pin(async {
            let mut clients = Vec::new();
            for node in &cluster.endpoints {
                clients.push(Remote::new(&[node.address.to_string()], RemoteOptions::default())?);
            }
            settled(&clients[0], nodes).await?;
            if let Some(scheme) = scheme {
                clients[0].create_table(TABLE, scheme).await.context("making the table")?;
                settled(&clients[0], nodes).await?;
            }
            work(&mut cluster, &clients).await
        });
        let done = done.await;
        // The end of a node says more than the errors that follow from it.
        cluster.check().and(done)
    }
}

/// Waits until so many nodes take replicas, and all replicas and leaders are only where they belong.
pub async fn settled(client: &Remote, hosts: usize) -> Result<Overview> {
    let look = async || {
        let seen = client.overview().await?;
        check_settled(&seen, hosts, seen.members.len())?;
        Ok(seen)
    };
    retry(look).await.context("the partitions do not settle")
}

/// The condition of [`settled`], with so many members running.
pub fn check_settled(seen: &Overview, hosts: usize, running: usize) -> Result<()> {
    let there = seen.catalog.hosts(&seen.members).len();
    ensure!(there == hosts, "{there} nodes take replicas, not {hosts}");
    let (claims, moves, standings) = (seen.catalog.claims(), seen.moves(), seen.group_statuses());
    ensure!(claims.is_empty() || seen.surveys.len() == running, "a node is silent");
    ensure!(moves.is_empty(), "{} have yet to move, first {:?}", moves.len(), moves[0]);
    let wanted: usize = claims.iter().map(|claim| claim.nodes.len()).sum();
    let held: usize = seen.surveys.iter().map(|(_, own)| own.replicas.len()).sum();
    ensure!(held == wanted, "there are {held} replicas, not {wanted}");
    for claim in &claims {
        let leader = standings.get(&claim.group).filter(|s| s.report.leads).map(|s| s.node);
        ensure!(leader == claim.nodes.first().copied(), "{claim:?} is led by {leader:?}");
    }
    Ok(())
}

/// Tries until it works; the last error if that takes too long.
pub async fn retry<T>(attempt: impl AsyncFn() -> Result<T>) -> Result<T> {
    let began = Instant::now();
    loop {
        match attempt().await {
            Err(_) if began.elapsed() < TIMEOUT => sleep(Duration::from_millis(100)).await,
            outcome => return outcome,
        }
    }
}

pub fn print_target(target: &str, found: &str, is_met: bool) {
    println!("{target}: {} ({found})", if is_met { "met" } else { "NOT MET" });
}

const TABLE: &str = "bench";
const TIMEOUT: Duration = Duration::from_secs(60);
