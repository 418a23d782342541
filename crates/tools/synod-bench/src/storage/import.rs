//! `synod table import` on one node with default settings. The baseline is both the server and the client.

use std::path::Path;

use anyhow::{Context, Result};

use super::report::{Report, Row};
use super::{Bench, VALUE_BYTES, bulk};
use crate::redis::servers::Servers;
use crate::targets::IMPORT_OVER_BASELINE;

pub fn measure(bench: &Bench<'_>) -> Result<Report> {
    let count = 4 * bench.value_count();
    let import = |synod: &Path| {
        bench.on(Servers::synod(synod, 1, bench.work)?, |servers| {
            let rate = bulk::import_rows(synod, servers.etcd_addresses[0], count, bench.work)?;
            Ok((bulk::megabytes_per_second(rate), servers.max_resident_bytes() as f64 / 1e6))
        })
    };
    let (rate, memory) = import(bench.synod)?;
    let baseline = bench.options.baseline.as_deref().map(import).transpose();
    let (baseline_rate, baseline_memory) = baseline.context("the baseline")?.unzip();
    let rows = vec![
        Row::new("import, MB/s", rate, baseline_rate).ratio_target(IMPORT_OVER_BASELINE),
        Row::new("peak memory, MB", memory, baseline_memory),
    ];
    let workload = format!("table import of {count} rows of {VALUE_BYTES} bytes with random keys");
    Ok(Report { workload, peer: "baseline", rows })
}
