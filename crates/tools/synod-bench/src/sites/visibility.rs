//! The time until a write can be read at the other site.
//!
//! Writes follow a fixed schedule, and each is timed from when it was due. The figure therefore includes the
//! local commit, any stall of the writer, and the reader's polling.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use synod_resp::{Reply, encode_request};

use super::SiteOptions;
use super::pair::{MERGING, Pair, connect};
use crate::redis::cases::key;
use crate::redis::client::{Client, items};
use crate::targets::VISIBILITY_P99_MILLISECONDS;

pub fn measure(pair: &Pair, options: &SiteOptions) -> Result<Value> {
    let (port, reader) = (pair.writer.port_of_leader()?, connect(&pair.other)?);
    let (rate, count) = (options.rate, options.rate * options.seconds * options.rounds);
    let schedule = Schedule { started_at: Instant::now(), rate, count };
    let mut delays = scope(|threads| {
        let writer = threads.spawn(|| write(port, &schedule));
        let delays = observe(reader, &schedule);
        writer.join().expect("the writer does not panic").and(delays)
    })?;
    delays.sort();
    let percentile =
        |percent: usize| delays[(delays.len() - 1) * percent / 100].as_secs_f64() * 1e3;
    let [p50, p99, max] = [50, 99, 100].map(percentile);
    let target = (rate >= 5000).then_some(VISIBILITY_P99_MILLISECONDS);
    println!(
        "\n{count} writes at {rate}/s, visible at the other site after: median {p50:.1} ms, p99 \
         {p99:.1} ms, max {max:.1} ms; {}",
        target.map_or("not judged".into(), |target| target.verdict(p99))
    );
    Ok(json!({
        "rate": rate, "p50_ms": p50, "p99_ms": p99, "max_ms": max,
        "target": target.map(|target| target.json(p99)),
    }))
}

struct Schedule {
    started_at: Instant,
    rate: u32,
    count: u32,
}

impl Schedule {
    fn due_at(&self, number: u32) -> Instant {
        self.started_at + Duration::from_secs(number.into()) / self.rate
    }

    /// Waits until write `first` is due, and returns the keys that are due from there on.
    fn wait_for_keys(&self, first: u32) -> Vec<String> {
        sleep(POLL_INTERVAL.max(self.due_at(first) - Instant::now()));
        let now = Instant::now();
        let due =
            (first..self.count).take(MAX_KEYS).take_while(|number| self.due_at(*number) <= now);
        due.map(|number| key(MERGING, number.into())).collect()
    }
}

/// Sends the writes that are due as one pipeline.
fn write(port: u16, schedule: &Schedule) -> Result<()> {
    let (mut stream, mut written) = (TcpStream::connect((Ipv4Addr::LOCALHOST, port))?, 0);
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    while written < schedule.count {
        let (keys, mut requests) = (schedule.wait_for_keys(written), Vec::new());
        keys.iter().for_each(|key| encode_request(&["SET", key, "abc"], &mut requests));
        stream.write_all(&requests)?;
        let expected = b"+OK\r\n".repeat(keys.len());
        let mut replies = vec![0; expected.len()];
        stream.read_exact(&mut replies)?;
        ensure!(replies == expected, "SET failed: {}", String::from_utf8_lossy(&replies));
        written += keys.len() as u32;
    }
    Ok(())
}

/// The delay of every write. With one partition, they arrive in order.
fn observe(mut reader: Client, schedule: &Schedule) -> Result<Vec<Duration>> {
    let mut delays = Vec::new();
    while delays.len() < schedule.count as usize {
        let first = delays.len() as u32;
        ensure!(schedule.due_at(first).elapsed() < TIMEOUT, "write {first} has not arrived");
        let values = reader.call(&[vec!["MGET".into()], schedule.wait_for_keys(first)].concat())?;
        let visible = items(&values).iter().take_while(|value| **value != Reply::Nil).count();
        delays.extend((first..).take(visible).map(|number| schedule.due_at(number).elapsed()));
    }
    Ok(delays)
}

const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// In one pipeline or `MGET`.
const MAX_KEYS: usize = 500;
const TIMEOUT: Duration = Duration::from_secs(60);
