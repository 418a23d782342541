//! Hundreds of slow S3 uploads on a node with a small budget, and what they take from one fast client.
//!
//! The uploads start together, so they also complete their chunks together, which is the worst case.

use std::io::sink;
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::http::Connection;
use super::store::{Programs, Store};
use crate::table::Table;
use crate::targets::{BESIDE_SLOW_UPLOADS, SLOW_UPLOADS_FAILED, SLOW_UPLOADS_MEBIBYTES};

pub fn measure(programs: Programs<'_>, seconds: u64) -> Result<Value> {
    let store = Store::start_s3_with(programs, "--memory-budget=512MiB")?;
    let duration = Duration::from_secs(seconds);
    let mut alone = FastClient::run(&store, duration / 4)?;
    let (beside, errors) = scope(|threads| {
        let store = &store;
        let start = |number| threads.spawn(move || upload(store, number, seconds));
        let uploads = Vec::from_iter((0..UPLOADS).map(start));
        let beside = FastClient::run(store, duration);
        let ended = uploads.into_iter().map(|upload| upload.join().expect("it does not panic"));
        (beside, Vec::from_iter(ended.filter_map(Result::err)))
    });
    let (beside, peak_bytes) = (beside?, store.process.max_resident_bytes());
    alone.add(&FastClient::run(&store, duration / 4)?);
    let ([put_alone, get_alone], [put, get]) = (alone.rates(), beside.rates());
    let rows = [
        ("failed uploads", errors.len() as f64, SLOW_UPLOADS_FAILED),
        ("peak memory, MiB", peak_bytes as f64 / f64::from(1 << 20), SLOW_UPLOADS_MEBIBYTES),
        ("fast puts, share of their rate", put / put_alone, BESIDE_SLOW_UPLOADS),
        ("fast gets, share of their rate", get / get_alone, BESIDE_SLOW_UPLOADS),
    ];
    let mut table = Table::new(1, &["figure", "value", "target"]);
    for (name, value, target) in rows {
        table.row(vec![name.to_owned(), format!("{value:.2}"), target.verdict(value)]);
    }
    println!("\nS3: {UPLOADS} uploads at 50 KB/s for {seconds} s, with 512 MiB\n{table}");
    println!("puts: {put_alone:.0} MB/s alone, {put:.0} beside them");
    println!("gets: {get_alone:.0} MB/s alone, {get:.0} beside them");
    if let Some(error) = errors.first() {
        println!("the first failure: {error:#}");
    }
    let figures = rows.map(|(name, value, target)| {
        json!({ "figure": name, "value": value, "target": target.json(value) })
    });
    Ok(json!({
        "seconds": seconds, "figures": figures,
        "put_megabytes_per_second": { "alone": put_alone, "beside": put },
        "get_megabytes_per_second": { "alone": get_alone, "beside": get },
    }))
}

/// Sends one object at the slow rate, and reads it back.
fn upload(store: &Store, number: u64, seconds: u64) -> Result<()> {
    let mut contents = vec![0; seconds as usize * STEPS_PER_SECOND * STEP_BYTES];
    fastrand::Rng::with_seed(number).fill(&mut contents);
    let (mut connection, url) = (Connection::open(store.address)?, store.url(&number.to_string()));
    let started_at = Instant::now();
    connection.put(&url, contents.len() as u64, |out| {
        contents.chunks(STEP_BYTES).zip(1..).try_for_each(|(step, count)| {
            let due_at = started_at + Duration::from_secs(count) / STEPS_PER_SECOND as u32;
            sleep(due_at.saturating_duration_since(Instant::now()));
            out.write_all(step)
        })
    })?;
    // Later than the fast client's last request, and not all at once.
    sleep(Duration::from_secs(1) + Duration::from_millis(20 * number));
    let mut stored = Vec::new();
    connection.get(&url, &mut stored)?;
    ensure!(stored == contents, "the object has changed");
    Ok(())
}

/// The work of a client that puts and gets one large object in turn.
#[derive(Default)]
struct FastClient {
    rounds: u32,
    /// Of all puts, and of all gets.
    times: [Duration; 2],
}

impl FastClient {
    fn run(store: &Store, duration: Duration) -> Result<Self> {
        let mut contents = vec![0; FAST_MEGABYTES * 1_000_000];
        fastrand::Rng::with_seed(1).fill(&mut contents);
        let (mut connection, url) = (Connection::open(store.address)?, store.url("fast"));
        let (mut all, end) = (FastClient::default(), Instant::now() + duration);
        while all.rounds == 0 || Instant::now() < end {
            let started_at = Instant::now();
            let put = connection.put(&url, contents.len() as u64, |out| out.write_all(&contents));
            put.context("a fast put")?;
            let stored_at = Instant::now();
            connection.get(&url, &mut sink()).context("a fast get")?;
            all.add(&FastClient {
                rounds: 1,
                times: [stored_at - started_at, stored_at.elapsed()],
            });
        }
        Ok(all)
    }

    fn add(&mut self, other: &FastClient) {
        self.rounds += other.rounds;
        self.times = [0, 1].map(|kind| self.times[kind] + other.times[kind]);
    }

    /// In MB/s.
    fn rates(&self) -> [f64; 2] {
        self.times.map(|time| f64::from(self.rounds) * FAST_MEGABYTES as f64 / time.as_secs_f64())
    }
}

const UPLOADS: u64 = 300;
const STEP_BYTES: usize = 10_000;
const STEPS_PER_SECOND: usize = 5;
const FAST_MEGABYTES: usize = 32;
