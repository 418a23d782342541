//! `synod move` from a Valkey to one node: the first copy beside a Valkey replica's, the pause of writes at
//! the switch, and peak memory.
//!
//! Both copies are timed from their request until they are in sync, with the source's delay for further
//! replicas turned off. The replica has default settings, so unlike Synod it keeps no log.

use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde_json::{Value, json};

use super::client::{Client, items};
use super::servers::Servers;
use crate::kv::cluster::free_addresses;
use crate::peers::redis_server;
use crate::process::Process;
use crate::table::{Table, megabytes};
use crate::targets::{FIRST_COPY_OVER_REPLICA, MOVE_PAUSE_MS};
use crate::work_dir::WorkDir;

/// The data.
#[derive(clap::Parser)]
pub struct MoveOptions {
    /// The total sizes of the values.
    #[arg(long, value_delimiter = ',', default_value = "100,1000", value_name = "N,..")]
    megabytes: Vec<u64>,
    /// The size of each value, which is random.
    #[arg(long, default_value_t = 500, value_parser = clap::value_parser!(u64).range(1..=100_000))]
    value_bytes: u64,
    /// The node's memory budget.
    #[arg(long, default_value = "256MiB", value_name = "SIZE")]
    memory_budget: String,
}

/// Measures, prints a table, and returns the figures.
pub fn run(options: &MoveOptions, synod: &Path, work: &WorkDir) -> Result<Value> {
    let (mut table, mut figures) = (Table::new(2, &["data", "figure", "value"]), Vec::new());
    for &size in &options.megabytes {
        let keys = size * 1_000_000 / options.value_bytes;
        let (_source, old) = start_peer(&work.fresh("source")?)?;
        fill(old, keys, options.value_bytes as usize)?;
        let replica = copy_to_replica(old, &work.fresh("replica")?)?.as_secs_f64();

        let (folder, budget) = (work.fresh("servers")?, &options.memory_budget);
        let log = folder.join("follow.log");
        let node =
            Servers::synod_with(synod, 1, folder, &[format!("--memory-budget={budget}")], false)?;
        let (ports, started_at) = ([old, node.ports[0]], Instant::now());
        let mut follower = Process::start(synod, &arguments("follow", ports), log, Stdio::piped())?;
        let copy =
            (follower.wait_for_output_within("in sync", TIMEOUT)? - started_at).as_secs_f64();
        let follower_bytes = follower.max_resident_bytes();
        let pause_ms = switch(synod, ports)?.as_secs_f64() * 1000.0;
        let (moved, ratio) = (Client::connect(ports[1])?.count(&["DBSIZE"])?, copy / replica);
        ensure!(moved == keys + 1, "Synod has {moved} of {} keys", keys + 1);

        for (figure, value, verdict) in [
            ("copy to a replica", format!("{replica:.2} s"), None),
            ("copy to Synod", format!("{copy:.2} s"), None),
            ("ratio", format!("{ratio:.2}"), Some(FIRST_COPY_OVER_REPLICA.verdict(ratio))),
            ("pause of writes", format!("{pause_ms:.0} ms"), Some(MOVE_PAUSE_MS.verdict(pause_ms))),
            ("peak memory of `follow`", megabytes(follower_bytes), None),
            ("peak memory of the node", megabytes(node.max_resident_bytes()), None),
        ] {
            let mut row = vec![format!("{size} MB"), figure.to_owned(), value];
            row.extend(verdict);
            table.row(row);
        }
        figures.push(json!({
            "megabytes": size, "keys": keys, "replica_seconds": replica, "copy_seconds": copy,
            "ratio": ratio, "pause_ms": pause_ms, "follower_bytes": follower_bytes,
            "node_bytes": node.max_resident_bytes(),
        }));
    }
    print!("\nfrom {}, with values of {} bytes\n{table}", redis_server().0, options.value_bytes);
    Ok(json!(figures))
}

fn start_peer(folder: &Path) -> Result<(Process, u16)> {
    let port = free_addresses(1)?[0].port();
    let flags = format!("--bind 127.0.0.1 --port {port} --repl-diskless-sync-delay 0");
    let mut words = Vec::from_iter(flags.split(' ').map(str::to_owned));
    words.extend(["--save", "", "--dir", &folder.to_string_lossy()].map(str::to_owned));
    let mut peer = Process::start(&redis_server().1, &words, folder.join("log"), Stdio::piped())?;
    peer.wait_for_output("Ready to accept connections")?;
    Ok((peer, port))
}

fn fill(port: u16, keys: u64, value_bytes: usize) -> Result<()> {
    let (mut client, mut rng) = (Client::connect(port)?, fastrand::Rng::with_seed(1));
    for first in (0..keys).step_by(1000) {
        let mut words = vec![b"MSET".to_vec()];
        for number in first..keys.min(first + 1000) {
            let mut value = vec![0; value_bytes];
            rng.fill(&mut value);
            words.extend([format!("key:{number:012}").into_bytes(), value]);
        }
        client.call(&words)?;
    }
    Ok(())
}

fn copy_to_replica(source: u16, folder: &Path) -> Result<Duration> {
    let (_replica, port) = start_peer(folder)?;
    let (mut client, started_at) = (Client::connect(port)?, Instant::now());
    client.call(&["REPLICAOF", "127.0.0.1", &source.to_string()])?;
    while !items(&client.call(&["ROLE"])?).contains(&"connected".into()) {
        ensure!(started_at.elapsed() < TIMEOUT, "the replica does not get in sync");
        std::thread::sleep(10 * WRITE_INTERVAL);
    }
    Ok(started_at.elapsed())
}

/// Runs `finish` beside a writer, and returns the longest time between two acknowledged writes.
fn switch(synod: &Path, ports: [u16; 2]) -> Result<Duration> {
    let has_failed = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| count_until_moved(ports, &has_failed));
        let output = Command::new(synod).args(arguments("finish --stop-writes", ports)).output();
        has_failed.store(!output.as_ref().is_ok_and(|own| own.status.success()), Relaxed);
        ensure!(!has_failed.load(Relaxed), "`synod move finish` failed: {output:?}");
        writer.join().expect("the writer does not panic")
    })
}

/// Increments a counter at the old server, and at the new one after the first error.
fn count_until_moved(ports: [u16; 2], has_failed: &AtomicBool) -> Result<Duration> {
    let mut clients = [Client::connect(ports[0])?, Client::connect(ports[1])?];
    let (mut side, mut count, mut last_at, mut longest) = (0, 0, Instant::now(), Duration::ZERO);
    loop {
        std::thread::sleep(WRITE_INTERVAL);
        ensure!(!has_failed.load(Relaxed) && last_at.elapsed() < TIMEOUT, "no server takes writes");
        let Ok(next) = clients[side].count(&["INCR", "counter"]) else {
            side = 1;
            continue;
        };
        ensure!(next == count + 1, "the counter went from {count} to {next}");
        (count, longest, last_at) = (next, longest.max(last_at.elapsed()), Instant::now());
        if side == 1 {
            return Ok(longest);
        }
    }
}

fn arguments(words: &str, [old, new]: [u16; 2]) -> Vec<String> {
    let line = format!("move {words} redis://127.0.0.1:{old} --to redis://127.0.0.1:{new}");
    line.split(' ').map(str::to_owned).collect()
}

const WRITE_INTERVAL: Duration = Duration::from_millis(1);
const TIMEOUT: Duration = Duration::from_secs(600);
