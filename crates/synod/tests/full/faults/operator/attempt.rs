//! Runs one command of the operator: to its end, or with a fault in between.

use std::process::{Command, Stdio};
use std::thread;
use std::time::Duration;

use synod_testkit::process::Process;
use synod_testkit::{TIMEOUT, synod};

use crate::faults::cluster::Cluster;
use crate::faults::trial::Trial;
use crate::workloads::{Client, Kind};

/// What a command has printed, as an error unless it has exited with 0.
pub type Printed = Result<String, String>;

#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Fault {
    /// The command is killed.
    Interruption,
    /// The command runs twice at once.
    Repetition,
    /// The node with this index is killed and started again.
    Restart(usize),
}

pub fn run(command: &mut Command) -> Printed {
    let output = command.stdin(Stdio::null()).output().unwrap();
    printed(
        output.status.success(),
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
    )
}

/// Runs a command against the first node. The fault comes at a random moment `within` this time.
pub fn run_with(
    trial: &mut Trial,
    cluster: &mut Cluster,
    line: &str,
    fault: Fault,
    within: Duration,
) -> Vec<Printed> {
    trial.announce(&format!("{fault:?} in {line}"));
    let (mut command, logs) = (synod(&cluster.nodes[0].address.arguments(line)), cluster.path(""));
    let mut processes = vec![Process::start("command", &mut command, &logs)];
    thread::sleep(within.mul_f64(trial.random.f64()));
    match fault {
        Fault::Interruption => processes[0].kill(),
        Fault::Repetition => processes.push(Process::start("command", &mut command, &logs)),
        Fault::Restart(index) => {
            cluster.nodes[index].kill();
            cluster.nodes[index].start();
        }
    }
    let end = |mut process: Process| {
        printed(process.wait(4 * TIMEOUT).success(), process.stdout() + &process.stderr())
    };
    processes.into_iter().map(end).collect()
}

fn printed(is_success: bool, text: String) -> Printed {
    println!("{}: {text:.3000}", if is_success { "succeeded" } else { "failed" });
    assert!(!text.contains(" panicked at "), "{text}");
    if is_success { Ok(text) } else { Err(text) }
}

/// Starts the cluster with workloads for the key-value store, tables, Redis, topics and files, which all use
/// the first node. The table of rows gets these flags.
pub fn start_workloads(cluster: &mut Cluster, table_flags: &str) {
    cluster.start();
    let address = cluster.nodes[0].address.clone();
    address.cli("tables create redis --slots 4");
    address.cli(&format!("tables create orders --partitions 8 {table_flags}"));
    address.cli("topics create kafka-records-0");
    let kinds = ["etcd", "rows", "redis-strings", "redis-counters", "kafka-records", "files"];
    cluster.clients.extend(kinds.map(|kind| Client::new(Kind::named(kind), 0, address.clone())));
    cluster.write(4);
}
