//! The time from resuming a stopped site until it has acknowledged the keys that were written meanwhile.

use std::time::Instant;

use anyhow::{Result, ensure};
use rustix::process::Signal;
use serde_json::{Value, json};

use super::pair::{MERGING, Pair, connect};
use crate::redis::cases::fill;
use crate::targets::MILLION_MERGES_SECONDS;

pub fn measure(pair: &mut Pair, keys: u64) -> Result<Value> {
    pair.other.signal(Signal::STOP)?;
    fill(&mut connect(&pair.writer)?, MERGING, 0..keys)?;
    let started_at = Instant::now();
    pair.other.signal(Signal::CONT)?;
    pair.sync()?;
    let seconds = started_at.elapsed().as_secs_f64();
    let merged = connect(&pair.other)?.count(&["DBSIZE"])?;
    ensure!(merged == keys, "the other site has {merged} of {keys} keys");
    let target = (keys == 1_000_000).then_some(MILLION_MERGES_SECONDS);
    let verdict = target.map_or("not judged".into(), |target| target.verdict(seconds));
    println!("\n{keys} changed keys merged in {seconds:.1} s; {verdict}");
    Ok(json!({ "keys": keys, "seconds": seconds, "target": target.map(|own| own.json(seconds)) }))
}
