//! The commands that overwrite or discard rows, files, the history of keys, or a group's offsets.

use std::fs;

use serde_json::{Value, json};

use super::{Operator, Scenario, files, run};
use crate::faults::cluster::Cluster;
use crate::faults::operator::attempt::start_workloads;
use crate::faults::trial::Trial;
use crate::workloads::{Address, Result, eventually};

const SCENARIOS: [Scenario; 6] = [
    import,
    files::put_and_delete,
    files::move_directory,
    compact,
    reset_offsets,
    files::hadoop_shell,
];

#[test]
fn commands() {
    let mut trial = Trial::new();
    let scenario = trial.choose(&SCENARIOS);
    let mut cluster = Cluster::new(3, &[]);
    start_workloads(&mut cluster, "--partitions 4");
    run(&mut trial, &mut cluster, scenario);
}

/// The rows go into the workload's table. The second import overwrites those of the first.
fn import(operator: &mut Operator) {
    for rows in [3000, 9000] {
        let line = write_import(operator.cluster, rows);
        operator.complete(&line, 1000, |address| Ok(count_imported(address)? == rows));
    }
}

/// Writes a file of rows, and returns the command that imports it.
pub fn write_import(cluster: &Cluster, rows: usize) -> String {
    let path = cluster.path("rows.jsonl");
    let keys = (0..rows).map(|number| format!("c/{number:04}"));
    let lines = keys.map(|key| json!({ "key": key, "value": value_of(&key) }).to_string() + "\n");
    fs::write(&path, String::from_iter(lines)).unwrap();
    format!("tables import orders {}", path.display())
}

/// Each row that it counts has its whole value.
pub fn count_imported(address: &Address) -> Result<usize> {
    let mut rows = address.try_objects("tables export orders")?;
    rows.retain(|row| row["key"].as_str().unwrap().starts_with("c/"));
    rows.iter().for_each(|row| assert_eq!(row["value"], value_of(row["key"].as_str().unwrap())));
    Ok(rows.len())
}

fn value_of(key: &str) -> String {
    key.repeat(50)
}

/// The history is gone before the revision, and complete from there on.
fn compact(operator: &mut Operator) {
    let put = |value: usize| {
        let reply = operator.cli(&format!("put versioned {value}"));
        reply.split_whitespace().last().unwrap().to_owned()
    };
    let revisions = Vec::from_iter((0..6).map(put));
    let get = |value: usize| format!("get versioned --values-only --rev {}", revisions[value]);
    for oldest in 1..5 {
        operator.complete(&format!("compact {}", revisions[oldest]), 200, |address| match address
            .try_cli(&get(oldest - 1))
        {
            Err(failure) if failure.message.contains("has been compacted") => Ok(true),
            read => read.map(|_| false),
        });
        for value in oldest..revisions.len() {
            assert_eq!(operator.cli(&get(value)), format!("{value}\n"));
        }
    }
}

/// A group moves in all partitions or in none, and no other group moves.
fn reset_offsets(operator: &mut Operator) {
    operator.address.cli("topics create replayed --partitions 3");
    for partition in 0..3 {
        operator.cli(&format!("topics produce replayed a b c d --partition {partition}"));
    }
    let reset = |group: &str, offset: u64| {
        format!("topics reset-offsets {group} --topic replayed --to {offset}")
    };
    let offsets = |address: &Address, group: &str| -> Result<Value> {
        let group = address.try_objects(&format!("topics groups {group} --json"))?.remove(0);
        let partitions = group["partitions"].as_array().unwrap().iter();
        Ok(partitions.map(|partition| partition["committed_offset"].clone()).collect())
    };
    for group in ["moved", "other"] {
        operator.cli(&reset(group, 4));
    }
    for offset in (0..4).rev() {
        operator.complete(&reset("moved", offset), 300, |address| {
            let [new, old] = [offset, offset + 1].map(|offset| json!([offset, offset, offset]));
            let found = offsets(address, "moved")?;
            assert!(found == new || found == old, "{found}");
            Ok(found == new)
        });
    }
    assert_eq!(eventually("the offsets", || offsets(&operator.address, "other")), json!([4, 4, 4]));
}
