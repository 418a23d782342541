//! Clients that depend on particular versions of requests. Each program is called with `BROKERS`.

use std::process::Command;

use synod_testkit::clients::{build_go, libraries, node, program, required};
use synod_testkit::kafka::Brokers;
use synod_testkit::process::Process;

use super::finish;

#[test]
fn sarama_keeps_its_commits_and_works_as_every_old_version() {
    let built = build_go("github.com/!shopify/sarama", "kafka-sarama");
    run(required("Sarama", built.map(Command::new)));
}

#[test]
fn platformatic_kafka_fetches_commits_and_runs_a_transaction() {
    run(required("@platformatic/kafka", node("@platformatic/kafka", "node/kafka_platformatic.js")));
}

#[test]
fn every_version_of_kafka_3_9_is_served_as_its_schema_says() {
    run(check_schemas("kafka-java-3.9.1"));
}

#[test]
fn every_version_of_kafka_4_is_served_as_its_schema_says() {
    run(check_schemas("kafka-java"));
}

fn check_schemas(directory: &str) -> Option<Command> {
    let (jars, mut java) = (libraries(directory), Command::new("java"));
    java.args(["-XX:TieredStopAtLevel=1", "-cp"]).arg(jars.join("*"));
    java.arg(program("kafka-java/Versions.java"));
    required(directory, jars.join("filled-by").exists().then_some(java))
}

fn run(command: Option<Command>) {
    let Some(mut command) = command else { return };
    let brokers = Brokers::start(1, &[]);
    finish(Process::start("client", command.arg(brokers.bootstrap()), brokers.cluster.folder()));
}
