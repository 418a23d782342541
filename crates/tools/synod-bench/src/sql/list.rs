//! An issue tracker's list page: a count and 25 sorted rows, through joins with small unsharded tables.
//!
//! The statements have the form of Redmine's. All results are compared with those of an unsharded copy.

use std::fs::{self, File};
use std::path::Path;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::SqlOptions;
use super::deployment::Deployment;
use super::endpoint::Endpoint;
use crate::statistics::Spread;
use crate::table::Table;
use crate::work_dir::{WorkDir, output};

pub fn measure(options: &SqlOptions, synod: &Path, work: &WorkDir) -> Result<Value> {
    let (mut table, mut figures) = (Table::new(1, &HEADINGS), Vec::new());
    for &rows in &options.join_rows {
        eprintln!("bench: loading {rows} rows");
        let deployment = Deployment::start(2, synod, work)?;
        fill(&deployment, rows)?;
        for (name, order) in ORDERS {
            let (script, node) = (work.absent("list.sql")?, &deployment.node.process);
            // Several pages share the time that the client takes to start.
            let page_count = (ROWS_PER_ROUND / rows).clamp(1, 10);
            fs::write(&script, page(order).repeat(page_count as usize))?;
            node.reset_max_resident_bytes();
            let rounds = (0..options.rounds).map(|_| run_round(&deployment, &script, page_count));
            let rounds = rounds.collect::<Result<Vec<_>>>()?;
            let spread =
                |side: usize| Spread::of(rounds.iter().map(|round| round[side])).context("no runs");
            let (plain, sharded) = (spread(0)?, spread(1)?);
            let (ratio, peak_bytes) = (sharded.median / plain.median, node.max_resident_bytes());
            table.row(vec![
                name.to_owned(),
                rows.to_string(),
                format!("{:.0} ms", plain.median),
                format!("{:.0} ms", sharded.median),
                format!("{ratio:.2}"),
                format!("{} MiB", peak_bytes >> 20),
            ]);
            figures.push(json!({
                "sorted_by": name, "rows": rows, "one_server_ms": plain.json(),
                "synod_ms": sharded.json(), "over_one_server": ratio, "peak_bytes": peak_bytes,
            }));
        }
    }
    println!("\n{table}All results equal those of one server.");
    Ok(figures.into())
}

fn fill(deployment: &Deployment, rows: u32) -> Result<()> {
    deployment.sql(&["shard", "issues", "--by", "id % 2"])?;
    deployment.node.endpoint.query(SCHEMA)?;
    deployment.plain().query(SCHEMA)?;
    let [even, odd] = [0, 1].map(|shard| deployment.shards[shard].endpoint);
    even.query(SMALL_ROWS)?;
    deployment.plain().query(SMALL_ROWS)?;
    for (endpoint, part) in
        [(even, "seq % 2 = 0"), (odd, "seq % 2 = 1"), (deployment.plain(), "TRUE")]
    {
        // Without the checks, MariaDB loads an empty table in bulk.
        endpoint.query(&format!(
            "SET sql_log_bin = 0, unique_checks = 0, foreign_key_checks = 0; \
             INSERT INTO issues SELECT seq, CRC32(seq) % 100 + 1, seq % 7 + 1, seq % 5 + 1, \
             MD5(seq) FROM seq_1_to_{rows} WHERE {part}; ANALYZE TABLE issues"
        ))?;
    }
    Ok(())
}

fn page(order: &str) -> String {
    format!(
        "SELECT COUNT(*) {JOINS} {VISIBLE};\n\
         SELECT i.*, p.name, s.name {JOINS} LEFT JOIN priorities e ON e.id = i.priority_id \
         {VISIBLE} ORDER BY {order} LIMIT {PAGE_ROWS};\n"
    )
}

/// The milliseconds per page on one server, and through Synod.
fn run_round(deployment: &Deployment, script: &Path, page_count: u32) -> Result<[f64; 2]> {
    let run = |endpoint: Endpoint| -> Result<(String, f64)> {
        let started = Instant::now();
        let text = String::from_utf8(output(endpoint.client().stdin(File::open(script)?))?)?;
        Ok((text, started.elapsed().as_secs_f64() * 1e3 / f64::from(page_count)))
    };
    let ((expected, plain_ms), (found, sharded_ms)) =
        (run(deployment.plain())?, run(deployment.node.endpoint)?);
    ensure!(found == expected, "the results differ");
    ensure!(found.lines().count() == (page_count * (1 + PAGE_ROWS)) as usize, "rows are missing");
    Ok([plain_ms, sharded_ms])
}

const SCHEMA: &str = "CREATE TABLE issues (id INT PRIMARY KEY, project_id INT NOT NULL, \
    status_id INT NOT NULL, priority_id INT NOT NULL, subject VARCHAR(255), KEY (project_id)); \
    CREATE TABLE projects (id INT PRIMARY KEY, name VARCHAR(30), is_archived BOOL); \
    CREATE TABLE modules (id INT PRIMARY KEY, project_id INT, name VARCHAR(30), KEY (project_id)); \
    CREATE TABLE statuses (id INT PRIMARY KEY, name VARCHAR(30), is_closed BOOL); \
    CREATE TABLE priorities (id INT PRIMARY KEY, position INT)";
const SMALL_ROWS: &str = "\
    INSERT INTO projects SELECT seq, CONCAT('project', seq), seq % 10 = 0 FROM seq_1_to_100; \
    INSERT INTO modules SELECT seq, seq DIV 3, IF(seq % 3, 'other', 'issues') FROM seq_1_to_300; \
    INSERT INTO statuses SELECT seq, CONCAT('status', seq), seq > 5 FROM seq_1_to_7; \
    INSERT INTO priorities SELECT seq, seq * 2 % 5 FROM seq_1_to_5; \
    ANALYZE TABLE projects, modules, statuses, priorities";

const JOINS: &str =
    "FROM issues i JOIN projects p ON p.id = i.project_id JOIN statuses s ON s.id = i.status_id";
const VISIBLE: &str = "WHERE NOT p.is_archived \
    AND EXISTS (SELECT 1 FROM modules m WHERE m.project_id = p.id AND m.name = 'issues') \
    AND i.status_id IN (SELECT id FROM statuses WHERE NOT is_closed)";
const ORDERS: [(&str, &str); 2] = [("priority", "e.position DESC, i.id DESC"), ("ID", "i.id DESC")];

const HEADINGS: [&str; 6] =
    ["sorted by", "issues", "one server", "synod", "over one server", "node's peak memory"];
const PAGE_ROWS: u32 = 25;
const ROWS_PER_ROUND: u32 = 500_000;
