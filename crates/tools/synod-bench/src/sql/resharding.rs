//! A table goes from one server to two, and then to four, while a client writes through Synod.
//!
//! After each step the acknowledged writes are replayed on an unsharded copy. Each shard must then have the
//! count and checksum of its part of that copy. A failed write fails the benchmark.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::Stdio;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::deployment::Deployment;
use super::endpoint::Endpoint;
use crate::table::{Table, megabytes, milliseconds};
use crate::targets::RESHARDING_WAIT_SECONDS;
use crate::work_dir::{WorkDir, output};

pub fn measure(sizes: &[u32], synod: &Path, work: &WorkDir) -> Result<Value> {
    let (mut table, mut figures) = (Table::new(0, &HEADINGS), Vec::new());
    for &rows in sizes {
        eprintln!("bench: loading {rows} rows");
        let deployment = Deployment::start(4, synod, work)?;
        fill(deployment.plain(), rows)?;
        fill(deployment.shards[0].endpoint, rows)?;
        let mut last_id = rows;
        for shards in [2, 4] {
            eprintln!("bench: moving them to {shards} shards");
            deployment.node.process.reset_max_resident_bytes();
            let (time, writes) = reshard(&deployment, shards, &mut last_id)?;
            let peak = deployment.node.process.max_resident_bytes();
            verify(&deployment, shards, &writes.acknowledged, work)?;
            let (seconds, wait) = (time.as_secs_f64(), writes.longest_wait.as_secs_f64());
            let rate = f64::from(rows) / seconds;
            table.row(vec![
                rows.to_string(),
                format!("{} to {shards}", shards / 2),
                format!("{seconds:.1} s"),
                format!("{rate:.0}"),
                megabytes(peak),
                writes.acknowledged.len().to_string(),
                milliseconds(writes.longest_wait),
                RESHARDING_WAIT_SECONDS.verdict(wait),
            ]);
            figures.push(json!({
                "rows": rows, "shards": shards, "seconds": seconds, "rows_per_second": rate,
                "max_resident_bytes": peak, "writes": writes.acknowledged.len(),
                "longest_wait_seconds": wait, "target": RESHARDING_WAIT_SECONDS.json(wait),
            }));
        }
    }
    println!("\n{table}No write failed or was lost, and all checksums are equal.");
    Ok(figures.into())
}

fn fill(endpoint: Endpoint, rows: u32) -> Result<()> {
    endpoint.query(
        "CREATE TABLE users (id INT AUTO_INCREMENT PRIMARY KEY, name VARCHAR(40), \
         email VARCHAR(80), visits INT NOT NULL DEFAULT 0)",
    )?;
    for first in (1..=rows).step_by(FILL_BATCH_ROWS as usize) {
        let last = rows.min(first + FILL_BATCH_ROWS - 1);
        endpoint.query(&format!(
            "SET sql_log_bin = 0; INSERT INTO users (id, name, email) SELECT seq, \
             CONCAT('user ', seq), CONCAT(MD5(seq), '@example.com') FROM seq_{first}_to_{last}"
        ))?;
    }
    Ok(())
}

fn reshard(deployment: &Deployment, shards: u32, last_id: &mut u32) -> Result<(Duration, Writes)> {
    std::thread::scope(|scope| {
        let (running, stopped) = mpsc::channel();
        let writer = scope.spawn(move || write(deployment.node.endpoint, last_id, &stopped));
        let started = Instant::now();
        deployment.sql(&["shard", "users", "--by", &format!("id % {shards}")])?;
        let time = started.elapsed();
        drop(running);
        Ok((time, writer.join().expect("the writer does not panic")?))
    })
}

#[derive(Default)]
struct Writes {
    acknowledged: Vec<String>,
    longest_wait: Duration,
}

/// Inserts, updates and deletes single rows until the channel is closed.
fn write(endpoint: Endpoint, last_id: &mut u32, stopped: &Receiver<()>) -> Result<Writes> {
    let mut client = endpoint.client().stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    let mut input = client.stdin.take().context("its input is piped")?;
    let mut answers = BufReader::new(client.stdout.take().context("its output is piped")?).lines();
    let (mut writes, mut random) = (Writes::default(), fastrand::Rng::with_seed((*last_id).into()));
    while stopped.recv_timeout(WRITE_INTERVAL) == Err(RecvTimeoutError::Timeout) {
        let id = random.u32(1..=*last_id);
        let statement = match random.u8(..4) {
            0 => {
                *last_id += 1;
                format!("INSERT INTO users (id, name) VALUES ({last_id}, 'new');")
            }
            1 => format!("DELETE FROM users WHERE id = {id};"),
            _ => format!("UPDATE users SET visits = visits + 1 WHERE id = {id};"),
        };
        let sent = Instant::now();
        // The client prints nothing for a write.
        writeln!(input, "{statement}\nSELECT 'done';")?;
        answers.next().with_context(|| format!("a write failed: {statement}"))??;
        writes.longest_wait = writes.longest_wait.max(sent.elapsed());
        writes.acknowledged.push(statement);
    }
    drop(input);
    ensure!(client.wait()?.success(), "the writing client failed");
    Ok(writes)
}

fn verify(deployment: &Deployment, shards: u32, writes: &[String], work: &WorkDir) -> Result<()> {
    let (plain, script) = (deployment.plain(), work.absent("writes.sql")?);
    fs::write(&script, format!("BEGIN;\n{}\nCOMMIT;\n", writes.join("\n")))?;
    output(plain.client().stdin(File::open(script)?))?;
    for (number, shard) in (0..shards).zip(&deployment.shards) {
        let expected = plain.query(&format!("{CHECKSUM} WHERE id % {shards} = {number}"))?;
        let found = shard.endpoint.query(CHECKSUM)?;
        ensure!(found == expected, "shard {number} has the checksum {found:?}, not {expected:?}");
    }
    Ok(())
}

const HEADINGS: [&str; 7] =
    ["rows", "shards", "time", "rows/s", "node's peak memory", "writes", "longest wait"];

const CHECKSUM: &str =
    "SELECT COUNT(*), SUM(CRC32(CONCAT_WS(',', id, name, email, visits))) FROM users";

const FILL_BATCH_ROWS: u32 = 500_000;

/// The pause between an acknowledgment and the next write.
const WRITE_INTERVAL: Duration = Duration::from_millis(5);
