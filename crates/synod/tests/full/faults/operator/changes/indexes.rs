//! Indexes are built and deleted while their rows change, and while commands and nodes are killed.

use std::fs;
use std::sync::mpsc::{self, TryRecvError};
use std::thread;

use serde_json::{Value, json};

use super::{Operator, require, run};
use crate::faults::cluster::Cluster;
use crate::faults::operator::attempt::start_workloads;
use crate::faults::trial::Trial;
use crate::workloads::{Address, Result, eventually};

#[test]
fn commands() {
    let mut trial = Trial::new();
    let table_flags = trial.choose(&["--partitions 4", "--by range --split-size 512KiB"]);
    let mut cluster = Cluster::new(3, &[]);
    start_workloads(&mut cluster, table_flags);
    let (address, path) = (cluster.nodes[0].address.clone(), cluster.path("rows.jsonl"));
    let line = |id| json!({ "key": key(id), "value": value(id) }).to_string() + "\n";
    fs::write(&path, String::from_iter((0..ROWS).map(line))).unwrap();
    eventually("the import", || {
        address.try_cli(&format!("tables import orders {}", path.display()))
    });
    thread::scope(|scope| {
        // The writer also ends if the scenario panics.
        let (_running, end) = mpsc::channel::<()>();
        let address = &address;
        scope.spawn(move || {
            for step in (1..).take_while(|_| end.try_recv() == Err(TryRecvError::Empty)) {
                let put = format!("tables put orders {} {}", key(step * 7919 % ROWS), value(step));
                // The final comparison holds whether or not a put has been applied.
                let _applied_or_not = address.try_cli(&put);
            }
        });
        run(&mut trial, &mut cluster, build_and_delete);
    });
    for (index, field) in [("reused", "b"), ("abandoned", "a")] {
        eventually(&format!("the rows of index {index}"), || compare(&address, index, field));
    }
}

fn build_and_delete(operator: &mut Operator) {
    let create = |operator: &mut Operator, index: &str, field: &str| {
        let line = format!("tables indexes create orders {index} {field} --if-not-exists");
        operator.complete(&line, 600, |address| Ok(is_ready(address, index)? == Some(true)));
    };
    create(operator, "reused", "a");
    create(operator, "other", "b");
    operator.complete("tables indexes delete orders reused --if-exists", 100, |address| {
        Ok(is_ready(address, "reused")?.is_none())
    });
    create(operator, "reused", "b");

    // No command waits for this build, so the cluster must complete it by itself.
    let (path, fields) = ("/synod/v1/tables/orders/indexes/abandoned", r#"{"fields":["a"]}"#);
    eventually("the start of a build", || operator.address.call("PUT", path, fields));
    operator.trial.announce("all nodes are killed during a build");
    operator.cluster.kill();
    operator.cluster.start();
    eventually("the end of the build", || {
        let state = is_ready(&operator.address, "abandoned")?;
        require(state == Some(true), state)
    });
}

/// `None` if the index does not exist.
fn is_ready(address: &Address, index: &str) -> Result<Option<bool>> {
    let all = address.try_objects("tables indexes list orders --json")?;
    Ok(all.iter().find(|one| one["name"] == index).map(|one| one["ready"] == true))
}

/// A put without a response may arrive between the two reads, so a difference must last to count.
fn compare(address: &Address, index: &str, field: &str) -> Result<()> {
    let read =
        |flags: &str| address.try_objects(&format!("tables scan orders --prefix c/ {flags}"));
    let (mut rows, found) = (read("--json")?, read(&format!("--index {index} --json"))?);
    assert_eq!(rows.len(), ROWS);
    rows.sort_by_cached_key(|row| {
        serde_json::from_str::<Value>(row["value"].as_str().unwrap()).unwrap()[field].as_u64()
    });
    let difference = found.iter().zip(&rows).find(|(found, row)| found != row);
    require(found == rows, (found.len(), difference))
}

fn key(id: usize) -> String {
    format!("c/{id:05}")
}

fn value(number: usize) -> String {
    json!({ "a": number % 97, "b": number * 31 % 1000 }).to_string()
}

/// Each partition builds several pages.
const ROWS: usize = 20_000;
