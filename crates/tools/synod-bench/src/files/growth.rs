//! Whether S3 requests get slower with ten times the objects, and whether expiry frees their space.
//!
//! Each size has its own node. Requests alternate between them, so that both meet the same noise.

use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::http::Connection;
use crate::kv::cluster::free_addresses;
use crate::process::Process;
use crate::redis::servers::disk_bytes;
use crate::statistics::Spread;
use crate::table::{Table, megabytes};
use crate::targets::{EXPIRED_SPACE_FREED, OBJECT_GROWTH, Target};
use crate::work_dir::WorkDir;

pub fn measure(synod: &Path, work: &WorkDir, count: u32) -> Result<Value> {
    let nodes = [Node::load(synod, work, count / 10)?, Node::load(synod, work, count)?];
    let mut connections = [nodes[0].connect()?, nodes[1].connect()?];
    let [few, many] = nodes.each_ref().map(|node| format!("{} objects", node.count));
    let mut table = Table::new(1, &["median", &few, &many, "verdict"]);
    let (mut figures, mut random) = (json!({ "objects": count }), fastrand::Rng::with_seed(1));
    for (name, samples, request) in REQUESTS {
        let mut times = [Vec::new(), Vec::new()];
        for side in (0..2 * samples).map(|turn| turn % 2) {
            let (number, started_at) =
                (random.u32(..nodes[side].count - PAGE_KEYS), Instant::now());
            request(&mut connections[side], number)?;
            times[side].push(started_at.elapsed().as_secs_f64() * 1e3);
        }
        let [few, many] = times.map(|own| Spread::of(own).context("no sample"));
        let (few, many) = (few?.median, many?.median);
        let verdict = format!("{:.2}x, {}", many / few, OBJECT_GROWTH.verdict(many / few));
        table.row(vec![name.into(), format!("{few:.3} ms"), format!("{many:.3} ms"), verdict]);
        figures[format!("{name}_ms")] = json!([few, many]);
    }
    let (expiry, summary) = nodes[1].expire()?;
    let [few, many] = nodes.each_ref().map(|node| node.process.max_resident_bytes());
    let verdict = Target::AtMost((BUDGET_BYTES / 1_000_000) as f64).verdict(many as f64 / 1e6);
    table.row(vec!["peak memory".into(), megabytes(few), megabytes(many), verdict]);
    figures["peak_bytes"] = json!([few, many]);
    figures["expiry"] = expiry;
    println!(
        "\nS3: objects of {OBJECT_BYTES} bytes, pages of {PAGE_KEYS} keys\n{table}\n{summary}"
    );
    Ok(figures)
}

struct Node {
    process: Process,
    address: std::net::SocketAddr,
    folder: PathBuf,
    count: u32,
}

impl Node {
    fn load(synod: &Path, work: &WorkDir, count: u32) -> Result<Node> {
        let (folder, addresses) = (work.fresh(&format!("objects-{count}"))?, free_addresses(3)?);
        let arguments = [
            "server".to_owned(),
            format!("--data={}", folder.display()),
            format!("--listen-client={}", addresses[0]),
            format!("--listen-peer={}", addresses[1]),
            format!("--listen-s3={}", addresses[2]),
            format!("--memory-budget={}MiB", BUDGET_BYTES >> 20),
        ];
        let mut process =
            Process::start(synod, &arguments, folder.with_extension("log"), Stdio::piped())?;
        process.wait_until_ready()?;
        let address = addresses[2];
        Connection::open(address)?.put_bytes("/bench", b"")?;
        let client = |first: u32| -> Result<()> {
            let mut connection = Connection::open(address)?;
            (first..count).step_by(LOADERS as usize).try_for_each(|number| {
                connection.put_bytes(&url(number), &contents(number, OBJECT_BYTES))
            })
        };
        std::thread::scope(|scope| {
            let all = Vec::from_iter((0..LOADERS).map(|first| scope.spawn(move || client(first))));
            all.into_iter().try_for_each(|own| own.join().expect("a client does not panic"))
        })?;
        Ok(Node { process, address, folder, count })
    }

    fn connect(&self) -> Result<Connection> {
        Connection::open(self.address)
    }

    /// Expires all objects, after adding some that are too large to be stored in the index.
    fn expire(&self) -> Result<(Value, String)> {
        let (mut connection, large_count) = (self.connect()?, self.count / 4000);
        for number in 0..large_count {
            connection.put_bytes(&format!("/bench/large/{number}"), &contents(number, 1 << 20))?;
        }
        // The log's size does not depend on the number of objects.
        let size = || disk_bytes(&self.folder).saturating_sub(disk_bytes(&self.folder.join("wal")));
        let (before, started_at) = (size(), Instant::now());
        connection.put_bytes("/bench?lifecycle", RULES.as_bytes())?;
        while key_count(&mut connection, "max-keys=1")? > 0 {
            ensure!(started_at.elapsed() < EXPIRY_TIMEOUT, "the objects have not expired");
            std::thread::sleep(POLL_INTERVAL);
        }
        let deleted = started_at.elapsed();
        let freed = |after: u64| 1.0 - after as f64 / before as f64;
        while !EXPIRED_SPACE_FREED.is_met(freed(size()))
            && started_at.elapsed() < deleted + FREEING_TIMEOUT
        {
            std::thread::sleep(POLL_INTERVAL);
        }
        let (after, deleted, waited) = (size(), deleted.as_secs(), started_at.elapsed().as_secs());
        let summary = format!(
            "Expiry, with {large_count} more objects of 1 MiB: all deleted after {deleted} s. Disk without \
             the log: {} before, {} after {waited} s; {:.2} freed, {}",
            megabytes(before),
            megabytes(after),
            freed(after),
            EXPIRED_SPACE_FREED.verdict(freed(after))
        );
        let figures = json!({
            "deleted_seconds": deleted, "freed_seconds": waited, "disk_bytes": [before, after],
        });
        Ok((figures, summary))
    }
}

fn list(connection: &mut Connection, number: u32) -> Result<()> {
    let found = key_count(connection, &format!("start-after={number:010}"))?;
    ensure!(found == PAGE_KEYS as usize, "a page has {found} keys");
    Ok(())
}

fn get(connection: &mut Connection, number: u32) -> Result<()> {
    let mut read = Vec::new();
    connection.get(&url(number), &mut read)?;
    ensure!(read == contents(number, OBJECT_BYTES), "object {number} has changed");
    Ok(())
}

/// A new key between two old ones.
fn put(connection: &mut Connection, number: u32) -> Result<()> {
    connection.put_bytes(&(url(number) + "-new"), &contents(number, OBJECT_BYTES))
}

fn key_count(connection: &mut Connection, query: &str) -> Result<usize> {
    let mut page = Vec::new();
    connection.get(&format!("/bench?list-type=2&{query}"), &mut page)?;
    Ok(str::from_utf8(&page)?.matches("<Key>").count())
}

fn url(number: u32) -> String {
    format!("/bench/{number:010}")
}

fn contents(number: u32, size_bytes: usize) -> Vec<u8> {
    let mut contents = vec![0; size_bytes];
    fastrand::Rng::with_seed(number.into()).fill(&mut contents);
    contents
}

type Request = fn(&mut Connection, u32) -> Result<()>;

/// Each with its number of samples.
const REQUESTS: [(&str, usize, Request); 3] =
    [("page", 300, list), ("get", 5000, get), ("put", 2000, put)];
const OBJECT_BYTES: usize = 256;
const PAGE_KEYS: u32 = 1000;
/// Many writers share each sync.
const LOADERS: u32 = 64;
/// Less than the contents of a million objects and their index.
const BUDGET_BYTES: u64 = 256 << 20;
const RULES: &str = "<LifecycleConfiguration><Rule><Filter/><Status>Enabled</Status>\
    <Expiration><Date>2020-01-01T00:00:00Z</Date></Expiration></Rule></LifecycleConfiguration>";
const POLL_INTERVAL: Duration = Duration::from_secs(2);
const EXPIRY_TIMEOUT: Duration = Duration::from_mins(20);
const FREEING_TIMEOUT: Duration = Duration::from_mins(5);
