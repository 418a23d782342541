//! The commands that move a MySQL table between two shards, abort such a move, or restore the shard map.
//!
//! The workload's transactions write to that very table.

use std::thread;
use std::time::Duration;

use serde_json::Value;

use super::{Operator, Scenario, require, run};
use crate::faults::cluster::Cluster;
use crate::faults::operator::attempt;
use crate::faults::trial::Trial;
use crate::sql_support::Server;
use crate::workloads::{
    Address, Client, Failure, Kind, Result, connect_to_mysql, eventually, prepare_mysql,
};

const SCENARIOS: [Scenario; 4] = [reshard, unshard_and_copy, abort, restore_map];

#[test]
fn commands() {
    let mut trial = Trial::new();
    let scenario = trial.choose(&SCENARIOS);
    let mut cluster = Cluster::new(trial.choose(&[3, 1]), &[]);
    let database = Server::start().expect("`.ci/install faults` installs the database server");
    cluster.start();
    let address = cluster.nodes[0].address.clone();
    prepare_mysql(&|line| address.cli(line), &address, &database);
    // With these rows, a move lasts long enough for a fault to meet it. The workload uses the sides 0 and 1.
    let rows = (0..ROWS).map(|number| format!("({}, '{number}')", 2 + number % 2));
    eventually("the MySQL port", || connect_to_mysql(&address))
        .execute(format!("INSERT INTO pairs VALUES {}", Vec::from_iter(rows).join(", ")));
    cluster.clients.push(Client::new(Kind::named("mysql"), 0, address.clone()));
    cluster.write(4);
    run(&mut trial, &mut cluster, scenario);
    let count = eventually("the rows", || {
        let query = "SELECT COUNT(*), COUNT(DISTINCT name) FROM pairs WHERE side > 1";
        connect_to_mysql(&address)?.try_rows(query).map_err(Failure::unknown)
    });
    assert_eq!(count, [[ROWS.to_string(), ROWS.to_string()]]);
}

fn reshard(operator: &mut Operator) {
    move_table(operator, "shard pairs --by hash(name)", "hash(name)");
    move_table(operator, "plan pairs --by hash(side) --no-traffic --apply", "hash(side)");
}

fn unshard_and_copy(operator: &mut Operator) {
    move_table(operator, "unshard pairs", UNSHARDED);
    move_table(operator, "copy pairs", "copied");
}

/// The job that a killed command has started ends by itself.
fn move_table(operator: &mut Operator, words: &str, new_rule: &str) {
    operator.complete(&format!("sql {words}"), MOVE_MS, |address| {
        Ok(rule(&settled_status(address)?).starts_with(new_rule))
    });
}

/// The table has moved if and only if its job is done.
fn abort(operator: &mut Operator) {
    for new_rule in ["hash(name)", "hash(side)"] {
        let settled = |address: &Address| eventually("the job's end", || settled_status(address));
        let before = rule(&settled(&operator.address)).to_owned();
        let started = operator.cli(&format!("sql shard pairs --by {new_rule} --no-wait"));
        let id: u64 = started.split(' ').nth(1).unwrap().parse().unwrap();
        thread::sleep(Duration::from_millis(operator.trial.random.u64(..MOVE_MS / 4)));
        let line = format!("sql abort {id}");
        let has_succeeded = operator.attempt(&line, 200)
            || attempt::run(&mut attempt::command(&operator.address, &line)).is_ok();
        let status = settled(&operator.address);
        let job = status["jobs"].as_array().unwrap().iter().find(|job| job["id"] == id).unwrap();
        if job["state"] == "aborted" {
            assert_eq!(rule(&status), before);
        } else {
            assert!(job["state"] == "done" && !has_succeeded, "{job}");
            assert!(rule(&status).starts_with(new_rule), "{status}");
        }
    }
}

/// The cluster is restored from a backup that is older than the last move.
fn restore_map(operator: &mut Operator) {
    let location = operator.cluster.path("backups").display().to_string();
    operator.cli(&format!("backups create {location}"));
    operator.cli("sql shard pairs --by hash(name)");
    // A backup cannot have the outcome of a commit that the original has left unfinished.
    operator.cluster.stop();
    let time = format!("--restore-time={}", synod_client::system_time_ms() / 1000);
    let members = operator.cluster.members_flag();
    for node in &operator.cluster.nodes {
        node.erase();
        let mut restore = node.command(&["backups", "restore", &location, &members, &time]);
        attempt::run(&mut restore).unwrap();
    }
    operator.cluster.start();
    move_table(operator, "restore-map", "hash(name)");
}

/// Fails while a job runs.
fn settled_status(address: &Address) -> Result<Value> {
    let status = address.try_objects("sql status --json")?.remove(0);
    let jobs = status["jobs"].as_array().unwrap();
    require(jobs.iter().all(|job| job["state"] != "running"), jobs)?;
    Ok(status)
}

fn rule(status: &Value) -> &str {
    status["tables"][0]["rule"].as_str().unwrap_or(UNSHARDED)
}

const UNSHARDED: &str = "unsharded";
const ROWS: usize = 20_000;

/// About as long as a move takes.
const MOVE_MS: u64 = 1500;
