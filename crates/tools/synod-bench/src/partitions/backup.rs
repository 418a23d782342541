//! Backup and restore of a table on one node: speed, memory, and the latency of puts during the backup.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use serde_json::{Value, json};
use synod_client::Remote;
use synod_tables::{Scheme, Tables, Txn};
use tokio::task::spawn_blocking;
use wait4::Wait4;

use super::load::{Load, THINK_TIME, nothing_for};
use super::{Bench, TABLE, print_target};
use crate::kv::cluster::Cluster;
use crate::table::{megabytes, milliseconds};
use crate::work_dir::WorkDir;

/// Options of `bench backup`.
#[derive(clap::Parser)]
pub struct BackupOptions {
    /// Sizes of the table, in MB.
    #[arg(long, value_delimiter = ',', default_value = "1000,10000")]
    megabytes: Vec<u64>,
}

/// One run of the command line.
pub(super) struct Run {
    pub seconds: f64,
    pub max_resident_bytes: u64,
}

pub fn run(options: &BackupOptions, synod: &Path, work: &WorkDir) -> Result<Value> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let bench = Bench { synod, work, flags: &[] };
    let measure = |size: &u64| runtime.block_on(measure(bench, size * 1_000_000));
    options.megabytes.iter().map(measure).collect()
}

async fn measure(bench: Bench<'_>, bytes: u64) -> Result<Value> {
    let backups = bench.work.fresh("backups")?;
    let scheme = Some(Scheme::Modulo(PARTITIONS as u32));
    let take_backup = async |cluster: &mut Cluster, nodes: &[Remote]| {
        fill(&nodes[0], bytes / VALUE_BYTES as u64).await?;
        let mut load = Load::default();
        load.during("compactions", nodes, THINK_TIME, nothing_for(10)).await?;
        let before = load.during("before", nodes, THINK_TIME, nothing_for(5)).await?.p99();
        let mut create = Command::new(bench.synod);
        create.args(["backup", "create"]).arg(&backups);
        create.arg(format!("--endpoints={}", cluster.endpoints[0].address));
        cluster.reset_max_resident_bytes();
        let (resident_before, mut created) = (cluster.resident_bytes()[0], None);
        let work = async { timed(create).await.map(|run| created = Some(run)) };
        let during = load.during("backup", nodes, THINK_TIME, work).await?.p99();
        let resident = [resident_before, cluster.max_resident_bytes()[0]];
        Ok((created.context("the backup ran")?, [before, during], resident))
    };
    let (created, [before, during], resident) = bench.on_cluster(1, scheme, take_backup).await?;

    let mut restore = Command::new(bench.synod);
    let data = bench.work.absent("restored")?;
    restore.args(["backup", "restore"]).arg(&backups).arg("--data").arg(&data);
    let restored = timed(restore).await?;
    let file = std::fs::read_dir(&backups)?.next().context("there is no backup")??;
    let file_bytes = file.metadata()?.len();
    std::fs::remove_dir_all(data)?;

    println!("\n{} of rows, {} in the backup", megabytes(bytes), megabytes(file_bytes));
    let [idle, peak] = resident.map(megabytes);
    println!("the node's memory: {idle} before the backup, at most {peak} during it");
    let is_steady = during <= before * 2;
    let latencies = format!("{} before, {} during", milliseconds(before), milliseconds(during));
    print_target("p99 of puts at most doubled", &latencies, is_steady);
    let ms = |time: Duration| time.as_secs_f64() * 1e3;
    Ok(json!({
        "bytes": bytes, "file_bytes": file_bytes, "node_resident_bytes": resident,
        "backup": created.report("backup", bytes), "restore": restored.report("restore", bytes),
        "p99_ms": { "before": ms(before), "during": ms(during) },
    }))
}

/// Half of each value is random, so that it compresses to about half. It fills one partition after another,
/// because interleaved key ranges cause compactions that stall writes for a long time.
pub(super) async fn fill(client: &Remote, rows: u64) -> Result<()> {
    let mut rng = fastrand::Rng::with_seed(1);
    for partition in 0..PARTITIONS {
        let mut ids = (partition..rows).step_by(PARTITIONS as usize).peekable();
        while ids.peek().is_some() {
            let txn = ids.by_ref().take(ROWS_AT_ONCE).fold(Txn::default(), |txn, id| {
                let mut value = vec![b'x'; VALUE_BYTES];
                rng.fill(&mut value[..VALUE_BYTES / 2]);
                txn.put(id, Bytes::from(value))
            });
            let started = Instant::now();
            while let Err(error) = client.transact(TABLE, txn.clone()).await {
                ensure!(started.elapsed() < FILL_TIMEOUT, "filling the table: {error}");
            }
        }
    }
    Ok(())
}

pub(super) async fn timed(mut command: Command) -> Result<Run> {
    let run = spawn_blocking(move || {
        let started = Instant::now();
        let used = command.stdout(Stdio::null()).spawn()?.wait4()?;
        ensure!(used.status.success(), "{command:?}: {}", used.status);
        let seconds = started.elapsed().as_secs_f64();
        Ok(Run { seconds, max_resident_bytes: used.rusage.maxrss })
    });
    run.await?
}

impl Run {
    pub fn report(&self, what: &str, bytes: u64) -> Value {
        let (rate, memory) =
            (bytes as f64 / 1e6 / self.seconds, megabytes(self.max_resident_bytes));
        let found = format!("{rate:.0} MB/s, {:.1} s, {memory} of memory", self.seconds);
        print_target(&format!("{what} at 50 MB/s or more"), &found, rate >= 50.0);
        json!({ "seconds": self.seconds, "max_resident_bytes": self.max_resident_bytes })
    }
}

const FILL_TIMEOUT: Duration = Duration::from_mins(5);
pub(super) const PARTITIONS: u64 = 8;
const VALUE_BYTES: usize = 1000;
const ROWS_AT_ONCE: usize = 500;
