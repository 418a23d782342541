//! The latency of one client beside each protocol's peer. The systems take short turns, and ratios are of
//! turns in the same round, because a machine's speed drifts.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use hdrhistogram::Histogram;
use serde_json::{Value, json};

use super::clients::{self, Access, Client};
use super::subjects::{self, FOLLOWER, LEADER, LEASED_LEADER, SYNOD, Subject};
use super::{ALL_PROTOCOLS, Protocol};
use crate::kv::generator::new_histogram;
use crate::statistics::Spread;
use crate::table::Table;
use crate::targets::Target;
use crate::work_dir::WorkDir;

#[derive(clap::Parser)]
pub struct LatencyOptions {
    /// The protocols to measure.
    #[arg(long, value_delimiter = ',', default_value = ALL_PROTOCOLS)]
    protocols: Vec<Protocol>,
    /// The time for each request and system, over all rounds.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..=600))]
    seconds: u64,
}

/// The turns of one system.
#[derive(Clone)]
struct Turns {
    nanoseconds: Histogram<u64>,
    rates: Vec<f64>,
    cpu: Duration,
}

/// Measures, prints a table for each protocol, and returns the figures.
pub fn run(options: &LatencyOptions, synod: &Path, work: &WorkDir) -> Result<Value> {
    let (peer_work, mut figures) = (WorkDir::new(Some(&work.kept))?, json!({}));
    let turn = Duration::from_secs(options.seconds) / ROUNDS;
    println!("\none client, one value of 100 bytes, {ROUNDS} rounds of {turn:?}");
    for &protocol in &options.protocols {
        let subjects = subjects::start(protocol, synod, [&peer_work, work])
            .context("cannot start the servers; `.ci/install bench` installs the peers")?;
        let mut table = Table::new(2, &HEADINGS);
        for &(access, request) in clients::requests(protocol) {
            let all = measure(protocol, access, &subjects, turn).context(request)?;
            for (Subject { name, .. }, own) in subjects.iter().zip(&all) {
                let ratios = own.rates.iter().zip(&all[0].rates).map(|(own, peer)| own / peer);
                let ratio = Spread::of(ratios).context("no round")?;
                let [p50, p99] =
                    [0.5, 0.99].map(|share| own.nanoseconds.value_at_quantile(share) as f64 / 1e3);
                let cpu = own.cpu.as_secs_f64() * 1e6 / own.nanoseconds.len() as f64;
                let mut row = vec![request.to_owned(), (*name).to_owned()];
                row.extend([p50, p99, cpu].map(|micros| format!("{micros:.0} µs")));
                row.extend((*name != subjects[0].name).then(|| ratio.to_string()));
                row.extend(target(protocol, access, name).map(|own| own.verdict(ratio.median)));
                table.row(row);
                figures[request][*name] =
                    json!({ "p50_us": p50, "p99_us": p99, "cpu_us": cpu, "ratio": ratio.json() });
            }
        }
        print!("\n{table}");
    }
    Ok(figures)
}

fn measure(
    protocol: Protocol,
    access: Access,
    subjects: &[Subject],
    turn: Duration,
) -> Result<Vec<Turns>> {
    let mut clients = Vec::new();
    // Synod first: it has to create the SQL table that both proxies use.
    for subject in subjects.iter().rev() {
        let mut client = clients::connect(protocol, subject.address).context(subject.name)?;
        let is_java = protocol == Protocol::Kafka && subject.name != SYNOD;
        let warm_up = if is_java { turn * JAVA_WARM_UP_TURNS } else { turn };
        repeat(&mut client, access, warm_up, &mut new_histogram()?).context(subject.name)?;
        clients.insert(0, client);
    }
    let empty = Turns { nanoseconds: new_histogram()?, rates: Vec::new(), cpu: Duration::ZERO };
    let mut all = vec![empty; subjects.len()];
    for _ in 0..ROUNDS {
        for ((subject, client), own) in subjects.iter().zip(&mut clients).zip(&mut all) {
            let cpu = (subject.cpu)();
            let rate = repeat(client, access, turn, &mut own.nanoseconds).context(subject.name)?;
            own.cpu += (subject.cpu)().saturating_sub(cpu);
            own.rates.push(rate);
        }
    }
    Ok(all)
}

/// Returns the requests per second.
fn repeat(
    client: &mut Client,
    access: Access,
    time: Duration,
    nanoseconds: &mut Histogram<u64>,
) -> Result<f64> {
    let (started_at, mut elapsed, mut count) = (Instant::now(), Duration::ZERO, 0.0);
    while elapsed < time {
        client(access)?;
        let sent_at = std::mem::replace(&mut elapsed, started_at.elapsed());
        nanoseconds.saturating_record((elapsed - sent_at).as_nanos() as u64);
        count += 1.0;
    }
    Ok(count / elapsed.as_secs_f64())
}

/// The rate over the peer's.
fn target(protocol: Protocol, access: Access, subject: &str) -> Option<Target> {
    Some(Target::AtLeast(match (protocol, access, subject) {
        (Protocol::Redis, Access::Read, SYNOD) => 0.85,
        (_, Access::Read, LEADER) => 0.35,
        (_, Access::Read, FOLLOWER) => 0.25,
        (_, Access::Read, LEASED_LEADER) => 0.8,
        (Protocol::Redis, Access::Write, SYNOD) => 1.0,
        (_, _, SYNOD) => 0.5,
        _ => return None,
    }))
}

const HEADINGS: [&str; 7] =
    ["request", "system", "p50", "p99", "CPU/request", "requests/s over the peer's", ""];
const ROUNDS: u32 = 5;
/// For the JIT compiler.
const JAVA_WARM_UP_TURNS: u32 = 40;
