//! Redis writes beside Valkey in one short run: synced, replicated, and without waiting for the
//! disk.
//!
//! In each round, every system starts on fresh directories and runs alone. The order alternates,
//! and ratios are of the same round, because a machine's speed drifts.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use clap::{ValueEnum, value_parser};
use serde_json::{Value, json};

use super::cases::{CONNECTIONS, Case, KEYS, benchmark_for};
use super::client::Client;
use super::servers::Servers;
use crate::peers::redis_server;
use crate::statistics::Spread;
use crate::table::Table;
use crate::targets::Target;
use crate::work_dir::{WorkDir, output};

/// What to compare, and for how long.
#[derive(clap::Parser)]
pub struct WriteOptions {
    /// Only these setups of Synod.
    #[arg(long, value_delimiter = ',', value_name = "SETUP,..")]
    only: Vec<Setup>,
    /// The runs of each system.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// The time of each load in each run.
    #[arg(long, default_value_t = 1500, value_parser = value_parser!(u64).range(100..=60_000))]
    milliseconds: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Setup {
    /// One node, beside a Valkey that syncs every write.
    Sync,
    /// The leader of three, beside that Valkey alone and with two replicas.
    Cluster,
    /// One node after `synod redis durability async`, beside Valkey's defaults.
    Async,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum System {
    Synod(Setup),
    /// With this many servers.
    SyncingPeer(usize),
    DefaultPeer,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Load {
    LoneSet,
    Set,
    Zadd,
    Script,
}

/// Synod's setup, its peer, the load, and the least ratio of their rates.
type Row = (Setup, System, Load, f64);

/// One system's requests per second under one load, in one round.
type Rate = (System, Load, f64);

/// Measures, prints the table, and returns the figures.
pub fn run(options: &WriteOptions, synod: &Path, work: &WorkDir) -> Result<Value> {
    let mut rows = ROWS.to_vec();
    rows.retain(|(setup, ..)| options.only.is_empty() || options.only.contains(setup));
    let help = Command::new(synod).args(["redis", "durability", "--help"]).output();
    if !help.context("cannot run synod")?.status.success() {
        println!("bench: async is not measured: this binary has no `synod redis durability`");
        rows.retain(|(setup, ..)| *setup != Setup::Async);
    }
    let (time, mut order, mut rates) = (Duration::from_millis(options.milliseconds), ORDER, vec![]);
    for round in 1..=options.rounds {
        for system in order {
            let is_needed = |load: &Load| {
                let mut of_load = rows.iter().filter(|row| row.2 == *load);
                of_load.any(|row| [System::Synod(row.0), row.1].contains(&system))
            };
            let loads = Vec::from_iter(Load::ALL.into_iter().filter(is_needed));
            if !loads.is_empty() {
                eprintln!("bench: round {round} of {}: {}", options.rounds, system.name());
                rates.extend(system.measure(&loads, time, synod, work)?);
            }
        }
        order.reverse();
    }
    println!("\n{KEYS} keys, SET with {VALUE_BYTES} bytes, medians of {} rounds", options.rounds);
    report(&rows, &rates).context("a row was not measured")
}

fn report(rows: &[Row], rates: &[Rate]) -> Option<Value> {
    let headings = ["system", "peer", "load", "requests/s", "peer's", "ratio", ""];
    let (mut table, mut figures) = (Table::new(3, &headings), Vec::new());
    for &(setup, peer, load, target) in rows {
        let rounds = |system| {
            rates.iter().filter(move |rate| (rate.0, rate.1) == (system, load)).map(|rate| rate.2)
        };
        let system = System::Synod(setup);
        let (rate, peer_rate) = (Spread::of(rounds(system))?, Spread::of(rounds(peer))?);
        let ratio = Spread::of(rounds(system).zip(rounds(peer)).map(|(a, b)| a / b))?;
        table.row(vec![
            system.name(),
            peer.name(),
            load.name(),
            format!("{:.0}", rate.median),
            format!("{:.0}", peer_rate.median),
            ratio.to_string(),
            Target::AtLeast(target).verdict(ratio.median),
        ]);
        figures.push(json!({
            "system": system.name(), "peer": peer.name(), "load": load.name(),
            "per_second": rate.json(), "peer_per_second": peer_rate.json(), "ratio": ratio.json(),
        }));
    }
    print!("{table}");
    Some(figures.into())
}

impl System {
    fn name(self) -> String {
        let peer = redis_server().0;
        match self {
            System::Synod(Setup::Sync) => "synod".into(),
            System::Synod(Setup::Cluster) => "synod, leader of 3".into(),
            System::Synod(Setup::Async) => "synod, async".into(),
            System::SyncingPeer(1) => format!("{peer}, syncing"),
            System::SyncingPeer(count) => format!("{peer}, syncing, {} replicas", count - 1),
            System::DefaultPeer => format!("{peer}, defaults"),
        }
    }

    fn start(self, synod: &Path, work: &WorkDir) -> Result<Servers> {
        match self {
            System::Synod(Setup::Sync) => Servers::synod(synod, 1, work),
            System::Synod(Setup::Cluster) => Servers::synod(synod, 3, work),
            System::Synod(Setup::Async) => {
                let servers = Servers::synod(synod, 1, work)?;
                let endpoints = format!("--endpoints={}", servers.etcd_addresses[0]);
                output(Command::new(synod).args(["redis", "durability", "async", &endpoints]))?;
                Ok(servers)
            }
            System::SyncingPeer(count) => Servers::redis(count, work),
            System::DefaultPeer => Servers::redis_with(1, work, &[]),
        }
    }

    fn measure(
        self,
        loads: &[Load],
        time: Duration,
        synod: &Path,
        work: &WorkDir,
    ) -> Result<Vec<Rate>> {
        let (mut servers, mut rates) = (self.start(synod, work)?, Vec::new());
        for &load in loads {
            let rate = load.measure(&servers, time);
            // The end of a server says more than the errors that follow from it.
            servers.check()?;
            let rate = rate.with_context(|| format!("{}: {}", self.name(), load.name()))?;
            rates.push((self, load, rate));
        }
        Ok(rates)
    }
}

impl Load {
    const ALL: [Load; 4] = [Load::LoneSet, Load::Set, Load::Zadd, Load::Script];

    fn name(self) -> String {
        match self {
            Load::LoneSet => "SET, 1 client".into(),
            Load::Set => format!("SET, {CONNECTIONS} clients"),
            Load::Zadd => format!("ZADD, {CONNECTIONS} clients"),
            Load::Script => format!("lock script, {CONNECTIONS} clients"),
        }
    }

    /// Returns the requests per second.
    fn measure(self, servers: &Servers, time: Duration) -> Result<f64> {
        let port = servers.port_of_leader()?;
        let command = match self {
            Load::LoneSet | Load::Set => {
                format!("SET key:__rand_int__ {}", "x".repeat(VALUE_BYTES))
            }
            Load::Zadd => Case::Zadd.prepare(&mut Client::connect(port)?)?,
            Load::Script => Case::Lock.prepare(&mut Client::connect(port)?)?,
        };
        let clients = if self == Load::LoneSet { 1 } else { CONNECTIONS };
        benchmark_for(port, clients, &command, time / 5)?;
        servers.settle()?;
        let (requests, elapsed) = benchmark_for(port, clients, &command, time)?;
        if servers.port_of_leader()? != port {
            println!("bench: {}: the leader changed during this run", self.name());
        }
        Ok(requests as f64 / elapsed.as_secs_f64())
    }
}

const ROWS: [Row; 10] = [
    (Setup::Sync, System::SyncingPeer(1), Load::LoneSet, 1.05),
    (Setup::Sync, System::SyncingPeer(1), Load::Set, 1.4),
    (Setup::Sync, System::SyncingPeer(1), Load::Zadd, 1.2),
    (Setup::Sync, System::SyncingPeer(1), Load::Script, 1.2),
    (Setup::Cluster, System::SyncingPeer(1), Load::LoneSet, 0.6),
    (Setup::Cluster, System::SyncingPeer(1), Load::Set, 0.9),
    (Setup::Cluster, System::SyncingPeer(3), Load::LoneSet, 0.6),
    (Setup::Cluster, System::SyncingPeer(3), Load::Set, 0.9),
    (Setup::Async, System::DefaultPeer, Load::LoneSet, 0.7),
    (Setup::Async, System::DefaultPeer, Load::Set, 0.85),
];

/// Systems that are compared run next to each other.
const ORDER: [System; 6] = [
    System::Synod(Setup::Sync),
    System::SyncingPeer(1),
    System::Synod(Setup::Cluster),
    System::SyncingPeer(3),
    System::Synod(Setup::Async),
    System::DefaultPeer,
];

const VALUE_BYTES: usize = 100;
