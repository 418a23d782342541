//! The bytes that a small merging key adds to a partition's records, before compression.

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};
use synod_resp::Reply;

use super::pair::{MERGING, PLAIN, Pair, connect};
use crate::redis::cases::fill;
use crate::redis::servers::Servers;
use crate::targets::MERGING_EXTRA_BYTES;

pub fn measure(pair: &Pair, keys: u64) -> Result<Value> {
    let per_key = |prefix| {
        let before = [used_disk(&pair.writer)?, used_disk(&pair.other)?];
        fill(&mut connect(&pair.writer)?, prefix, 0..keys)?;
        pair.sync()?;
        let growth = [used_disk(&pair.writer)? - before[0], used_disk(&pair.other)? - before[1]];
        anyhow::Ok(growth.map(|bytes| bytes / keys as f64))
    };
    let ([plain, _], [written, merged]) = (per_key(PLAIN)?, per_key(MERGING)?);
    ensure!(plain > 0.0 && merged > plain, "used_disk does not include the new keys");
    let extra = written.max(merged) - plain;
    println!(
        "\nbytes per key of 16 bytes with a value of 3: plain {plain:.0}, merging {written:.0}, at the \
         other site {merged:.0}; {extra:.0} more; {}",
        MERGING_EXTRA_BYTES.verdict(extra)
    );
    Ok(json!({
        "plain_bytes": plain, "written_bytes": written, "merged_bytes": merged,
        "target": MERGING_EXTRA_BYTES.json(extra),
    }))
}

fn used_disk(site: &Servers) -> Result<f64> {
    let Reply::Bulk(text) = connect(site)?.call(&["INFO", "memory"])? else {
        bail!("INFO returned no text");
    };
    let bytes = str::from_utf8(&text)?.lines().find_map(|line| line.strip_prefix("used_disk:"));
    Ok(bytes.context("INFO has no used_disk")?.parse()?)
}
