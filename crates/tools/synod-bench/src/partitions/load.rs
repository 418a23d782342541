//! Clients that put rows, and what they have seen.
//!
//! Every put makes a new row, whose value follows from its id. So no later write hides a lost one, and a put
//! whose outcome is unknown may be sent again.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use bytes::Bytes;
use serde_json::{Value, json};
use synod_client::Remote;
use synod_tables::{MAX_PAGE_ROWS, Span, TableError, Tables, Txn};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::{TABLE, TIMEOUT, print_target, retry};
use crate::table::{Table, megabytes, milliseconds};

/// What has been written to one table.
#[derive(Default)]
pub struct Load {
    acknowledged: Vec<u64>,
    begun: Arc<AtomicU64>,
    phases: Vec<Phase>,
}

/// Latencies and errors during one step of a benchmark.
pub struct Phase {
    name: String,
    took: Duration,
    /// Of each put, from its first try until it was acknowledged; ascending, and at least one.
    waits: Vec<Duration>,
    errors: Vec<TableError>,
}

impl Load {
    /// Writes [`FILLED_ROWS`] rows, between which all later ones lie.
    pub async fn filled(client: &Remote) -> Result<Self> {
        let table = client.describe_table(TABLE).await?;
        let mut ids = vec![Vec::new(); table.partitions.len()];
        for id in (0..FILLED_ROWS).map(filled_id) {
            ids[table.locate(&id.into())?].push(id);
        }
        for some in ids.iter().flat_map(|own| own.chunks(FILLED_AT_ONCE)) {
            let txn = some.iter().fold(Txn::default(), |txn, id| txn.put(*id, value_of(*id)));
            let write = async || Ok(client.transact(TABLE, txn.clone()).await?);
            retry(write).await.context("filling the table")?;
        }
        Ok(Load { acknowledged: ids.concat(), ..Load::default() })
    }

    /// Puts for as long as `work` takes, each client with this pause after each put.
    pub async fn during(
        &mut self,
        name: &str,
        nodes: &[Remote],
        pause: Duration,
        work: impl Future<Output = Result<()>>,
    ) -> Result<&Phase> {
        let (began, is_over) = (Instant::now(), Arc::new(AtomicBool::new(false)));
        let mut clients = JoinSet::new();
        for node in nodes.iter().cycle().take(CLIENTS) {
            clients.spawn(put_until(node.clone(), pause, self.begun.clone(), is_over.clone()));
        }
        work.await.with_context(|| name.to_owned())?;
        is_over.store(true, Ordering::Relaxed);
        let all = clients.join_all().await;
        let (took, mut waits, mut errors) = (began.elapsed(), Vec::new(), Vec::new());
        for seen in all {
            let seen = seen.with_context(|| format!("{name}: a put is never acknowledged"))?;
            self.acknowledged.extend(seen.ids);
            waits.extend(seen.waits);
            errors.extend(seen.errors);
        }
        waits.sort_unstable();
        self.phases.push(Phase { name: name.to_owned(), took, waits, errors });
        Ok(&self.phases[self.phases.len() - 1])
    }

    /// Of a filled table under a gentle load: prints all stretches, reads every row back, and judges both.
    pub async fn report(&self, title: &str, client: &Remote) -> Result<Value> {
        let size = megabytes(FILLED_ROWS * VALUE_BYTES as u64);
        println!(
            "\n{title}, {size} at first; {CLIENTS} clients pause {THINK_TIME:?} after each put"
        );
        let mut table = Table::new(1, &["while", "took", "puts/s", "p99", "longest", "errors"]);
        for one in &self.phases {
            let words = [one.name.clone(), format!("{:.1} s", one.took.as_secs_f64())];
            table.row(words.into_iter().chain(one.cells()).collect());
        }
        print!("{table}");
        let errors = self.phases.iter().flat_map(|one| &one.errors).map(ToString::to_string);
        errors.collect::<BTreeSet<_>>().iter().for_each(|error| println!("tried again: {error}"));
        let longest = self.phases.iter().map(Phase::longest).max().unwrap_or_default();
        let is_short = longest < Duration::from_secs(1);
        print_target("every put under 1 s, with its retries", &milliseconds(longest), is_short);
        let (lost, all) = (self.lost(client).await?, self.acknowledged.len());
        print_target("no acknowledged write lost", &format!("{lost} of {all}"), lost == 0);
        let phases: Vec<Value> = self.phases.iter().map(Phase::json).collect();
        Ok(json!({ "acknowledged": all, "lost": lost, "stretches": phases }))
    }

    /// How many acknowledged rows are missing, or have another value.
    async fn lost(&self, client: &Remote) -> Result<usize> {
        let mut missing: BTreeSet<u64> = self.acknowledged.iter().copied().collect();
        let mut span = Span::default();
        loop {
            let read = async || Ok(client.scan(TABLE, span.clone(), MAX_PAGE_ROWS as u32).await?);
            let page = retry(read).await.context("reading back")?;
            for (key, value) in page.rows {
                if let Some(id) = key.id().filter(|id| value == value_of(*id)) {
                    missing.remove(&id);
                }
            }
            let Some(next) = page.next else { return Ok(missing.len()) };
            span.from = next;
        }
    }
}

impl Phase {
    /// How many were acknowledged.
    pub fn puts(&self) -> f64 {
        self.waits.len() as f64
    }

    /// Puts a second, p99, the longest wait, and errors.
    pub fn cells(&self) -> [String; 4] {
        let (p99, longest) = (milliseconds(self.p99()), milliseconds(self.longest()));
        [format!("{:.0}", self.rate()), p99, longest, self.errors.len().to_string()]
    }

    pub fn json(&self) -> Value {
        json!({
            "while": self.name, "took_s": self.took.as_secs_f64(), "puts_per_s": self.rate(),
            "p99_s": self.p99().as_secs_f64(), "longest_s": self.longest().as_secs_f64(),
            "errors": self.errors.len(),
        })
    }

    /// Puts per second.
    pub fn rate(&self) -> f64 {
        self.puts() / self.took.as_secs_f64()
    }

    pub fn p99(&self) -> Duration {
        self.waits[self.waits.len() * 99 / 100]
    }

    fn longest(&self) -> Duration {
        self.waits[self.waits.len() - 1]
    }
}

/// By one client.
#[derive(Default)]
struct Seen {
    ids: Vec<u64>,
    waits: Vec<Duration>,
    errors: Vec<TableError>,
}

async fn put_until(
    node: Remote,
    pause: Duration,
    begun: Arc<AtomicU64>,
    is_over: Arc<AtomicBool>,
) -> Result<Seen, TableError> {
    let mut seen = Seen::default();
    while seen.ids.is_empty() || !is_over.load(Ordering::Relaxed) {
        let id =
            filled_id(fastrand::u64(..FILLED_ROWS)) + 1 + begun.fetch_add(1, Ordering::Relaxed);
        let (value, began) = (value_of(id), Instant::now());
        while let Err(error) = node.put_row(TABLE, id, value.clone()).await {
            if began.elapsed() > TIMEOUT {
                return Err(error);
            }
            seen.errors.push(error);
            sleep(THINK_TIME).await;
        }
        seen.waits.push(began.elapsed());
        seen.ids.push(id);
        if !pause.is_zero() {
            sleep(pause).await;
        }
    }
    Ok(seen)
}

/// Work that only lets the clients put for so long.
pub async fn nothing_for(seconds: u64) -> Result<()> {
    sleep(Duration::from_secs(seconds)).await;
    Ok(())
}

/// The id of the filled row of this number.
pub fn filled_id(row: u64) -> u64 {
    row << 32
}

/// It does not compress.
fn value_of(id: u64) -> Bytes {
    let mut value = vec![0; VALUE_BYTES];
    fastrand::Rng::with_seed(id).fill(&mut value);
    value.into()
}

/// They share one connection to each node.
pub const CLIENTS: usize = 64;
pub const VALUE_BYTES: usize = 256;
pub const FILLED_ROWS: u64 = 125_000;
const FILLED_AT_ONCE: usize = 1000;

/// With this pause a wait is the cluster's doing, not that of a machine without a free core.
pub const THINK_TIME: Duration = Duration::from_millis(10);
