//! Skewed reads on one node, before and after its data grows tenfold.
//!
//! The budget limits the process, not the kernel's page cache, so a cache miss need not reach the disk.

use std::ops::Range;

use anyhow::Result;

use super::report::{Report, Row};
use super::requests::{Speed, Workload, ZIPF_EXPONENT};
use super::{Bench, bulk};
use crate::redis::servers::Servers;
use crate::table::megabytes;
use crate::targets::SKEWED_GETS;

struct Figures {
    loaded_per_second: f64,
    get: Speed,
    max_resident_bytes: u64,
}

pub fn measure(bench: &Bench<'_>) -> Result<Report> {
    let keys = bench.value_count();
    let (small, large) = bench.on(bench.start_synod(1, Some(BUDGET_BYTES))?, |servers| {
        Ok((grow(bench, servers, 0..keys)?, grow(bench, servers, keys..10 * keys)?))
    })?;
    let row = |name, of: fn(&Figures) -> f64| Row::new(name, of(&large), Some(of(&small)));
    let rows = vec![
        row("load, keys/s", |f| f.loaded_per_second),
        row("GET/s", |f| f.get.per_second).ratio_target(SKEWED_GETS),
        row("GET p99, ms", |f| f.get.p99_ms),
        row("peak memory, MB", |f| f.max_resident_bytes as f64 / 1e6),
    ];
    let workload = format!(
        "Zipf ({ZIPF_EXPONENT}) reads of {} MB with a budget of {}; the page cache is not limited",
        10 * bench.options.megabytes,
        megabytes(BUDGET_BYTES)
    );
    Ok(Report { workload, peer: "a tenth of the data", rows })
}

/// Adds these keys, warms the cache, and measures reads of all keys.
fn grow(bench: &Bench<'_>, servers: &Servers, numbers: Range<u64>) -> Result<Figures> {
    let (port, keys, duration) = (servers.ports[0], numbers.end, bench.duration());
    let loaded_per_second = bulk::load_keys(port, numbers, bench.work)?;
    let get = bench.runtime.block_on(async {
        bulk::wait_until_idle(servers, duration / 5).await?;
        Workload::SkewedGet.measure(port, keys, duration).await?;
        Workload::SkewedGet.measure(port, keys, duration).await
    })?;
    Ok(Figures { loaded_per_second, get, max_resident_bytes: servers.max_resident_bytes() })
}

const BUDGET_BYTES: u64 = 1_000_000_000;
