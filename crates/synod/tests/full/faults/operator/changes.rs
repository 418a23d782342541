//! The commands that move, replace or delete the data of a running cluster in several steps.
//!
//! The seed chooses a scenario, and one fault for each of its commands. A command that exits with 0 has done
//! all its work, and repeating one that has failed leads to the same result. The workloads lose nothing.

mod contents;
mod files;
mod indexes;
mod partitions;
mod shards;

use std::time::{Duration, Instant};

use super::attempt::{self, Fault, command, run_with};
use crate::faults::cluster::Cluster;
use crate::faults::trial::Trial;
use crate::workloads::{Address, Failure, Result, eventually};

type Scenario = fn(&mut Operator);

struct Operator<'a> {
    trial: &'a mut Trial,
    cluster: &'a mut Cluster,
    /// The first node, to which all commands go.
    address: Address,
    /// The next command gets the first.
    faults: [Fault; 4],
}

/// Runs a scenario while the clients of the started cluster write, and then checks their writes.
fn run(trial: &mut Trial, cluster: &mut Cluster, scenario: Scenario) {
    let (address, last) = (cluster.nodes[0].address.clone(), cluster.nodes.len() - 1);
    let mut faults =
        [Fault::Interruption, Fault::Restart(0), Fault::Repetition, Fault::Restart(last)];
    faults.rotate_left(trial.choose(&[0, 1, 2, 3]));
    cluster.under_load(|cluster, writers| {
        scenario(&mut Operator { trial, cluster, address, faults });
        writers.require_progress("after the commands");
    });
    cluster.verify(0);
}

impl Operator<'_> {
    /// Runs a command under the next fault, and repeats it until its work is done. `is_done` also checks
    /// what must hold while the work is incomplete.
    fn complete(&mut self, line: &str, usual_ms: u64, is_done: impl Fn(&Address) -> Result<bool>) {
        let mut has_succeeded = self.attempt(line, usual_ms);
        eventually(&format!("the end of {line:.100}"), || {
            loop {
                if is_done(&self.address)? {
                    return Ok(());
                }
                assert!(!has_succeeded, "the exit code is 0, but {line:.100} is incomplete");
                attempt::run(&mut command(&self.address, line)).map_err(Failure::unknown)?;
                has_succeeded = true;
            }
        });
    }

    /// Runs a command under the next fault, and returns whether it has exited with 0.
    fn attempt(&mut self, line: &str, usual_ms: u64) -> bool {
        // On a busy machine, the start of a command and its login alone can take longer than `usual_ms`.
        let started = Instant::now();
        self.cli("get absent");
        let (fault, within) = (self.faults[0], started.elapsed() + Duration::from_millis(usual_ms));
        self.faults.rotate_left(1);
        let results = run_with(self.trial, self.cluster, line, fault, within);
        self.cluster.start();
        results.iter().any(std::result::Result::is_ok)
    }

    /// Runs a command that can be repeated, without a fault.
    fn cli(&self, line: &str) -> String {
        eventually(&format!("{line:.100}"), || self.address.try_cli(line))
    }
}

/// For a state that the cluster leaves by itself.
fn require(is_reached: bool, state: impl std::fmt::Debug) -> Result<()> {
    if is_reached { Ok(()) } else { Err(Failure::unknown(state)) }
}
