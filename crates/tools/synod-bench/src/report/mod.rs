//! `cargo xtask bench report`: runs a fixed plan on one binary, and writes the results into
//! docs/BENCHMARKS.md.

mod bars;
mod chart;
mod markdown;
mod measure;
mod page;
mod plan;
mod setup;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use clap::builder::PossibleValuesParser;
use serde::de::DeserializeOwned;

use crate::work_dir::{WorkDir, root};
use measure::Measured;
use page::Page;
use plan::{PLAN, Section};
use setup::Setup;

#[derive(clap::Parser)]
pub struct ReportOptions {
    /// Only these sections. The page's other figures must be from the same binary.
    #[arg(long, value_delimiter = ',', value_name = "SECTION,..")]
    #[arg(value_parser = PossibleValuesParser::new(PLAN.iter().map(|section| section.name)))]
    only: Vec<String>,
    /// Start no section that is expected to end later than this many minutes from now.
    #[arg(long, value_name = "N")]
    minutes: Option<u32>,
    /// The commit that `--synod-bin` was built from.
    #[arg(long, default_value = "HEAD")]
    commit: String,
    /// Measure nothing, and write the page again from the results in `target/bench/report`.
    #[arg(long)]
    pub reformat: bool,
    /// Write to this copy of docs/BENCHMARKS.md.
    #[arg(long, value_name = "FILE")]
    page: Option<PathBuf>,
}

impl ReportOptions {
    fn sections(&self) -> impl Iterator<Item = &'static Section> {
        PLAN.iter().filter(|section| self.selects(section))
    }

    fn selects(&self, section: &Section) -> bool {
        self.only.is_empty() || self.only.iter().any(|name| name == section.name)
    }

    /// Writes the header and clears the figures of other binaries, so that the page never mixes two.
    fn prepare_page(&self, setup: &Setup) -> Result<Page> {
        let page = Page(self.page.clone().unwrap_or_else(|| root().join("docs/BENCHMARKS.md")));
        let mut outdated = Vec::new();
        for section in PLAN {
            if page.digest(section.name)?.is_some_and(|digest| digest != setup.digest) {
                ensure!(
                    self.selects(section),
                    "the figures of {} are from another binary: use that one, or leave out --only",
                    section.name
                );
                outdated.push(section.name);
            }
        }
        outdated.into_iter().try_for_each(|name| page.write(name, None, "Not measured."))?;
        page.write(SETUP, Some(&setup.digest), &setup.markdown())?;
        Ok(page)
    }
}

/// Writes each section as soon as it is measured. A failed one fails the command after the others ran.
pub fn run(options: &ReportOptions, synod: &Path, work: &WorkDir) -> Result<()> {
    let (started, results) = (Instant::now(), work.kept.join(RESULTS));
    let synod = synod.canonicalize()?;
    let setup = Setup::detect(&synod, &options.commit)?;
    let page = options.prepare_page(&setup)?;
    fs::create_dir_all(&results)?;
    save(&results, SETUP, &setup)?;
    println!("{}\n\nResults and logs are in {}", setup.markdown(), results.display());
    for_each_section(options, &|section| {
        let end = started.elapsed().as_secs() + section.expected_seconds;
        let fits = options.minutes.is_none_or(|minutes| end <= 60 * u64::from(minutes));
        ensure!(fits, "it does not fit into --minutes");
        let measured = measure::section(section, &setup, &synod, work, &results)?;
        save(&results, section.name, &measured)?;
        publish(&page, section, &measured)
    })
}

/// Writes the page from the saved results.
pub fn reformat(options: &ReportOptions, work: &WorkDir) -> Result<()> {
    let results = work.kept.join(RESULTS);
    let setup: Setup = load(&results, SETUP)?;
    let page = options.prepare_page(&setup)?;
    for_each_section(options, &|section| {
        let measured: Measured = load(&results, section.name)?;
        ensure!(measured.digest == setup.digest, "its saved result is from another binary");
        publish(&page, section, &measured)
    })
}

fn for_each_section(options: &ReportOptions, step: &dyn Fn(&Section) -> Result<()>) -> Result<()> {
    let mut failed = Vec::new();
    for section @ Section { name, expected_seconds, .. } in options.sections() {
        let started = Instant::now();
        let outcome = step(section);
        let seconds = started.elapsed().as_secs();
        match outcome {
            Ok(()) => println!("{name}: {seconds} s (planned: {expected_seconds} s)"),
            Err(error) => {
                println!("{name}: FAILED after {seconds} s: {error:#}");
                failed.push(*name);
            }
        }
    }
    ensure!(failed.is_empty(), "sections failed; repeat them with --only {}", failed.join(","));
    Ok(())
}

fn publish(page: &Page, section: &Section, measured: &Measured) -> Result<()> {
    let mut parts = Vec::new();
    if let Some((title, bars)) = section.chart {
        let bars = bars(&measured.figures).context("the result lacks the chart's figures")?;
        let link = page.write_image(section.name, &chart::svg(title, &bars))?;
        parts.push(format!("![{title}]({link})"));
    }
    parts.push(format!("`{}`", measured.command));
    parts.push(markdown::from_output(&measured.output, section.omitted));
    page.write(section.name, Some(&measured.digest), &parts.join("\n\n"))
}

fn save(results: &Path, name: &str, value: &impl serde::Serialize) -> Result<()> {
    let path = results.join(format!("{name}.json"));
    fs::write(&path, serde_json::to_vec_pretty(value)?).with_context(|| path.display().to_string())
}

fn load<T: DeserializeOwned>(results: &Path, name: &str) -> Result<T> {
    let path = results.join(format!("{name}.json"));
    Ok(serde_json::from_slice(&fs::read(&path).with_context(|| path.display().to_string())?)?)
}

const RESULTS: &str = "report";

/// The name of the header's block and file.
const SETUP: &str = "setup";

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[test]
    fn a_page_never_has_figures_of_two_binaries() {
        let work = WorkDir::new(Some(&std::env::temp_dir())).unwrap();
        let path = work.absent("page.md").unwrap();
        let names = PLAN.iter().map(|section| section.name).chain([SETUP]);
        let blocks = names.map(|name| format!("Method.\n<!-- bench {name} -->\n<!-- end -->\n"));
        fs::write(&path, String::from_iter(blocks)).unwrap();
        let prepare = |digest: &str, only: &[&str]| {
            let arguments = [&["report", "--page", path.to_str().unwrap()], only].concat();
            let setup = Setup { digest: digest.into(), ..Setup::default() };
            ReportOptions::parse_from(arguments).prepare_page(&setup)
        };
        let count = |text| fs::read_to_string(&path).unwrap().matches(text).count();

        prepare("aa", &[]).unwrap().write("etcd", Some("aa"), "7 puts/s").unwrap();
        assert!(prepare("aa", &["--only=redis"]).is_ok());
        assert!(prepare("bb", &["--only=redis"]).is_err());
        assert_eq!((count("7 puts/s"), count("bb")), (1, 0));

        prepare("bb", &[]).unwrap();
        assert_eq!((count("7 puts/s"), count("aa"), count("Method.")), (0, 0, PLAN.len() + 1));
    }

    #[test]
    fn sections_after_a_failed_one_still_run() {
        let options = ReportOptions::parse_from(["report", "--only=etcd,redis,kafka"]);
        let step = |section: &Section| (section.name == "redis").then_some(()).context("failed");
        let error = for_each_section(&options, &step).unwrap_err().to_string();
        assert!(error.ends_with("--only etcd,kafka"), "{error}");
    }
}
