//! `--recovery-window` on three nodes: what it costs writers and an idle cluster, how old its newest moment
//! gets, and how long a replay and a promotion take.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use serde_json::{Value, json};
use synod_client::{Remote, RemoteOptions, system_time_ms};
use synod_tables::{Scheme, Tables};
use tokio::time::sleep;

use super::backup::{PARTITIONS, fill, timed};
use super::load::{Load, THINK_TIME, nothing_for};
use super::{Bench, TABLE, print_target, retry, settled};
use crate::kv::cluster::{Cluster, free_addresses};
use crate::process::Process;
use crate::table::{megabytes, milliseconds};
use crate::work_dir::WorkDir;

/// Options of `bench continuous`.
#[derive(clap::Parser)]
pub struct ContinuousOptions {
    /// Size of the table before the load, in MB.
    #[arg(long, default_value_t = 100)]
    megabytes: u64,
    /// Duration of the load, and of the idle time, in seconds.
    #[arg(long, default_value_t = 20)]
    seconds: u64,
    /// Pairs of clusters with and without it.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..))]
    rounds: u64,
    /// Partitions of the idle cluster; 0 leaves that part out.
    #[arg(long, default_value_t = 1000)]
    idle_partitions: u32,
}

/// The location of one cluster.
struct Location(PathBuf);

/// The puts of 64 clients without a pause.
struct Writes {
    per_second: f64,
    p99: Duration,
}

pub fn run(options: &ContinuousOptions, synod: &Path, work: &WorkDir) -> Result<Value> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(measure(options, Bench { synod, work, flags: &[] }))
}

async fn measure(options: &ContinuousOptions, plain: Bench<'_>) -> Result<Value> {
    let location = Location(plain.work.absent("continuous")?);
    let flags = [format!("--backup-to={}", location.0.display()), "--recovery-window=1d".into()];
    let continuous = Bench { flags: &flags, ..plain };
    let scheme = Some(Scheme::Hash(PARTITIONS as u32));
    println!("\nThree nodes with {} MB of rows", options.megabytes);
    let (mut rates, mut p99s, mut recovery) = (Vec::new(), Vec::new(), Value::Null);
    for round in 1..=options.rounds {
        let without = plain.on_cluster(3, scheme, async |_, nodes| {
            fill(&nodes[0], options.megabytes * 1000).await?;
            sleep(SETTLE_TIME).await;
            write(nodes, options).await
        });
        let without = without.await?;
        plain.work.absent("continuous")?;
        let with = continuous.on_cluster(3, scheme, async |cluster, nodes| {
            fill(&nodes[0], options.megabytes * 1000).await?;
            sleep(SETTLE_TIME).await;
            let before_ms = location.wait_for_rest().await?;
            let (writes, age) = location.with_highest_age(write(nodes, options)).await?;
            if round == options.rounds {
                print_target(
                    "the newest moment is at most 10 s old",
                    &seconds(age),
                    age <= MAX_AGE,
                );
                recovery = json!({
                    "age_s": age.as_secs_f64(),
                    "replay": replay(plain, &location, before_ms, options).await?,
                    "changed_rows": change_rows(&nodes[0], &location).await?,
                    "failover_age_s": fail_over(cluster, nodes, &location).await?.as_secs_f64(),
                    "promotion_s": promote(plain, cluster, &location).await?.as_secs_f64(),
                });
            }
            Ok(writes)
        });
        let with = with.await?;
        let [before, after] = [&without, &with]
            .map(|one| format!("{:.0} puts/s, p99 {}", one.per_second, milliseconds(one.p99)));
        println!("round {round}: {before} without it; {after} with it");
        rates.push(with.per_second / without.per_second);
        p99s.push(with.p99.div_duration_f64(without.p99));
    }
    let [rate, p99] = [rates, p99s].map(|mut ratios| {
        ratios.sort_by(f64::total_cmp);
        ratios[ratios.len() / 2]
    });
    print_target("writes keep 0.9 of their throughput", &format!("{rate:.2}"), rate >= 0.9);
    print_target("their p99 grows to at most 1.2 times", &format!("{p99:.2}"), p99 <= 1.2);
    let idle = match options.idle_partitions {
        0 => Value::Null,
        _ => idle(plain, continuous, &location, options).await?,
    };
    plain.work.absent("continuous")?;
    Ok(json!({ "throughput_ratio": rate, "p99_ratio": p99, "recovery": recovery, "idle": idle }))
}

async fn write(nodes: &[Remote], options: &ContinuousOptions) -> Result<Writes> {
    let mut load = Load::default();
    let phase = load.during("puts", nodes, Duration::ZERO, nothing_for(options.seconds)).await?;
    Ok(Writes { per_second: phase.rate(), p99: phase.p99() })
}

/// Restores the moments before and after the load from the same base. They differ by its replay.
async fn replay(
    bench: Bench<'_>,
    location: &Location,
    before_ms: u64,
    options: &ContinuousOptions,
) -> Result<Value> {
    let after_ms = location.wait_for_rest().await?;
    let (bases, hidden) = (location.0.join("bases"), bench.work.fresh("later-bases")?);
    let is_later = |name: &String| number_in(name, 4).is_some_and(|time_ms| time_ms > before_ms);
    let later = Vec::from_iter(names_in(&bases)?.into_iter().filter(is_later));
    later.iter().try_for_each(|name| fs::rename(bases.join(name), hidden.join(name)))?;
    let restore = async |time_ms: u64| {
        let ago = format!("--at={}ms ago", system_time_ms() - time_ms - 500);
        let mut command = Command::new(bench.synod);
        command
            .args(["backups", "restore", &ago, "--data"])
            .args([&bench.work.absent("restored")?, &location.0]);
        timed(command).await
    };
    let (before, after) = (restore(before_ms).await?, restore(after_ms).await?);
    bench.work.absent("restored")?;
    later.iter().try_for_each(|name| fs::rename(hidden.join(name), bases.join(name)))?;
    let speedup = options.seconds as f64 / (after.seconds - before.seconds).max(0.1);
    let found = format!(
        "{speedup:.1} times; a restore takes {:.1} s and {} before the load, {:.1} s and {} after it",
        before.seconds,
        megabytes(before.max_resident_bytes),
        after.seconds,
        megabytes(after.max_resident_bytes)
    );
    print_target("a replay is five times as fast as the writes", &found, speedup >= 5.0);
    Ok(
        json!({ "speedup": speedup, "max_resident_bytes": [before.max_resident_bytes, after.max_resident_bytes] }),
    )
}

async fn change_rows(node: &Remote, location: &Location) -> Result<Value> {
    location.wait_for_rest().await?;
    let before_bytes = location.size_bytes()?;
    for id in 0..CHANGED_ROWS {
        let mut value = vec![0; CHANGED_ROW_BYTES as usize];
        fastrand::fill(&mut value);
        node.put_row(TABLE, id, value).await?;
    }
    location.wait_for_rest().await?;
    let (size_bytes, changed_bytes) =
        (location.size_bytes()? - before_bytes, CHANGED_ROWS * CHANGED_ROW_BYTES);
    let found = format!("{size_bytes} bytes for {changed_bytes}");
    print_target(
        "100 changed rows upload at most three times their size",
        &found,
        size_bytes <= 3 * changed_bytes,
    );
    Ok(json!({ "changed_bytes": changed_bytes, "uploaded_bytes": size_bytes }))
}

/// Kills each node in turn under a light load, and so at least once the one that ships the logs.
async fn fail_over(
    cluster: &mut Cluster,
    nodes: &[Remote],
    location: &Location,
) -> Result<Duration> {
    let (mut highest, mut load) = (Duration::ZERO, Load::default());
    for killed in 0..nodes.len() {
        let survivor = &nodes[(killed + 1) % nodes.len()];
        let work = async {
            location.wait_for_cut().await?;
            let outage = async {
                cluster.kill(killed)?;
                location.wait_for_cut().await
            };
            highest = highest.max(location.with_highest_age(outage).await?.1);
            cluster.restart(killed)
        };
        load.during("a failover", std::slice::from_ref(survivor), 10 * THINK_TIME, work).await?;
        settled(survivor, nodes.len()).await?;
    }
    print_target(
        "after a failover it is at most 30 s old",
        &seconds(highest),
        highest <= 3 * MAX_AGE,
    );
    Ok(highest)
}

/// The time from the start of `promote` until the new node has returned a row.
async fn promote(bench: Bench<'_>, cluster: &mut Cluster, location: &Location) -> Result<Duration> {
    location.wait_for_rest().await?;
    let data = format!("--data={}", bench.work.absent("standby")?.display());
    let start = |arguments: &[&str]| {
        let arguments = Vec::from_iter(arguments.iter().chain([&&*data]).map(ToString::to_string));
        Process::start(bench.synod, &arguments, bench.work.absent("standby.log")?, Stdio::null())
    };
    let _follower = start(&["backups", "follow", &location.0.to_string_lossy()])?;
    let has_caught_up =
        || Command::new(bench.synod).args(["backups", "lag", "--max=5s", &data]).output();
    while !has_caught_up()?.status.success() {
        sleep(POLL_INTERVAL).await;
    }
    (0..cluster.endpoints.len()).try_for_each(|node| cluster.kill(node))?;
    let [client, peer] = free_addresses(2)?[..] else { unreachable!("two were asked for") };
    let (started_at, mut promote) = (Instant::now(), Command::new(bench.synod));
    promote.args(["backups", "promote", &data, &format!("--initial-advertise-peer-urls={peer}")]);
    timed(promote).await?;
    let server =
        start(&["server", &format!("--listen-client={client}"), &format!("--listen-peer={peer}")])?;
    let remote = Remote::new(&[client.to_string()], RemoteOptions::default())?;
    retry(async || remote.get_row(TABLE, 0_u64).await?.context("the row is missing")).await?;
    let took = started_at.elapsed();
    drop(server);
    bench.work.absent("standby")?;
    (0..cluster.endpoints.len()).try_for_each(|node| cluster.restart(node))?;
    print_target("a standby serves within 10 s of its promotion", &seconds(took), took <= MAX_AGE);
    Ok(took)
}

async fn idle(
    plain: Bench<'_>,
    continuous: Bench<'_>,
    location: &Location,
    options: &ContinuousOptions,
) -> Result<Value> {
    let (scheme, time) =
        (Some(Scheme::Hash(options.idle_partitions)), Duration::from_secs(options.seconds));
    let share_of_a_core = async |cluster: &mut Cluster| {
        let before: Duration = cluster.cpu().into_iter().sum();
        sleep(time).await;
        100.0 * (cluster.cpu().into_iter().sum::<Duration>() - before).div_duration_f64(time)
    };
    let without = plain.on_cluster(3, scheme, async |cluster, _| {
        sleep(SETTLE_TIME).await;
        Ok(share_of_a_core(cluster).await)
    });
    let without = without.await?;
    plain.work.absent("continuous")?;
    let with = continuous.on_cluster(3, scheme, async |cluster, _| {
        sleep(SETTLE_TIME).await;
        location.wait_for_rest().await?;
        let before_bytes = location.size_bytes()?;
        Ok((share_of_a_core(cluster).await, location.size_bytes()? - before_bytes))
    });
    let (with, uploaded_bytes) = with.await?;
    print_target(
        "an idle cluster uploads nothing",
        &format!("{uploaded_bytes} bytes"),
        uploaded_bytes == 0,
    );
    let found = format!("all nodes together use {with:.1} %, and {without:.1} % without it");
    print_target("it uses under 1 % of a core more", &found, with - without < 1.0);
    Ok(
        json!({ "uploaded_bytes": uploaded_bytes, "percent_with": with, "percent_without": without }),
    )
}

impl Location {
    /// The time of the newest complete cut, or 0.
    fn newest_cut_ms(&self) -> Result<u64> {
        let cuts = names_in(&self.0.join("log"))?.into_iter();
        let cuts = cuts.filter(|name| name.ends_with("-cut.log") || name.ends_with("-resumed.log"));
        Ok(cuts.filter_map(|name| number_in(&name, 6)).max().unwrap_or(0))
    }

    /// Waits for a cut from after this call.
    async fn wait_for_cut(&self) -> Result<()> {
        let now_ms = system_time_ms();
        retry(async || (self.newest_cut_ms()? > now_ms).then_some(()).context("no cut arrives"))
            .await
    }

    /// Waits until nothing more is written. Returns the time of the last cut.
    async fn wait_for_rest(&self) -> Result<u64> {
        let has_rested = async || {
            let before_bytes = self.size_bytes()?;
            sleep(REST_TIME).await;
            (self.size_bytes()? == before_bytes).then_some(()).context("the uploads do not end")
        };
        retry(has_rested).await?;
        self.newest_cut_ms()
    }

    /// Runs `work` during writes. Before its first cut, the age counts from its start.
    async fn with_highest_age<T>(
        &self,
        work: impl Future<Output = Result<T>>,
    ) -> Result<(T, Duration)> {
        let (mut work, mut highest_ms) = (Box::pin(work), 0);
        let earliest_ms = system_time_ms();
        let has_recent_cut = earliest_ms - self.newest_cut_ms()? < REST_TIME.as_millis() as u64;
        loop {
            let newest_ms = self.newest_cut_ms()?.max(if has_recent_cut { 0 } else { earliest_ms });
            highest_ms = highest_ms.max(system_time_ms().saturating_sub(newest_ms));
            tokio::select! {
                result = &mut work => return Ok((result?, Duration::from_millis(highest_ms))),
                () = sleep(POLL_INTERVAL) => {}
            }
        }
    }

    fn size_bytes(&self) -> Result<u64> {
        let mut size_bytes = 0;
        for folder in ["", "log", "bases"].map(|name| self.0.join(name)) {
            // A file may be renamed meanwhile.
            let files =
                names_in(&folder)?.into_iter().filter_map(|name| folder.join(name).metadata().ok());
            size_bytes += files.filter(fs::Metadata::is_file).map(|file| file.len()).sum::<u64>();
        }
        Ok(size_bytes)
    }
}

fn names_in(folder: &Path) -> Result<Vec<String>> {
    let entries = fs::read_dir(folder).with_context(|| folder.display().to_string())?;
    entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
}

/// The word with this index in the name of a log file or base.
fn number_in(name: &str, index: usize) -> Option<u64> {
    name.split('-').nth(index)?.parse().ok()
}

fn seconds(time: Duration) -> String {
    format!("{:.1} s", time.as_secs_f64())
}

const MAX_AGE: Duration = Duration::from_secs(10);
/// Longer than the interval of cuts.
const REST_TIME: Duration = Duration::from_secs(7);
const SETTLE_TIME: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const CHANGED_ROWS: u64 = 100;
const CHANGED_ROW_BYTES: u64 = 500;
