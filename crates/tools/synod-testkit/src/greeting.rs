//! The example `greeting`: a gRPC service that registers itself, and its client.

use std::process::Command;

use crate::cluster::Cluster;
use crate::example;
use crate::process::Process;

/// Starts the example with these arguments.
pub fn greeting(cluster: &Cluster, words: &[&str]) -> Process {
    let mut command = Command::new(example("greeting"));
    command.args(words).env("SYNOD_ENDPOINTS", cluster.endpoints());
    Process::start("greeting", &mut command, cluster.folder())
}

/// An instance that serves, and its id.
pub fn instance(cluster: &Cluster, address: &str) -> (Process, String) {
    let mut process = greeting(cluster, &["serve", address]);
    let printed = process.wait_for_output(|printed| printed.ends_with('\n'));
    (process, printed.split(' ').next().unwrap().to_owned())
}
