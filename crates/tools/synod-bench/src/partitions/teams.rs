//! The CPU time and memory of idle teams.

use std::io::Write;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{Bench, print_target};
use crate::kv::cluster::Cluster;
use crate::table::{Table, megabytes};

/// Of the node that uses the most.
#[derive(Clone, Copy)]
struct Cost {
    cores: f64,
    resident_bytes: u64,
}

pub async fn measure(bench: Bench<'_>) -> Result<Value> {
    let costs = bench.on_cluster(3, None, async |cluster, _| {
        let endpoint = cluster.endpoints[0].address.to_string();
        let synod = |user: &str, line: &str| run(bench, &endpoint, user, line);
        synod("", "users create root --new-password-stdin")?;
        synod("", "auth enable")?;
        let without = idle_cost(cluster).await;
        let names = Vec::from_iter((0..TEAMS).map(|number| format!("team{number}")));
        for name in &names {
            synod("root", &format!("teams create {name} --quota 1GiB --new-password-stdin"))?;
        }
        let empty = idle_cost(cluster).await;
        for name in &names {
            synod(name, &format!("put {name}--key value"))?;
            synod(name, &format!("tables create {name}--table"))?;
            synod(name, &format!("topics create {name}--topic"))?;
        }
        Ok([without, empty, idle_cost(cluster).await])
    });
    let costs = costs.await?;
    let mut table = Table::new(1, &["the busiest of 3 idle nodes", "% of a core", "memory"]);
    let states =
        ["no team".into(), format!("{TEAMS} teams"), "each with a key, a table and a topic".into()];
    let mut figures = Vec::new();
    for (state, Cost { cores, resident_bytes }) in states.into_iter().zip(costs) {
        figures.push(json!({ "state": state, "cores": cores, "resident_bytes": resident_bytes }));
        table.row(vec![state, format!("{:.1}", 100.0 * cores), megabytes(resident_bytes)]);
    }
    print!("\n{table}");
    let [without, _, used] = costs;
    let (cores, bytes) =
        (used.cores - without.cores, used.resident_bytes.saturating_sub(without.resident_bytes));
    print_target(
        "idle teams add under 5 % of a core",
        &format!("{:.1} %", 100.0 * cores),
        cores < 0.05,
    );
    print_target("idle teams add under 50 MB", &megabytes(bytes), bytes < 50_000_000);
    Ok(figures.into())
}

async fn idle_cost(cluster: &Cluster) -> Cost {
    sleep(SETTLE_TIME).await;
    let before = cluster.cpu();
    sleep(IDLE_TIME).await;
    let used = cluster.cpu().into_iter().zip(before).map(|(now, then)| now.saturating_sub(then));
    Cost {
        cores: used.max().unwrap_or_default().div_duration_f64(IDLE_TIME),
        resident_bytes: cluster.resident_bytes().into_iter().max().unwrap_or(0),
    }
}

/// The empty user does not log in. All users have one password.
fn run(bench: Bench<'_>, endpoint: &str, user: &str, line: &str) -> Result<()> {
    let mut command = Command::new(bench.synod);
    command.args(line.split(' ')).args(["--endpoints", endpoint]);
    command.args((!user.is_empty()).then(|| format!("--user={user}:{PASSWORD}")));
    let mut child =
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn()?;
    if line.ends_with("-stdin") {
        writeln!(child.stdin.take().context("the pipe is missing")?, "{PASSWORD}")?;
    }
    let output = child.wait_with_output()?;
    ensure!(output.status.success(), "synod {line}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

const TEAMS: usize = 200;
const PASSWORD: &str = "bench";
const SETTLE_TIME: Duration = Duration::from_secs(10);
/// It covers ten surveys of the teams' usage.
const IDLE_TIME: Duration = Duration::from_secs(20);
