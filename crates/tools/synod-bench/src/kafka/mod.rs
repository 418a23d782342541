//! Topics beside Apache Kafka: one node of each, with the same client and disk. This file has the options,
//! and each part has a file of its own.

pub mod broker;
mod deletion;
mod disk;
pub mod generator;
mod idle;
mod kcat;
mod large;
mod speed;

use std::path::Path;

use anyhow::{Result, bail};
use clap::{ValueEnum, value_parser};
use serde_json::{Map, Value, json};

use crate::work_dir::{WorkDir, target};
use broker::System;
use generator::Generator;

/// What to measure, and with which load.
#[derive(clap::Parser)]
pub struct KafkaOptions {
    /// The parts to run.
    #[arg(long, value_delimiter = ',', default_value = "speed", value_name = "PART,..")]
    parts: Vec<Part>,
    /// The systems that `speed` compares.
    #[arg(long, value_delimiter = ',', value_name = "SYSTEM,..")]
    #[arg(default_value = "kafka-sync,synod,kafka")]
    only: Vec<System>,
    /// The producers of `speed`.
    #[arg(long, value_delimiter = ',', default_value = "franz-go,kcat", value_name = "CLIENT,..")]
    clients: Vec<Client>,
    /// The length of a run.
    #[arg(long, default_value_t = 20.0, value_parser = seconds)]
    seconds: f64,
    /// Runs of each system for each row.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// Seconds of unmeasured producing at the start of `speed`, for Java's JIT compiler.
    #[arg(long, default_value_t = 24.0, value_parser = seconds)]
    warm_up: f64,
    /// The record sizes of `speed`.
    #[arg(long, value_delimiter = ',', default_value = "100,1024", value_name = "N,..")]
    #[arg(value_parser = value_parser!(u32).range(1..))]
    record_bytes: Vec<u32>,
    /// The partition counts of `speed`.
    #[arg(long, value_delimiter = ',', default_value = "1,64", value_name = "N,..")]
    #[arg(value_parser = value_parser!(u32).range(1..))]
    partitions: Vec<u32>,
    /// Producers, each with its own connection.
    #[arg(long, default_value_t = 4, value_parser = value_parser!(u32).range(1..))]
    producers: u32,
    /// The largest batch. The default is that of Java's client.
    #[arg(long, default_value_t = 16_384)]
    batch_bytes: u32,
    /// How long a partial batch waits. The default is that of Java's client.
    #[arg(long, default_value_t = 5)]
    linger_ms: u32,
    /// The number of partitions that `idle` creates.
    #[arg(long, default_value_t = 10_000, value_parser = value_parser!(u32).range(1..))]
    idle_partitions: u32,
    /// The size of the partition that `large` fills.
    #[arg(long, default_value_t = 10_000, value_parser = value_parser!(u32).range(1..))]
    large_megabytes: u32,
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Part {
    /// Produce rate, consume rate and peak memory, beside Kafka.
    Speed,
    /// Synod's memory per idle partition.
    Idle,
    /// Synod with a large partition: restart time, and produce rate while it is read from the start.
    Large,
    /// The time to delete 100 topics, beside Kafka.
    Deletion,
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Client {
    /// With --batch-bytes and --linger-ms.
    FranzGo,
    /// With librdkafka's defaults: batches of up to 1 MB, and no idempotence.
    Kcat,
}

/// What all parts need.
struct Bench<'a> {
    options: &'a KafkaOptions,
    synod: &'a Path,
    work: &'a WorkDir,
    generator: Generator,
}

fn seconds(text: &str) -> Result<f64, &'static str> {
    let seconds = text.parse().ok().filter(|seconds| (0.1..=600.0).contains(seconds));
    seconds.ok_or("expected 0.1 to 600 seconds")
}

/// Why these options cannot be measured here, if so.
pub fn missing_prerequisite(options: &KafkaOptions) -> Option<&'static str> {
    if !target().join("clients/go/pkg/mod/github.com/twmb").exists() {
        return Some("franz-go is not installed: run `.ci/install bench`");
    }
    let needs_kafka = options.parts.contains(&Part::Deletion)
        || options.parts.contains(&Part::Speed) && options.only != [System::Synod];
    (needs_kafka && !broker::kafka_jars().join("filled-by").exists())
        .then_some("Kafka is not installed: run `.ci/install bench`, or use `--only synod`")
}

/// Measures, prints tables, and returns the figures.
pub fn run(options: &KafkaOptions, synod: &Path, work: &WorkDir) -> Result<Value> {
    if let Some(why) = missing_prerequisite(options) {
        bail!(why);
    }
    let bench = Bench { options, synod, work, generator: Generator::build(options, work)? };
    let KafkaOptions { producers, batch_bytes, linger_ms, rounds, seconds, .. } = options;
    let load = format!(
        "{producers} producers, acks=all, no compression; franz-go with idempotence, batches of \
         {batch_bytes} bytes, linger {linger_ms} ms; 1 consumer; {rounds} runs of {seconds} s"
    );
    println!("\n{load}");
    let mut figures = Map::from_iter([("load".to_owned(), json!(load))]);
    for part in &options.parts {
        let (name, measured) = match part {
            Part::Speed => ("speed", speed::measure(&bench)?),
            Part::Idle => ("idle", idle::measure(&bench)?),
            Part::Large => ("large", large::measure(&bench)?),
            Part::Deletion => ("deletion", deletion::measure(&bench)?),
        };
        figures.insert(name.to_owned(), measured);
    }
    Ok(figures.into())
}
