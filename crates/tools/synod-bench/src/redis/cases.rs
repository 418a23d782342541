//! The loads that `redis-benchmark` puts on a server, and what each must have left there.

use std::ops::Range;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use synod_resp::Reply;

use super::client::{Client, items, number};
use super::servers::Servers;

/// Each has one request, or one pipeline, under way.
pub const CONNECTIONS: u64 = 50;

/// Of so many keys or members each request takes one at random.
pub const KEYS: u64 = 100_000;

/// As long as `redis-benchmark`'s own.
const VALUE: &str = "xxx";

const PIPELINE: u64 = 16;
const WARM_UP_ROUNDS: u64 = 100;
const KEYS_PER_COMMAND: usize = 1000;

/// How far a count that depends on chance may be off: five standard deviations and more.
const TOLERANCE: f64 = 0.03;

const GET: &str = "GET key:__rand_int__";

const LOCK: &str = "if redis.call('set', KEYS[1], ARGV[1], 'NX', 'PX', 600000) then return 1 end \
    if redis.call('get', KEYS[1]) == ARGV[1] then return -redis.call('del', KEYS[1]) end return 0";

#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub enum Case {
    Set,
    Get,
    Incr,
    SetPipelined,
    Lpush,
    Zadd,
    Lock,
}

/// Of one run.
pub struct Figures {
    pub per_second: f64,
    pub p99_milliseconds: f64,
    /// Of all nodes, for one request.
    pub cpu_microseconds: f64,
}

impl Case {
    /// As in the table.
    pub fn name(self) -> &'static str {
        match self {
            Case::Set => "SET",
            Case::Get => "GET",
            Case::Incr => "INCR",
            Case::SetPipelined => "SET -P 16",
            Case::Lpush => "LPUSH",
            Case::Zadd => "ZADD",
            Case::Lock => "lock script",
        }
    }

    /// Warms up, and then sends as many requests as should take so long. Once for the same servers.
    pub fn measure(self, servers: &Servers, seconds: f64) -> Result<Figures> {
        let port = servers.port_of_leader()?;
        let mut client = Client::connect(port)?;
        let keys_before = client.count(&["DBSIZE"])?;
        let command = self.prepare(&mut client)?;
        let depth = if self == Case::SetPipelined { PIPELINE } else { 1 };
        let warm_up = WARM_UP_ROUNDS * CONNECTIONS * depth;
        // Two runs may get the same seed, and must not draw the same keys then.
        let (guess, _) = benchmark(port, &command, depth, warm_up, KEYS - 1)?;
        let requests = ((guess * seconds) as u64).max(warm_up).next_multiple_of(depth);
        servers.settle()?;
        let cpu_before = servers.cpu();
        let (per_second, p99_milliseconds) = benchmark(port, &command, depth, requests, KEYS)?;
        servers.settle()?;
        let cpu = servers.cpu().saturating_sub(cpu_before);
        self.check(&mut client, warm_up + requests, keys_before)?;
        if servers.port_of_leader()? != port {
            println!("bench: {}: another node came to lead during this run", self.name());
        }
        let cpu_microseconds = cpu.as_secs_f64() * 1e6 / requests as f64;
        Ok(Figures { per_second, p99_milliseconds, cpu_microseconds })
    }

    /// The command, once what it needs is there.
    pub fn prepare(self, client: &mut Client) -> Result<String> {
        Ok(match self {
            Case::Set => format!("SET set:__rand_int__ {VALUE}"),
            Case::SetPipelined => format!("SET pip:__rand_int__ {VALUE}"),
            Case::Get => {
                fill(client, "key", 0..KEYS)?;
                GET.to_owned()
            }
            Case::Incr => "INCR counter:__rand_int__".to_owned(),
            Case::Lpush => format!("LPUSH list {VALUE}"),
            Case::Zadd => "ZADD board __rand_int__ member:__rand_int__".to_owned(),
            Case::Lock => match client.call(&["SCRIPT", "LOAD", LOCK])? {
                Reply::Bulk(sha) => {
                    format!("EVALSHA {} 1 lock:__rand_int__ token", str::from_utf8(&sha)?)
                }
                other => bail!("SCRIPT LOAD: {other:?}"),
            },
        })
    }

    fn check(self, client: &mut Client, requests: u64, keys_before: u64) -> Result<()> {
        let new_keys = client.count(&["DBSIZE"])?.saturating_sub(keys_before);
        let (keys, requests) = (KEYS as f64, requests as f64);
        let drawn = |draws: f64| keys * (1.0 - (-draws / keys).exp());
        let (found, due, tolerance) = match self {
            Case::Set | Case::SetPipelined => (new_keys, drawn(requests), TOLERANCE),
            Case::Get => {
                let is_right = |value: &Reply| Ok(u64::from(*value == Reply::Bulk(VALUE.into())));
                (sum(client, "key", is_right)?, keys, 0.0)
            }
            Case::Incr => (sum(client, "counter", number)?, requests, 0.0),
            Case::Lpush => (client.count(&["LLEN", "list"])?, requests, 0.0),
            Case::Zadd => (client.count(&["ZCARD", "board"])?, drawn(requests), TOLERANCE),
            // A lock is held if it was drawn an odd number of times.
            Case::Lock => (new_keys, drawn(2.0 * requests) / 2.0, TOLERANCE),
        };
        let is_done = (found as f64 - due).abs() <= due * tolerance;
        ensure!(is_done, "the work was not done: {requests} requests left {found}, not {due:.0}");
        Ok(())
    }
}

/// Writes the keys of these numbers, with values of 3 bytes. A prefix of 3 gives keys of 16 bytes.
pub fn fill(client: &mut Client, prefix: &str, numbers: Range<u64>) -> Result<()> {
    fill_with(client, prefix, numbers, VALUE)
}

/// The same with this value.
pub fn fill_with(
    client: &mut Client,
    prefix: &str,
    numbers: Range<u64>,
    value: &str,
) -> Result<()> {
    for first in numbers.clone().step_by(KEYS_PER_COMMAND) {
        let mut words = vec!["MSET".to_owned()];
        for number in (first..numbers.end).take(KEYS_PER_COMMAND) {
            words.extend([key(prefix, number), value.to_owned()]);
        }
        client.call(&words)?;
    }
    Ok(())
}

fn sum(client: &mut Client, prefix: &str, worth: fn(&Reply) -> Result<u64>) -> Result<u64> {
    let mut sum = 0;
    for first in (0..KEYS).step_by(KEYS_PER_COMMAND) {
        let mut words = vec!["MGET".to_owned()];
        words.extend((first..KEYS).take(KEYS_PER_COMMAND).map(|number| key(prefix, number)));
        sum += items(&client.call(&words)?).iter().map(worth).sum::<Result<u64>>()?;
    }
    Ok(sum)
}

/// In the format of `redis-benchmark`.
pub fn key(prefix: &str, number: u64) -> String {
    format!("{prefix}:{number:012}")
}

/// Requests a second, and the 99th percentile in milliseconds. Any reply that is an error fails it.
pub fn benchmark(
    port: u16,
    command: &str,
    depth: u64,
    requests: u64,
    keys: u64,
) -> Result<(f64, f64)> {
    benchmark_with(port, &format!("-c {CONNECTIONS} -r {keys} -P {depth} -n {requests}"), command)
}

/// The same with any flags of `redis-benchmark`.
pub fn benchmark_with(port: u16, flags: &str, command: &str) -> Result<(f64, f64)> {
    let flags = format!("-h 127.0.0.1 -p {port} {flags} --csv");
    let mut benchmark = Command::new("redis-benchmark");
    benchmark.args(flags.split(' ')).args(command.split(' ')).stdin(Stdio::null());
    let output = benchmark.output().context("cannot start redis-benchmark")?;
    ensure!(
        output.status.success(),
        "redis-benchmark: {}",
        String::from_utf8_lossy(&output.stderr).trim()
    );
    let csv = String::from_utf8_lossy(&output.stdout);
    let figures = column(&csv, "rps").zip(column(&csv, "p99_latency_ms"));
    figures.with_context(|| format!("redis-benchmark gave no figures: {csv}"))
}

/// Sends the command for at least this long, and returns the number of requests and their time.
pub fn benchmark_for(
    port: u16,
    clients: u64,
    command: &str,
    time: Duration,
) -> Result<(u64, Duration)> {
    let (mut requests, mut elapsed, mut rate) = (0, Duration::ZERO, 0.0);
    // redis-benchmark has no time limit, so each call is sized by the rate of the one before.
    while elapsed < time {
        let part = ((rate * (time - elapsed).as_secs_f64()) as u64).max(WARM_UP_ROUNDS * clients);
        rate = benchmark_with(port, &format!("-c {clients} -r {KEYS} -n {part}"), command)?.0;
        elapsed += Duration::try_from_secs_f64(part as f64 / rate)?;
        requests += part;
    }
    Ok((requests, elapsed))
}

fn column(csv: &str, heading: &str) -> Option<f64> {
    let mut rows = csv.lines().map(|line| line.trim_matches('"').split("\",\""));
    let (_, cell) = rows.next()?.zip(rows.next()?).find(|(name, _)| *name == heading)?;
    cell.parse().ok()
}
