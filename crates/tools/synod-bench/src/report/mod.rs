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

use crate::work_dir::WorkDir;
use comparisons::{COMPARISONS, Comparison};
use loads::Bench;
use page::Row;
use runs::Rates;
use setup::Setup;

#[derive(clap::Parser)]
pub struct ReportOptions {
    /// Run only these comparisons.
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
    /// Fill the blocks `setup` and `comparisons` of this page, and write its chart.
    #[arg(long, conflicts_with = "only", value_name = "FILE")]
    page: Option<PathBuf>,
}

/// A failed comparison fails the command after the others ran, and the page stays as it is.
pub fn run(options: &ReportOptions, synod: &Path, work: &WorkDir) -> Result<()> {
    let ReportOptions { seconds, runs, input_mb, ref only, .. } = *options;
    // A build meanwhile must not change what is measured.
    let copy = work.absent("synod")?;
    fs::copy(synod, &copy)?;
    let setup = Setup::detect(&copy, &options.commit)?;
    let saved = work.kept.join(format!("report-{}-{runs}-{seconds}-{input_mb}", setup.digest));
    fs::create_dir_all(&saved)?;
    let (mut rows, mut failed) = (Vec::new(), Vec::new());
    let is_wanted = |own: &&Comparison| only.is_empty() || only.iter().any(|name| name == own.name);
    for comparison in COMPARISONS.iter().filter(is_wanted) {
        for &clients in comparison.clients {
            let name = format!("{}-{clients}", comparison.name);
            let file = &saved.join(&name).with_extension("json");
            eprintln!("bench: {name}");
            if !options.resume {
                runs::save(file, &Rates::default())?;
            }
            let work = &WorkDir::new(Some(&work.kept))?;
            let bench = Bench { synod: &copy, work, saved: file, clients, seconds, runs, input_mb };
            match complete(comparison, &bench) {
                Ok(row) => rows.push(row),
                Err(error) => {
                    eprintln!("bench: {name} FAILED: {error:#}");
                    failed.push(name);
                }
            }
        }
    }
    let method = format!(
        "{}\n- **Runs:** {runs} of each system, for {seconds} s or on {input_mb} MB of input",
        setup.markdown()
    );
    println!("{method}\n\n{}", page::table(&rows));
    ensure!(
        failed.is_empty(),
        "{} failed. `.ci/install bench` installs the peers; --resume runs only the missing rounds",
        failed.join(", ")
    );
    if let Some(path) = &options.page {
        page::write(path, &method, &rows).with_context(|| path.display().to_string())?;
    }
    Ok(())
}

/// Starts no server if all rounds are saved.
fn complete(comparison: &Comparison, bench: &Bench<'_>) -> Result<Row> {
    let mut rates = runs::load(bench.saved)?;
    if runs::finished_rounds(&rates) < bench.runs {
        rates = (comparison.measure)(bench)?;
    }
    Row::new(comparison, bench.clients, &rates).context("a system has no run")
}
