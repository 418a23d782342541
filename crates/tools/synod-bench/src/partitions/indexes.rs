//! What an index costs a put, and how the time of a lookup grows with the table.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use synod_client::Remote;
use synod_tables::{IndexScan, Scheme, TableError, Tables, Txn};
use tokio::task::JoinSet;

use super::load::{CLIENTS, VALUE_BYTES};
use super::{Bench, TABLE, print_target, retry};
use crate::statistics::Spread;
use crate::table::Table;

#[derive(clap::Args)]
pub struct IndexOptions {
    /// Pairs of runs of the part `indexes`, with and without an index.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    index_pairs: u32,
    /// Duration of each of its runs.
    #[arg(long, default_value_t = 6, value_parser = clap::value_parser!(u64).range(1..=600))]
    index_seconds: u64,
    /// Rows of its large table; the small one has 10,000.
    #[arg(long, default_value_t = 1_000_000)]
    #[arg(value_parser = clap::value_parser!(u64).range(SMALL_ROWS..))]
    index_rows: u64,
}

pub async fn measure(bench: Bench<'_>, options: &IndexOptions) -> Result<Value> {
    let puts = measure_puts(bench, options).await?;
    Ok(json!({ "puts": puts, "lookups": measure_lookups(bench, options).await? }))
}

async fn measure_puts(bench: Bench<'_>, options: &IndexOptions) -> Result<Value> {
    let mut table = Table::new(0, &["puts/s without an index", "with one"]);
    let (time, mut pairs) = (Duration::from_secs(options.index_seconds), Vec::new());
    for pair in 0..options.index_pairs {
        let mut rates = [0.0; 2];
        // The order alternates, because the machine's speed drifts.
        for has_index in [pair % 2 == 1, pair % 2 == 0] {
            let run = bench.on_cluster(1, Some(SCHEME), async |_, nodes| {
                if has_index {
                    nodes[0].create_index(TABLE, INDEX, &["owner"]).await?;
                }
                put_for(&nodes[0], WARM_UP).await?;
                put_for(&nodes[0], time).await
            });
            rates[usize::from(has_index)] = run.await?;
        }
        table.row(rates.iter().map(|rate| format!("{rate:.0}")).collect());
        pairs.push(rates);
    }
    print!("\n{CLIENTS} clients put new JSON rows of {VALUE_BYTES} B on one node\n{table}");
    let ratios = Vec::from_iter(pairs.iter().map(|[without, with]| with / without));
    let ratio = Spread::of(ratios).context("no pair has run")?;
    let target = "with one index, puts keep 0.75 of their rate";
    print_target(target, &format!("{ratio:.2}"), ratio.median >= 0.75);
    let figures =
        |[without, with]: &[f64; 2]| json!({ "without_per_s": without, "with_per_s": with });
    Ok(pairs.iter().map(figures).collect())
}

/// Returns the puts per second.
async fn put_for(node: &Remote, time: Duration) -> Result<f64> {
    let (began, mut clients) = (Instant::now(), JoinSet::new());
    for _ in 0..CLIENTS {
        let node = node.clone();
        clients.spawn(async move {
            let mut count = 0_u64;
            while began.elapsed() < time {
                let id = fastrand::u64(..);
                node.put_row(TABLE, id, row(id)).await?;
                count += 1;
            }
            Ok::<_, TableError>(count)
        });
    }
    let count = clients.join_all().await.into_iter().sum::<Result<u64, TableError>>()?;
    Ok(count as f64 / began.elapsed().as_secs_f64())
}

async fn measure_lookups(bench: Bench<'_>, options: &IndexOptions) -> Result<Value> {
    let mut table = Table::new(0, &["rows", "build", "median lookup", "p99"]);
    let (mut medians, mut figures) = (Vec::new(), Vec::new());
    for rows in [SMALL_ROWS, options.index_rows] {
        let run = bench.on_cluster(1, Some(SCHEME), async |_, nodes| {
            fill(&nodes[0], rows).await?;
            let began = Instant::now();
            nodes[0].create_index(TABLE, INDEX, &["owner"]).await?;
            let build = began.elapsed().as_secs_f64();
            look_up_for(&nodes[0], rows, WARM_UP).await?;
            let time = Duration::from_secs(options.index_seconds);
            Ok((build, look_up_for(&nodes[0], rows, time).await?))
        });
        let (build, times) = run.await?;
        let [median, p99] = [50, 99].map(|share| times[times.len() * share / 100].as_secs_f64());
        let [median_cell, p99_cell] = [median, p99].map(|time| format!("{:.0} µs", time * 1e6));
        table.row(vec![rows.to_string(), format!("{build:.1} s"), median_cell, p99_cell]);
        figures.push(json!({ "rows": rows, "build_s": build, "median_s": median, "p99_s": p99 }));
        medians.push(median);
    }
    print!("\none client finds a random row by its field\n{table}");
    let (ratio, rows) = (medians[1] / medians[0], options.index_rows);
    let target = format!("a lookup among {rows} rows costs at most twice that among {SMALL_ROWS}");
    print_target(&target, &format!("{ratio:.2}"), ratio <= 2.0);
    Ok(figures.into())
}

async fn fill(node: &Remote, rows: u64) -> Result<()> {
    for first in (0..rows).step_by(FILLED_AT_ONCE) {
        let ids = (first..rows).take(FILLED_AT_ONCE);
        let txn = ids.fold(Txn::default(), |txn, id| txn.put(id, row(id)));
        let write = async || Ok(node.transact(TABLE, txn.clone()).await?);
        retry(write).await.context("filling the table")?;
    }
    Ok(())
}

/// Returns the time of each lookup: at least one, in ascending order.
async fn look_up_for(node: &Remote, rows: u64, time: Duration) -> Result<Vec<Duration>> {
    let (began, mut times) = (Instant::now(), Vec::new());
    while times.is_empty() || began.elapsed() < time {
        let id = fastrand::u64(..rows);
        let (scan, asked_at) = (IndexScan::new(INDEX).equal(owner(id)), Instant::now());
        let page = node.scan_index(TABLE, &scan).await?;
        times.push(asked_at.elapsed());
        let is_right = matches!(&page.rows[..], [(key, _)] if key.id() == Some(id));
        ensure!(is_right && page.next.is_none(), "the lookup of row {id} has found {page:?}");
    }
    times.sort_unstable();
    Ok(times)
}

/// It is unique, and its order is unrelated to that of the IDs.
fn owner(id: u64) -> String {
    format!("{:016x}", id.wrapping_mul(0x9e37_79b9_7f4a_7c15))
}

fn row(id: u64) -> String {
    let mut text =
        format!(r#"{{"owner":"{}","model":"t-1000","seen":1767225600,"note":""#, owner(id));
    let mut random = fastrand::Rng::with_seed(id);
    let note = std::iter::repeat_with(|| random.alphanumeric()).take(VALUE_BYTES - text.len() - 2);
    text.extend(note);
    text + "\"}"
}

const INDEX: &str = "by-owner";
const SCHEME: Scheme = Scheme::Hash(4);
const SMALL_ROWS: u64 = 10_000;
const FILLED_AT_ONCE: usize = 1000;
const WARM_UP: Duration = Duration::from_secs(1);
