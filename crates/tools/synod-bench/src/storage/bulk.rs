//! Bulk loads of random values as Redis keys, rows, records and files. Each returns its values per second,
//! and fails unless all were acknowledged.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::net::SocketAddr;
use std::ops::Range;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Parser;
use fastrand::Rng;
use synod_resp::Reply;

use super::VALUE_BYTES;
use super::requests::encode_set;
use crate::files::http::Connection;
use crate::kafka::KafkaOptions;
use crate::kafka::generator::{Action, Generator, Topic};
use crate::redis::client::Client;
use crate::redis::servers::Servers;
use crate::work_dir::{WorkDir, output};

/// Sets the keys of these numbers in random order, with `redis-cli --pipe`. All lower ones must exist.
pub fn load_keys(port: u16, numbers: Range<u64>, work: &WorkDir) -> Result<f64> {
    let mut rng = Rng::with_seed(numbers.end);
    let mut order = Vec::from_iter(numbers.clone());
    rng.shuffle(&mut order);
    let mut pipe = Command::new("redis-cli");
    pipe.args(["-h", "127.0.0.1", "-p", &port.to_string(), "--pipe"]);
    let mut request = Vec::new();
    let seconds = feed(&mut pipe, &work.absent("pipe.log")?, |input| {
        order.iter().try_for_each(|&number| {
            request.clear();
            encode_set(number, &mut rng, &mut request);
            input.write_all(&request)
        })
    })?;
    let stored = Client::connect(port)?.count(&["DBSIZE"])?;
    ensure!(stored == numbers.end, "the server has {stored} of {} keys", numbers.end);
    Ok(order.len() as f64 / seconds)
}

/// Creates a table with the default settings, and imports rows with random keys and random text.
pub fn import_rows(synod: &Path, node: SocketAddr, count: u64, work: &WorkDir) -> Result<f64> {
    let endpoints = format!("--endpoints={node}");
    output(Command::new(synod).args(["table", "create", "bench", &endpoints]))?;
    let mut import = Command::new(synod);
    import.args(["table", "import", "bench", "-", &endpoints]);
    let (mut rng, mut value) = (Rng::with_seed(1), [0; VALUE_BYTES]);
    let seconds = feed(&mut import, &work.absent("import.log")?, |input| {
        (0..count).try_for_each(|_| {
            rng.fill(&mut value);
            // 64 characters, none of which JSON escapes.
            for byte in &mut value {
                *byte = (*byte & 31) + if *byte < 128 { b'0' } else { b'^' };
            }
            write!(input, r#"{{"key":"k{:016x}","value":""#, rng.u64(..))?;
            input.write_all(&value)?;
            input.write_all(b"\"}\n")
        })
    })?;
    Ok(count as f64 / seconds)
}

/// Runs a program on the input that `generate` writes, and returns the seconds until it has exited.
fn feed(
    command: &mut Command,
    log: &Path,
    generate: impl FnOnce(&mut dyn Write) -> io::Result<()>,
) -> Result<f64> {
    let (file, started) = (File::create(log)?, Instant::now());
    let mut child = command.stdin(Stdio::piped()).stdout(file.try_clone()?).stderr(file).spawn()?;
    let stdin = child.stdin.take().context("its input is piped")?;
    let mut input = BufWriter::with_capacity(PIPE_BYTES, stdin);
    let written = generate(&mut input).and_then(|()| input.flush());
    drop(input);
    ensure!(child.wait()?.success(), "{command:?} failed: {:.500}", fs::read_to_string(log)?);
    written?;
    Ok(started.elapsed().as_secs_f64())
}

/// Uploads files that together have the size of `count` values.
pub fn upload_files(node: SocketAddr, count: u64) -> Result<f64> {
    let (mut connection, started) = (Connection::open(node)?, Instant::now());
    let (mut rng, mut value) = (Rng::with_seed(2), [0; VALUE_BYTES]);
    for first in (0..count).step_by(VALUES_PER_FILE as usize) {
        let values = VALUES_PER_FILE.min(count - first);
        let url = format!("/synod/v1/files/bench/{first}");
        connection.put(&url, values * VALUE_BYTES as u64, |socket| {
            let mut body = BufWriter::with_capacity(PIPE_BYTES, socket);
            for _ in 0..values {
                rng.fill(&mut value);
                body.write_all(&value)?;
            }
            body.flush()
        })?;
    }
    Ok(count as f64 / started.elapsed().as_secs_f64())
}

/// Creates a topic, and returns a function that produces to it.
pub fn producer(
    broker: SocketAddr,
    work: &WorkDir,
) -> Result<impl FnOnce(Action) -> Result<f64> + use<>> {
    let generator = Generator::build(&producer_options(), work)?;
    let topic = Topic { name: "bench".to_owned(), partitions: 4, record_bytes: VALUE_BYTES as u32 };
    generator.run_at(broker, &topic, Action::Create)?;
    Ok(move |action| Ok(generator.run_at(broker, &topic, action)?.per_second()))
}

/// Batches have librdkafka's default size.
pub fn producer_options() -> KafkaOptions {
    KafkaOptions::parse_from(["kafka", "--only=synod", "--batch-bytes=1000000"])
}

/// Waits for the compactions or the AOF rewrite that a load has caused, until `interval` passes with
/// almost no writes.
pub async fn wait_until_idle(servers: &Servers, interval: Duration) -> Result<()> {
    let (mut client, started) = (Client::connect(servers.ports[0])?, Instant::now());
    loop {
        let before = servers.written_bytes()?;
        tokio::time::sleep(interval).await;
        // The writes of Redis's child process are counted only when it has exited.
        let is_rewriting = matches!(client.call(&["INFO", "persistence"])?, Reply::Bulk(text)
            if String::from_utf8_lossy(&text).contains("aof_rewrite_in_progress:1"));
        if !is_rewriting && servers.written_bytes()? - before <= IDLE_BYTES {
            return Ok(());
        }
        ensure!(started.elapsed() < IDLE_TIMEOUT, "still writing {IDLE_TIMEOUT:?} after the load");
    }
}

/// Converts from values per second.
pub fn megabytes_per_second(rate: f64) -> f64 {
    rate * VALUE_BYTES as f64 / 1e6
}

const PIPE_BYTES: usize = 64 * 1024;
const VALUES_PER_FILE: u64 = 100_000;
const IDLE_BYTES: u64 = 256 * 1024;
const IDLE_TIMEOUT: Duration = Duration::from_mins(10);
