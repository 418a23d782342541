//! How long `synod up -- true` takes, from its start until the node and its data are gone.

use std::path::Path;
use std::process::Command;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::statistics::Spread;
use crate::targets::UP_COMMAND_MILLISECONDS;
use crate::work_dir::{WorkDir, output};

/// Prints the result, and returns the figures.
pub fn run(synod: &Path, work: &WorkDir) -> Result<Value> {
    let (directory, mut runs) = (work.fresh("throwaway")?, Vec::new());
    for _ in 0..RUNS {
        let started_at = Instant::now();
        output(Command::new(synod).args(["up", "--", "true"]).env("TMPDIR", &directory))?;
        runs.push(started_at.elapsed().as_secs_f64() * 1e3);
        ensure!(std::fs::read_dir(&directory)?.next().is_none(), "the node's data was not removed");
    }
    let (spread, target) = (Spread::of(runs).context("no run")?, UP_COMMAND_MILLISECONDS);
    println!("\nsynod up -- true: {spread:.0} ms, {}", target.verdict(spread.median));
    let mut figures = spread.json();
    figures["target"] = target.json(spread.median);
    Ok(figures)
}

const RUNS: usize = 11;
