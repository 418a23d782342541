//! `cargo xtask bench report`: compares one binary with its peers, and writes the table and the chart of
//! docs/BENCHMARKS.md.

mod chart;
mod comparisons;
mod loads;
mod minio;
mod page;
mod runs;
mod setup;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use clap::builder::PossibleValuesParser;
use clap::value_parser;

use crate::work_dir::{WorkDir, root};
use comparisons::{COMPARISONS, Comparison};
use loads::Bench;
use page::Row;
use runs::Rates;
use setup::Setup;

#[derive(clap::Parser)]
pub struct ReportOptions {
    /// Print only these comparisons, and leave the page as it is.
    #[arg(long, value_delimiter = ',', value_name = "NAME,..")]
    #[arg(value_parser = PossibleValuesParser::new(COMPARISONS.iter().map(|own| own.name)))]
    only: Vec<String>,
    /// The length of a run.
    #[arg(long, default_value_t = 30, value_parser = value_parser!(u32).range(1..=600))]
    seconds: u32,
    /// Runs of each system.
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u32).range(1..=100))]
    runs: u32,
    /// The input of a job, in millions of bytes.
    #[arg(long, default_value_t = 1000)]
    input_mb: u32,
    /// Keep what was measured earlier with the same binary and options.
    #[arg(long)]
    resume: bool,
    /// The commit that `--synod-bin` was built from.
    #[arg(long, default_value = "HEAD")]
    commit: String,
    /// Write to this copy of docs/BENCHMARKS.md.
    #[arg(long, value_name = "FILE")]
    page: Option<PathBuf>,
}

/// A failed comparison fails the command after the others ran, and the page stays as it is.
pub fn run(options: &ReportOptions, synod: &Path, work: &WorkDir) -> Result<()> {
    let ReportOptions { seconds, runs, input_mb, ref only, .. } = *options;
    let synod = synod.canonicalize()?;
    let setup = Setup::detect(&synod, &options.commit)?;
    let saved = work.kept.join(format!("report-{}-{runs}-{seconds}-{input_mb}", setup.digest));
    fs::create_dir_all(&saved)?;
    let (mut rows, mut has_failed) = (Vec::new(), false);
    let is_wanted = |own: &&Comparison| only.is_empty() || only.iter().any(|name| name == own.name);
    for comparison in COMPARISONS.iter().filter(is_wanted) {
        for &clients in comparison.clients {
            let name = format!("{}-{clients}", comparison.name);
            let file = saved.join(&name).with_extension("json");
            eprintln!("bench: {name}");
            if !(options.resume && file.exists()) {
                let work = &WorkDir::new(Some(&work.kept))?;
                let bench = Bench { synod: &synod, work, clients, seconds, runs, input_mb };
                match (comparison.measure)(&bench) {
                    Ok(rates) => {
                        ensure!(setup::digest(&synod)? == setup.digest, "the binary has changed");
                        fs::write(&file, serde_json::to_vec(&rates)?)?;
                    }
                    Err(error) => {
                        eprintln!("bench: {name} FAILED: {error:#}");
                        has_failed = true;
                        continue;
                    }
                }
            }
            let rates: Rates = serde_json::from_slice(&fs::read(&file)?)?;
            rows.push(Row::new(comparison, clients, &rates).context("a system has no run")?);
        }
    }
    let method = format!(
        "{}\n- **Runs:** {runs} of each system, for {seconds} s or on {input_mb} MB of input",
        setup.markdown()
    );
    println!("{method}\n\n{}", page::table(&rows));
    ensure!(
        !has_failed,
        "a comparison failed. `.ci/install bench` installs the peers; --resume continues"
    );
    if only.is_empty() {
        let path = options.page.clone().unwrap_or_else(|| root().join("docs/BENCHMARKS.md"));
        page::write(&path, &method, &rows).with_context(|| path.display().to_string())?;
    }
    Ok(())
}
