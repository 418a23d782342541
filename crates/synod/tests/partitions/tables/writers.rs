//! Clients that write new rows until they are stopped, and then look for every one that was acknowledged.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use synod::tables::{TableError, Tables};

use super::operator::Operator;
use synod_testkit::load::{remote, runtime, value_of};

pub struct Writers {
    table: &'static str,
    stop: Arc<AtomicBool>,
    /// Each gives the ids that were acknowledged, and how long that took.
    threads: Vec<JoinHandle<Vec<(u64, Duration)>>>,
}

impl Writers {
    /// One for each endpoint, with a pause after each write.
    pub fn start(endpoints: &[String], table: &'static str, pause: Duration) -> Writers {
        let (stop, count) = (Arc::new(AtomicBool::new(false)), endpoints.len());
        let threads = endpoints.iter().cloned().zip(0..).map(|(endpoint, first)| {
            let stop = stop.clone();
            let ids = (first..).step_by(count).map(scattered);
            std::thread::spawn(move || {
                runtime().block_on(write(endpoint, table, ids, pause, &stop))
            })
        });
        Writers { table, threads: threads.collect(), stop }
    }

    /// Stops them, and fails unless a scan has each row once, in order. How many, and the longest wait.
    pub fn check(mut self, operator: &Operator) -> (usize, Duration) {
        self.stop.store(true, Ordering::Relaxed);
        let written: Vec<_> = self.threads.drain(..).flat_map(|one| one.join().unwrap()).collect();
        let rows = operator.json(&format!("table scan {}", self.table));
        let ids: Vec<u64> =
            rows.iter().map(|r| r["key"].as_str().unwrap().parse().unwrap()).collect();
        assert!(ids.is_sorted_by(|a, b| a < b));
        let found: BTreeMap<_, _> = ids.iter().zip(&rows).collect();
        for (id, _) in &written {
            let value = found.get(id).and_then(|row| row["value"].as_str());
            assert_eq!(value, Some(&*value_of(&id.to_string())), "acknowledged, and lost");
        }
        (written.len(), written.iter().map(|(_, wait)| *wait).max().expect("a row was written"))
    }
}

impl Drop for Writers {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
    }
}

/// Another id for each number, in every range alike.
fn scattered(number: u32) -> u64 {
    u64::from(number.reverse_bits())
}

async fn write(
    endpoint: String,
    table: &str,
    ids: impl Iterator<Item = u64>,
    pause: Duration,
    stop: &AtomicBool,
) -> Vec<(u64, Duration)> {
    let (remote, mut written, mut waited) = (remote(&[endpoint]), Vec::new(), Duration::ZERO);
    for id in ids.take_while(|_| !stop.load(Ordering::Relaxed)) {
        let began = Instant::now();
        match remote.put_row(table, id, value_of(&id.to_string())).await {
            Ok(()) => written.push((id, std::mem::take(&mut waited) + began.elapsed())),
            Err(TableError::Unavailable(_) | TableError::Unknown(_)) => {
                waited += began.elapsed() + pause;
            }
            Err(error) => panic!("{id}: {error}"),
        }
        tokio::time::sleep(pause).await;
    }
    written
}
