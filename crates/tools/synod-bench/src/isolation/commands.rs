//! The Redis data and the slow commands. Each command visits all keys but has a small reply, so the load is
//! on the nodes and not on the process that also measures latencies.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::Result;
use tokio::task::{JoinSet, spawn_blocking};

use super::samples::Samples;
use crate::redis::client::Client;

/// Writes the strings `key:0` and up, and the list `ids` of their numbers in random order.
pub fn fill(port: u16, keys: u32) -> Result<()> {
    let mut client = Client::connect(port)?;
    let mut ids: Vec<String> = (0..keys).map(|id| id.to_string()).collect();
    fastrand::Rng::with_seed(0).shuffle(&mut ids);
    for batch in ids.chunks(FILL_BATCH_KEYS) {
        let mut mset = vec!["MSET".to_owned()];
        mset.extend(batch.iter().flat_map(|id| [format!("key:{id}"), id.clone()]));
        client.call(&mset)?;
        client.call(&[&["RPUSH".to_owned(), "ids".to_owned()], batch].concat())?;
    }
    Ok(())
}

/// Runs [`CLIENTS`] clients, spread over these ports, and returns the samples by command.
pub async fn run(ports: &[u16], duration: Duration) -> BTreeMap<&'static str, Samples> {
    let end = Instant::now() + duration;
    let mut clients = JoinSet::new();
    for (number, &port) in ports.iter().cycle().take(CLIENTS).enumerate() {
        // The clients of one node start with different commands.
        clients.spawn(run_client(port, number / ports.len(), end));
    }
    let mut samples: BTreeMap<_, Samples> = BTreeMap::new();
    for (name, latency, result) in clients.join_all().await.into_iter().flatten() {
        samples.entry(name).or_default().record(latency, result);
    }
    samples
}

async fn run_client(
    port: u16,
    first_command: usize,
    end: Instant,
) -> Vec<(&'static str, Duration, Result<()>)> {
    let (mut calls, mut connection) = (Vec::new(), None);
    let commands = COMMANDS.into_iter().cycle().skip(first_command);
    for (name, words) in commands.take_while(|_| Instant::now() < end) {
        // An error drops the connection, on which a late reply could still arrive.
        let (open, start) = (connection.take(), Instant::now());
        let call = spawn_blocking(move || {
            let mut client = open.map_or_else(|| Client::connect(port), Ok)?;
            client.call(words).map(|_| client)
        });
        let result = call.await.unwrap_or_else(|panic| Err(panic.into()));
        calls.push((name, start.elapsed(), result.map(|client| connection = Some(client))));
        if connection.is_none() {
            tokio::time::sleep(ERROR_PAUSE).await;
        }
    }
    calls
}

pub const CLIENTS: usize = 8;

const COMMANDS: [(&str, &[&str]); 3] = [
    ("EVAL", &["EVAL", SCRIPT, "0"]),
    ("KEYS", &["KEYS", "*99"]),
    ("SORT", &["SORT", "ids", "BY", "key:*", "LIMIT", "0", "10"]),
];

/// With 300,000 keys this stays within the limit on a script's work.
const SCRIPT: &str = "local keys = redis.call('KEYS', 'key:*') \
    for i = 1, #keys, 3 do redis.call('GET', keys[i]) end \
    return #keys";

const FILL_BATCH_KEYS: usize = 1000;

/// Keeps a client from spinning when its commands fail at once.
const ERROR_PAUSE: Duration = Duration::from_millis(50);
