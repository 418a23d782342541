//! Produces with kcat, which leaves librdkafka's settings at their defaults.

use std::io::Write;
use std::net::SocketAddr;
use std::process::{Command, Stdio};
use std::time::Instant;

use anyhow::{Context, Result, ensure};

use super::Bench;
use super::broker::Broker;
use super::generator::{Outcome, Topic};
use crate::process::cpu;

/// The time includes the last acknowledgement.
pub fn produce(bench: &Bench<'_>, broker: &Broker, topic: &Topic, seconds: f64) -> Result<Outcome> {
    let (address, count) = (broker.address, bench.options.producers);
    let (before, started) = (broker.process.cpu(), Instant::now());
    let mut outcome = Outcome::default();
    std::thread::scope(|scope| {
        let producers = (0..count).map(|_| scope.spawn(|| run(address, topic, seconds)));
        for producer in Vec::from_iter(producers) {
            let own = producer.join().expect("a producer does not panic")?;
            outcome.records += own.records;
            outcome.cpu_seconds += own.cpu_seconds;
        }
        anyhow::Ok(())
    })?;
    outcome.seconds = started.elapsed().as_secs_f64();
    outcome.broker_cpu_seconds = broker.process.cpu().saturating_sub(before).as_secs_f64();
    Ok(outcome)
}

fn run(address: SocketAddr, topic: &Topic, seconds: f64) -> Result<Outcome> {
    let count = CHUNK_BYTES.div_ceil(topic.record_bytes);
    let mut lines = Vec::new();
    for _ in 0..count {
        lines.extend((0..topic.record_bytes).map(|_| fastrand::u8(b' '..)).chain(*b"\n"));
    }
    let mut kcat = Command::new("kcat");
    kcat.args(["-P", "-b", &address.to_string(), "-t", &topic.name]).stdin(Stdio::piped());
    let mut kcat = kcat.spawn().context("cannot start kcat")?;
    let mut input = kcat.stdin.take().expect("it is a pipe");
    let (started, mut records) = (Instant::now(), 0);
    while started.elapsed().as_secs_f64() < seconds {
        input.write_all(&lines).context("kcat has exited")?;
        records += u64::from(count);
    }
    let cpu_seconds = cpu(&kcat.id().to_string()).as_secs_f64();
    drop(input);
    ensure!(kcat.wait()?.success(), "kcat could not deliver all records");
    Ok(Outcome { records, cpu_seconds, ..Outcome::default() })
}

const CHUNK_BYTES: u32 = 256 * 1024;
