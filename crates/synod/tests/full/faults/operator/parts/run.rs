//! Runs one command of the operator under a fault.

use std::time::{Duration, Instant};
use std::{fs, thread};

use serde_json::json;
use synod_testkit::process::Process;
use synod_testkit::{TIMEOUT, synod};

use crate::faults::cluster::Cluster;
use crate::faults::trial::Trial;
use crate::workloads::{self, Kind, eventually};

#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Fault {
    None,
    /// The command is killed.
    Interruption,
    /// The command runs twice at once.
    Repetition,
    /// A node is killed and started again.
    Restart,
    /// The backups vanish until the command has ended.
    EmptyLocation,
    /// The key-value store, which has the catalog, reaches its quota until the command has ended.
    FullStore,
}

/// The directory of the backups in a cluster's folder.
pub const LOCATION: &str = "backups";

/// Starts a cluster with workloads for the key-value store, tables, Redis, topics and files.
pub fn start_cluster(size: usize) -> Cluster {
    let mut cluster = Cluster::new(size, &["--quota-bytes=16000000"]);
    cluster.start();
    let address = &cluster.nodes[0].address;
    let mut kinds = workloads::prepare_basic(&|command| address.cli(command));
    address.cli("topics create kafka-records-0");
    kinds.extend(["kafka-records", "files"].map(Kind::named));
    cluster.add_clients(&kinds);
    cluster.write(1);
    cluster
}

/// Returns whether the command has exited with 0 at least once. The fault comes within `usual_time`, which a
/// run without a fault sets.
pub fn run(
    trial: &mut Trial,
    cluster: &mut Cluster,
    command: &str,
    fault: Fault,
    usual_time: &mut Duration,
) -> bool {
    trial.announce(&format!("{fault:?} in {command}"));
    let (started, logs) = (Instant::now(), cluster.path(""));
    let mut command = synod(&cluster.nodes[0].address.arguments(command));
    // A killed command leaves its temporary files.
    command.env("TMPDIR", &logs);
    let count = if fault == Fault::Repetition { 2 } else { 1 };
    let mut processes =
        Vec::from_iter((0..count).map(|_| Process::start("command", &mut command, &logs)));
    if !matches!(fault, Fault::None | Fault::Repetition) {
        thread::sleep(usual_time.mul_f64(trial.random.f64()));
    }
    let (location, elsewhere) = (cluster.path(LOCATION), cluster.path("elsewhere"));
    let mut filler = cluster.bulk_client("etcd", 2_000_000);
    match fault {
        Fault::None | Fault::Repetition => {}
        Fault::Interruption => processes[0].kill(),
        Fault::Restart => {
            trial.random.choice(&mut cluster.nodes).unwrap().kill();
            cluster.start();
        }
        Fault::EmptyLocation => fs::rename(&location, &elsewhere).unwrap(),
        Fault::FullStore => assert!((0..20).any(|_| filler.write().is_err())),
    }
    let mut has_succeeded = false;
    for mut process in processes {
        let (status, error) = (process.wait(2 * TIMEOUT), process.stderr());
        println!("{status}: {}{error}", process.stdout());
        assert!(!error.contains(" panicked at ") && status.code() != Some(2), "{error}");
        has_succeeded |= status.success();
    }
    match fault {
        Fault::None => *usual_time = started.elapsed(),
        Fault::EmptyLocation => fs::rename(&elsewhere, &location).unwrap(),
        Fault::FullStore => {
            eventually("the deletion of the large values", || filler.delete_all_but(0));
            let address = &cluster.nodes[0].address;
            eventually("a compaction", || {
                let status = address.post("/v3/kv/range", &json!({ "key": "AA==" }))?;
                let revision = status["header"]["revision"].as_str().unwrap();
                address.try_cli(&format!("compact {revision}"))
            });
            eventually("room in the store", || address.try_cli("put room 1"));
        }
        Fault::Interruption | Fault::Repetition | Fault::Restart => {}
    }
    has_succeeded
}
