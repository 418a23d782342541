//! The continuous backup in ordinary use. `faults/operator/moments.rs` has it under faults.

mod chains;
pub mod location;
mod reports;
mod restores;

use std::path::PathBuf;
use std::process::Command;

use synod_client::system_time_ms;
use synod_testkit::cluster::{Cluster, Node, wrapped};
use synod_testkit::{TIMEOUT, synod, wait_for};
use tempfile::TempDir;

use location::{Location, run, time_after, time_text};

/// A cluster with a continuous backup.
struct Source {
    cluster: Cluster,
    location: Location,
    directory: TempDir,
}

impl Source {
    fn start(size: usize, window: &str, flags: &[&str]) -> Source {
        let directory = TempDir::new().unwrap();
        let location = Location::new(directory.path(), false);
        Source::start_in(directory, location, size, window, flags)
    }

    fn start_in(
        directory: TempDir,
        location: Location,
        size: usize,
        window: &str,
        flags: &[&str],
    ) -> Source {
        let cluster = Cluster::start_adjusted(size, flags, |_, node| {
            node.arguments.extend(location.flags(window));
            node.wrapper = location.wrapper.clone();
        });
        Source { cluster, location, directory }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Runs a command on the first node.
    #[track_caller]
    fn cli(&self, words: &str) -> String {
        cli(&self.cluster.nodes[0], words).unwrap()
    }

    /// Returns a moment that has all earlier writes, and none of the later ones.
    fn checkpoint(&self) -> u64 {
        self.location.checkpoint(|| drop(self.cli("put checkpoint 1")))
    }

    /// Restores a node as of this time, and starts it.
    #[track_caller]
    fn restore(&self, at_ms: u64) -> Node {
        self.try_restore(&self.location, at_ms, &[]).unwrap().0
    }

    /// Also returns what the command has printed.
    fn try_restore(
        &self,
        from: &Location,
        at_ms: u64,
        flags: &[&str],
    ) -> Result<(Node, String), String> {
        let directory = TempDir::new_in(&self.directory).unwrap().keep();
        let mut node = Node::new("restored", &directory);
        let members = format!("--initial-cluster=restored={}", node.peer());
        let words = ["backups", "restore", "--name=restored", &members, "--at", &time_text(at_ms)];
        let mut command = wrapped(&from.wrapper, synod(&words));
        let output = run(from.add_to(command.args(flags).arg("--data").arg(node.data())))?;
        assert!(time_after("restored the cluster as of ", &output) <= at_ms, "{output}");
        node.start();
        node.wait_ready();
        Ok((node, output))
    }
}

fn command(node: &Node, words: &str) -> Command {
    let mut command = synod(&Vec::from_iter(words.split(' ')));
    command.env("SYNOD_ENDPOINTS", node.client());
    command
}

fn cli(node: &Node, words: &str) -> Result<String, String> {
    run(&mut command(node, words))
}

/// Repeats a command that prints a key and its value until it succeeds, and returns the value.
fn value(node: &Node, words: &str) -> String {
    let output = wait_for(words, TIMEOUT, || cli(node, words).ok());
    output.lines().nth(1).unwrap_or_default().to_owned()
}

/// For what must not happen within a time.
fn let_pass(duration_ms: u64) {
    let end_ms = system_time_ms() + duration_ms;
    wait_for("time to pass", TIMEOUT, || (system_time_ms() >= end_ms).then_some(()));
}

#[track_caller]
fn has(text: &str, words: &str) {
    assert!(text.contains(words), "no `{words}` in: {text}");
}
