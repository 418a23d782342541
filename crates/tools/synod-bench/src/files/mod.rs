//! Files beside SeaweedFS. This file has the options, and each part has a file of its own.

mod growth;
pub mod http;
mod job;
mod large;
mod s3;
mod slow_uploads;
mod small;
pub mod store;

use std::path::{Path, PathBuf};

use anyhow::Result;
use clap::{ValueEnum, value_parser};
use serde_json::{Map, Value};

use crate::work_dir::WorkDir;
use store::Programs;

/// What to measure, and with which sizes.
#[derive(clap::Parser)]
pub struct FileOptions {
    /// The parts to run.
    #[arg(
        long,
        value_delimiter = ',',
        value_name = "PART,..",
        default_value = "large,small,s3,slow-uploads,growth,job"
    )]
    parts: Vec<Part>,
    /// The sizes of the large files.
    #[arg(long, value_delimiter = ',', default_value = "1000,10000", value_parser = value_parser!(u64).range(1..))]
    megabytes: Vec<u64>,
    /// The number of small files.
    #[arg(long, default_value_t = 100_000, value_parser = value_parser!(u32).range(1..))]
    small_files: u32,
    /// The number of objects in the part `growth`, which is compared with a tenth of it.
    #[arg(long, default_value_t = 1_000_000, value_parser = value_parser!(u32).range(20_000..))]
    objects: u32,
    /// How long each upload of the part `slow-uploads` takes.
    #[arg(long, default_value_t = 60, value_parser = value_parser!(u64).range(1..=200))]
    upload_seconds: u64,
    /// The size of the job's input.
    #[arg(long, default_value_t = 1000, value_parser = value_parser!(u64).range(50..))]
    job_megabytes: u64,
    /// Runs of each large file and each job.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// SeaweedFS's program.
    #[arg(long, value_name = "PATH", default_value_os_t = crate::peers::weed())]
    weed: PathBuf,
}

#[derive(Clone, Copy, ValueEnum)]
enum Part {
    /// One large file into and out of one node.
    Large,
    /// Many small files, and their listing.
    Small,
    /// Small and large objects through the S3 ports.
    S3,
    /// 300 slow uploads within a small memory budget, beside a fast client.
    SlowUploads,
    /// S3 requests with ten times the objects, and their expiry.
    Growth,
    /// A word count on three nodes, with and without the loss of one.
    Job,
}

/// Why SeaweedFS cannot run here.
pub fn missing_prerequisite(options: &FileOptions) -> Option<String> {
    let why = format!("{} is missing: run `.ci/install bench`", options.weed.display());
    (!options.weed.is_file()).then_some(why)
}

/// Measures each part on new servers, prints the results, and returns the figures.
pub fn run(options: &FileOptions, synod: &Path, work: &WorkDir) -> Result<Value> {
    let (programs, mut figures) = (Programs { synod, weed: &options.weed, work }, Map::new());
    for part in &options.parts {
        let (name, measured) = match (part, missing_prerequisite(options)) {
            (Part::Job, _) => ("job", job::measure(synod, work, options)),
            (Part::Growth, _) => ("growth", growth::measure(synod, work, options.objects)),
            (Part::SlowUploads, _) => {
                ("slow_uploads", slow_uploads::measure(programs, options.upload_seconds))
            }
            (_, Some(why)) => anyhow::bail!("{why}"),
            (Part::Large, None) => ("large", large::measure(programs, options)),
            (Part::S3, None) => ("s3", s3::measure(programs, options)),
            (Part::Small, None) => ("small", small::measure(programs, options.small_files)),
        };
        figures.insert(name.to_owned(), measured?);
    }
    Ok(figures.into())
}
