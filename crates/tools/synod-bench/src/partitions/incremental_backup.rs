//! Encrypted incremental backups of topics and files on one node: what a backup writes after 1 % was added,
//! the time and memory of its restore, and whether a wrong key or a missing piece is refused.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use synod_client::Remote;
use synod_files::Files;
use synod_topics::{Record, TopicClient, TopicSettings};
use tokio::task::JoinSet;

use super::backup::timed;
use super::{Bench, print_target};
use crate::kv::cluster::{Cluster, System};
use crate::table::megabytes;
use crate::work_dir::WorkDir;

/// Options of `bench incremental`.
#[derive(clap::Parser)]
pub struct IncrementalOptions {
    /// Size of the topics and files together, in MB.
    #[arg(long, default_value_t = 10_000)]
    megabytes: u64,
    /// The share of the files.
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u64).range(..=100))]
    files_percent: u64,
    /// Size of each file.
    #[arg(long, default_value_t = 500_000, value_parser = clap::value_parser!(u64).range(1..))]
    file_bytes: u64,
    /// Folder for the backups, if the disk of --data is too small for both.
    #[arg(long, value_name = "DIR")]
    backups: Option<PathBuf>,
}

pub fn run(options: &IncrementalOptions, synod: &Path, work: &WorkDir) -> Result<Value> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(measure(options, Bench { synod, work, flags: &[] }))
}

async fn measure(options: &IncrementalOptions, bench: Bench<'_>) -> Result<Value> {
    let other_disk = options.backups.as_deref().map(|path| WorkDir::new(Some(path))).transpose()?;
    let backups = other_disk.as_ref().unwrap_or(bench.work).fresh("incremental")?;
    let (key, bytes) = (bench.work.absent("backup.key")?, options.megabytes * 1_000_000);
    fs::write(&key, "1".repeat(64))?;
    let command = |verb: &str, flag: String| {
        let mut command = Command::new(bench.synod);
        command.args(["backup", verb, &flag, "--key-file"]).args([&key, &backups]);
        command
    };
    let take_backups = async |cluster: &mut Cluster, nodes: &[Remote]| {
        let settings = TopicSettings { partitions: Some(PARTITIONS), ..TopicSettings::default() };
        TopicClient::new(nodes[0].clone()).create_topic(TOPIC, settings).await?;
        let add_and_back_up = async |directory, bytes| {
            fill(&nodes[0], options, directory, bytes).await?;
            let mut create =
                command("create", format!("--endpoints={}", cluster.endpoints[0].address));
            create.arg("--incremental");
            anyhow::Ok((timed(create).await?, size_of_tree(&backups)?))
        };
        Ok([add_and_back_up("first", bytes).await?, add_and_back_up("second", bytes / 100).await?])
    };
    let [(first, first_bytes), (second, both_bytes)] =
        bench.on_cluster(1, None, take_backups).await?;
    let second_bytes = both_bytes - first_bytes;
    let percent = 100.0 * second_bytes as f64 / first_bytes as f64;
    println!("\n{} of data, {} in the first backup", megabytes(bytes), megabytes(first_bytes));
    let found = format!("{}, {percent:.2} %, {:.1} s", megabytes(second_bytes), second.seconds);
    print_target("after adding 1 %, a backup writes at most 3 %", &found, percent <= 3.0);
    let first = first.report("first backup", bytes);

    bench.work.absent(System::Synod.name())?;
    let data = bench.work.absent("restored")?;
    let restore = || command("restore", format!("--data={}", data.display()));
    let restored = timed(restore()).await?.report("restore", bytes + bytes / 100);
    fs::remove_dir_all(&data)?;
    let expect_refusal = |reason: &str| {
        let error = String::from_utf8(restore().output()?.stderr)?;
        ensure!(error.contains(reason) && !data.exists(), "expected {reason:?}, got {error:?}");
        eprint!("refused before anything was restored: {error}");
        Ok(())
    };
    // The pieces of the first backup alone would be no reason to refuse the second.
    let pieces = fs::read_dir(backups.join("pieces"))?.flatten();
    let newest = pieces.max_by_key(|piece| piece.metadata().and_then(|own| own.modified()).ok());
    fs::remove_file(newest.context("there is no piece")?.path())?;
    expect_refusal("is missing")?;
    fs::write(&key, "2".repeat(64))?;
    expect_refusal("wrong key")?;
    fs::remove_dir_all(&backups)?;
    Ok(json!({
        "bytes": bytes, "first_bytes": first_bytes, "second_bytes": second_bytes, "first": first,
        "second_seconds": second.seconds, "restore": restored,
    }))
}

/// All contents are random, so that compression saves nothing.
async fn fill(
    node: &Remote,
    options: &IncrementalOptions,
    directory: &str,
    bytes: u64,
) -> Result<()> {
    let file_bytes = bytes * options.files_percent / 100;
    let mut producer = TopicClient::new(node.clone()).producer(TOPIC).await?;
    for _ in 0..(bytes - file_bytes) / RECORD_BYTES {
        producer
            .send(Record { value: Some(noise(RECORD_BYTES).into()), ..Record::default() })
            .await?;
    }
    producer.flush().await?;
    let (files, mut uploads) = (Files::new(node.clone()), JoinSet::new());
    for number in 0..file_bytes / options.file_bytes {
        let (files, path) = (files.clone(), format!("{directory}/{number}"));
        let contents = noise(options.file_bytes);
        uploads.spawn(async move { files.put(&path, contents).await.map(drop) });
        if uploads.len() >= MAX_UPLOADS {
            uploads.join_next().await.context("an upload runs")???;
        }
    }
    Ok(uploads.join_all().await.into_iter().collect::<Result<(), _>>()?)
}

fn noise(length: u64) -> Vec<u8> {
    let mut bytes = vec![0; length as usize];
    fastrand::fill(&mut bytes);
    bytes
}

fn size_of_tree(path: &Path) -> Result<u64> {
    match path.is_dir() {
        true => fs::read_dir(path)?.map(|entry| size_of_tree(&entry?.path())).sum(),
        false => Ok(path.metadata()?.len()),
    }
}

const TOPIC: &str = "events";
const PARTITIONS: i32 = 8;
const RECORD_BYTES: u64 = 10_000;
const MAX_UPLOADS: usize = 64;
