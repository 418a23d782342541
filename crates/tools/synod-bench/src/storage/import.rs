//! `synod table import` on one node with default settings.

use anyhow::Result;

use super::report::{Report, Row};
use super::{Bench, VALUE_BYTES, bulk};
use crate::redis::servers::Servers;

pub fn measure(bench: &Bench<'_>) -> Result<Report> {
    let count = 4 * bench.value_count();
    let rows = bench.on(Servers::synod(bench.synod, 1, bench.work)?, |servers| {
        let rate = bulk::import_rows(bench.synod, servers.etcd_addresses[0], count, bench.work)?;
        Ok(vec![
            Row::new("import, MB/s", bulk::megabytes_per_second(rate), None),
            Row::new("peak memory, MB", servers.max_resident_bytes() as f64 / 1e6, None),
        ])
    })?;
    let workload = format!("table import of {count} rows of {VALUE_BYTES} bytes with random keys");
    Ok(Report { workload, peer: "", rows })
}
