//! Programs that use Kafka's real clients, in `clients/`, each on a cluster of its own.
//!
//! A program is called with `BROKERS STOP_FILE`. It first runs a pipeline: an idempotent producer, a group
//! that consumes, and transactions that write to a second topic. It prints `round` after each pass. Once the
//! file exists, it checks that no record was lost, repeated or reordered. It then tests the client's other
//! features, prints `passed NAME` after each, and ends with `all held`.
//!
//! A test whose client is missing is reported as skipped, unless SYNOD_TEST_REQUIRE_CLIENTS=1.

mod access;
mod security;
mod versions;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

use synod_testkit::clients::{build_go, libraries, node, program, python, script, works};
use synod_testkit::kafka::Brokers;
use synod_testkit::process::Process;
use synod_testkit::{TIMEOUT, leave_out};
use tempfile::TempDir;

#[test]
fn kcat_works_on_one_node() {
    run(Program::Kcat, 1);
}

#[test]
fn kcat_works_while_leaders_are_killed() {
    run(Program::Kcat, 3);
}

#[test]
fn confluent_kafka_works_on_one_node() {
    run(Program::Confluent, 1);
}

#[test]
fn confluent_kafka_works_while_leaders_are_killed() {
    run(Program::Confluent, 3);
}

#[test]
fn java_works_on_one_node() {
    run(Program::Java, 1);
}

#[test]
fn java_works_while_leaders_are_killed() {
    run(Program::Java, 3);
}

#[test]
fn franz_go_works_on_one_node() {
    run(Program::FranzGo, 1);
}

#[test]
fn franz_go_works_while_leaders_are_killed() {
    run(Program::FranzGo, 3);
}

#[test]
fn kafkajs_works_on_one_node() {
    run(Program::KafkaJs, 1);
}

#[test]
fn kafkajs_works_while_leaders_are_killed() {
    run(Program::KafkaJs, 3);
}

#[test]
fn streams_word_count_works_on_one_node() {
    run(Program::Streams, 1);
}

#[test]
fn streams_word_count_works_while_leaders_are_killed() {
    run(Program::Streams, 3);
}

/// In a cluster, each node is killed in turn during the pipeline. That reaches the leaders of the partitions
/// and of the coordinators, wherever they are.
fn run(program: Program, nodes: u16) {
    let folder = TempDir::new().unwrap();
    let Some(mut command) = program.command(folder.path()) else { return };
    let (mut brokers, stop) = (Brokers::start(nodes, &[]), folder.path().join("stop"));
    command.arg(brokers.bootstrap()).arg(&stop);
    let mut client = Process::start(&format!("{program:?}"), &mut command, folder.path());
    wait_for_whole_round(&mut client);
    if nodes > 1 {
        for node in &mut brokers.cluster.nodes {
            node.kill();
            wait_for_whole_round(&mut client);
            node.start();
            node.wait_ready();
            // A kcat that found this node down still counts it as down, and could exit at the next kill.
            if matches!(program, Program::Kcat) {
                wait_for_whole_round(&mut client);
            }
        }
    }
    std::fs::write(stop, "").unwrap();
    finish(client);
    assert!(brokers.cluster.nodes.iter_mut().all(|node| node.process().is_running()));
}

fn wait_for_whole_round(client: &mut Process) {
    let done = client.stdout().matches("round").count();
    client.wait_for_output(|output| output.matches("round").count() >= done + 2);
}

/// The timeout applies to each of the program's checks.
fn finish(mut client: Process) {
    let mut printed = String::new();
    while !printed.contains("all held") {
        printed = client.wait_for_output(|output| output.len() > printed.len());
    }
    assert!(client.wait(TIMEOUT).success());
}

#[derive(Clone, Copy, Debug)]
enum Program {
    Kcat,
    Confluent,
    Java,
    FranzGo,
    KafkaJs,
    Streams,
}

impl Program {
    /// `None` if the test must be skipped.
    fn command(self, folder: &Path) -> Option<Command> {
        static GO: LazyLock<Option<PathBuf>> =
            LazyLock::new(|| build_go("github.com/twmb/franz-go", "kafka-go"));
        let command = match self {
            Program::Kcat => works("kcat", &["-V"]).then(|| script("bash", "kcat.sh")),
            Program::Confluent => python("confluent_kafka", "python/kafka_client.py"),
            Program::Java => java("kafka-java/Client.java", folder),
            Program::FranzGo => GO.as_ref().map(Command::new),
            Program::KafkaJs => node("kafkajs", "node/kafka_client.js"),
            Program::Streams => java("kafka-java/WordCount.java", folder),
        };
        if command.is_none() {
            let what = format!("{self:?} (`.ci/install kafka`)");
            leave_out(&what, "SYNOD_TEST_REQUIRE_CLIENTS");
        }
        command
    }
}

fn java(path: &str, folder: &Path) -> Option<Command> {
    let (jars, mut java) = (libraries("kafka-java"), Command::new("java"));
    // The optimizing compiler costs more CPU than it saves in so short a run.
    java.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]);
    java.arg("-Dorg.slf4j.simpleLogger.defaultLogLevel=warn");
    java.arg(format!("-Djava.io.tmpdir={}", folder.display()));
    java.arg("-cp").arg(jars.join("*")).arg(program(path));
    jars.join("filled-by").exists().then_some(java)
}
