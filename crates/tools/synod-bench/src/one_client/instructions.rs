//! Counts a node's instructions for one request with callgrind, and compares them with recorded counts.
//!
//! The count covers all threads, but not the kernel. Timers add work in proportion to the time, so each
//! batch is followed by a pause, which shows how much to subtract.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::clients::{self, Access, Client, SHARD_TABLE};
use super::{ALL_PROTOCOLS, Protocol};
use crate::gateway::servers::{self, write};
use crate::kv::cluster::{free_addresses, synod_arguments};
use crate::process::Process;
use crate::sql::deployment::Server;
use crate::statistics::Spread;
use crate::table::Table;
use crate::work_dir::{WorkDir, installed, output, root};

#[derive(clap::Parser)]
pub struct InstructionOptions {
    /// The protocols to measure.
    #[arg(long, value_delimiter = ',', default_value = ALL_PROTOCOLS)]
    protocols: Vec<Protocol>,
    /// Fail if a count exceeds the recorded one by more than this.
    #[arg(long, default_value_t = 10)]
    tolerance_percent: u32,
    /// Replace the recorded counts instead of failing.
    #[arg(long)]
    record: bool,
    /// The recorded counts [default: instructions.json of synod-bench].
    #[arg(long, value_name = "FILE")]
    counts: Option<PathBuf>,
}

/// Instructions by request.
type Counts = BTreeMap<String, u64>;

/// Measures, prints a table, and returns the figures.
pub fn run(options: &InstructionOptions, synod: &Path, work: &WorkDir) -> Result<Value> {
    let path = options.counts.clone().unwrap_or_else(|| root().join(COUNTS_FILE));
    let mut by_architecture = BTreeMap::<String, Counts>::new();
    if path.exists() || !options.record {
        let text = fs::read(&path).with_context(|| path.display().to_string())?;
        by_architecture = serde_json::from_slice(&text)?;
    }
    let recorded = by_architecture.entry(std::env::consts::ARCH.to_owned()).or_default();
    let (node, mut counts) = (Node::start(synod, work)?, Counts::new());
    let mut table = Table::new(1, &["request", "instructions", "recorded", "change"]);
    // The node keeps checking them.
    let mut backends = Vec::new();
    for &protocol in &options.protocols {
        backends.extend(node.start_backend(protocol, work)?);
        let mut client = clients::connect(protocol, node.addresses[protocol as usize])?;
        for &(access, request) in clients::requests(protocol) {
            let count = node.count(&mut client, access).context(request)?;
            eprintln!("bench: {request}: {count:.0}");
            let mut row = vec![request.to_owned(), format!("{count:.0}")];
            if let Some(&old) = recorded.get(request) {
                let percent = (count.median / old as f64 - 1.0) * 100.0;
                row.extend([old.to_string(), format!("{percent:+.1} %")]);
            }
            table.row(row);
            counts.insert(request.to_owned(), count.median.round() as u64);
        }
    }
    print!("\none node, one client; {BATCHES} batches of {BATCH_TIME:?}\n{table}");
    if options.record {
        recorded.extend(counts.clone());
        fs::write(&path, serde_json::to_string_pretty(&by_architecture)? + "\n")?;
    } else {
        let worse = regressions(&counts, recorded, options.tolerance_percent).join(", ");
        ensure!(worse.is_empty(), "more instructions for {worse}; `--record` accepts that");
    }
    Ok(json!(counts))
}

fn regressions(counts: &Counts, recorded: &Counts, tolerance_percent: u32) -> Vec<String> {
    let limit = |old: &u64| old + old * u64::from(tolerance_percent) / 100;
    let is_worse =
        |name: &&String| recorded.get(*name).is_some_and(|old| counts[*name] > limit(old));
    counts.keys().filter(is_worse).cloned().collect()
}

/// A node under callgrind.
struct Node {
    process: Process,
    /// The arguments with which `vgdb` finds it.
    vgdb: [String; 2],
    synod: PathBuf,
    /// By [`Protocol`], and then the peer port.
    addresses: Vec<SocketAddr>,
}

impl Node {
    fn start(synod: &Path, work: &WorkDir) -> Result<Node> {
        let valgrind = installed("valgrind").context("no valgrind: run `.ci/install bench`")?;
        let (folder, addresses) = (work.fresh("callgrind")?, free_addresses(7)?);
        let of = |protocol: Protocol| addresses[protocol as usize];
        let pipes = format!("--vgdb-prefix={}/vgdb", folder.display());
        let mut arguments = Vec::from(VALGRIND_FLAGS.map(String::from));
        arguments.push(format!("--callgrind-out-file={}/profile", folder.display()));
        arguments.extend([pipes.clone(), synod.display().to_string()]);
        arguments.extend(synod_arguments(0, &folder, &[of(Protocol::Etcd)], &addresses[6..]));
        arguments.extend(THREAD_FLAGS.map(String::from));
        arguments.extend([
            format!("--listen-redis={}", of(Protocol::Redis)),
            format!("--listen-kafka={}", of(Protocol::Kafka)),
            format!("--listen-s3={}", of(Protocol::S3)),
            format!("--listen-mysql={}", of(Protocol::Sql)),
            format!("--listen-gateway={}", of(Protocol::Gateway)),
        ]);
        let mut process =
            Process::start(&valgrind, &arguments, folder.join("log"), Stdio::piped())?;
        process.wait_for_output_within("ready", START_TIMEOUT)?;
        let vgdb = [pipes, format!("--pid={}", process.child().id())];
        let node = Node { process, vgdb, synod: synod.to_owned(), addresses };
        node.monitor(["instrumentation", "on"])?;
        Ok(node)
    }

    /// Starts the server to which the node forwards this protocol, if there is one.
    fn start_backend(&self, protocol: Protocol, work: &WorkDir) -> Result<Option<Process>> {
        let endpoint = self.addresses[Protocol::Etcd as usize].to_string();
        let synod = |command: &str, arguments: &[&str]| {
            let mut synod = Command::new(&self.synod);
            synod.arg(command).args(arguments).arg("--timeout=60s");
            output(synod.env("SYNOD_ENDPOINTS", &endpoint))
        };
        match protocol {
            Protocol::Sql => {
                let shard = Server::mariadb(&work.fresh("shard")?)?;
                synod("sql", &["add-shard", &shard.endpoint.url()])?;
                synod("sql", &SHARD_TABLE)?;
                Ok(Some(shard.process))
            }
            Protocol::Gateway => {
                let folder = work.fresh("service")?;
                let service = servers::Server::http_service(free_addresses(1)?[0], &folder)?;
                synod("services", &["register", "http", &service.address.to_string()])?;
                synod("gateway", &["apply", &write(&folder, "routes.toml", ROUTES)?])?;
                Ok(Some(service.process))
            }
            _ => Ok(None),
        }
    }

    /// The instructions per request in each batch.
    fn count(&self, client: &mut Client, access: Access) -> Result<Spread> {
        send_batch(client, access)?;
        let (mut counts, mut before) = (Vec::new(), self.instructions()?);
        for _ in 0..BATCHES {
            let started_at = Instant::now();
            let requests = send_batch(client, access)?;
            let (after, took) = (self.instructions()?, started_at.elapsed());
            std::thread::sleep(BATCH_TIME);
            let (rested, pause) = (self.instructions()?, started_at.elapsed() - took);
            let idle = (rested - after) * took.div_duration_f64(pause);
            counts.push((after - before - idle) / f64::from(requests));
            before = rested;
        }
        Spread::of(counts).context("no batch")
    }

    fn instructions(&self) -> Result<f64> {
        let total = total(&self.monitor(["status", "internal"])?);
        ensure!(total > 0, "callgrind has counted nothing");
        Ok(total as f64)
    }

    fn monitor(&self, command: [&str; 2]) -> Result<String> {
        let text = output(Command::new("vgdb").args(&self.vgdb).args(command));
        Ok(String::from_utf8(text.with_context(|| self.process.log_tail())?)?)
    }
}

/// Returns the number of requests.
fn send_batch(client: &mut Client, access: Access) -> Result<u32> {
    let (started_at, mut requests) = (Instant::now(), 0);
    while requests < MIN_BATCH_REQUESTS || started_at.elapsed() < BATCH_TIME {
        client(access)?;
        requests += 1;
    }
    Ok(requests)
}

/// Adds the lines `events-THREAD: COUNT`. Those with a second number are of stack frames.
fn total(status: &str) -> u64 {
    let lines = status.lines().filter_map(|line| line.strip_prefix("events-")?.split_once(':'));
    let threads = lines.filter(|(thread, _)| !thread.contains('-'));
    threads.filter_map(|(_, count)| count.trim().parse::<u64>().ok()).sum()
}

const COUNTS_FILE: &str = "crates/tools/synod-bench/instructions.json";
const VALGRIND_FLAGS: [&str; 3] = ["--tool=callgrind", "--instr-atstart=no", "--fair-sched=yes"];
/// Their defaults depend on the machine.
const THREAD_FLAGS: [&str; 3] =
    ["--network-threads=0", "--partition-threads=2", "--gateway-threads=1"];
const ROUTES: &str = "route = [{ name = 'http', service = 'http' }]";
const BATCHES: u32 = 5;
/// The period of most background work.
const BATCH_TIME: Duration = Duration::from_secs(1);
const MIN_BATCH_REQUESTS: u32 = 20;
const START_TIMEOUT: Duration = Duration::from_secs(300);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn threads_are_added_without_their_frames() {
        assert_eq!(total("events: Ir\nevents-1: 50\nevents-1-0: 40\nevents-12: 7\n"), 57);
    }

    #[test]
    fn only_a_count_beyond_the_tolerance_is_a_regression() {
        let counts = |all: [(&str, u64); 3]| Counts::from(all.map(|(name, n)| (name.into(), n)));
        let recorded = counts([("get", 100), ("put", 100), ("old", 1)]);
        let measured = counts([("get", 110), ("put", 111), ("new", 500)]);
        assert_eq!(regressions(&measured, &recorded, 10), ["put"]);
    }
}
