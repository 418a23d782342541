//! Kafka's command-line tools on three nodes. The commands and their output are in `kafka_tools/*.md`.
//!
//! `kafka-acls`, and `kafka-configs` for users and clients, are in `kafka_security.rs`.

use std::time::Duration;

use synod_testkit::TIMEOUT;
use synod_testkit::apache_kafka::java;
use synod_testkit::clients::{libraries, program, python};
use synod_testkit::kafka::Brokers;
use synod_testkit::port::Ports;
use synod_testkit::process::Process;
use synod_testkit::shell::{Network, Shell, page};

#[test]
fn each_subcommand_of_kafkas_tools_works_or_is_refused_as_documented() {
    let mut synod = Brokers::start(3, &[]);
    let client = python("confluent_kafka", "kafka-tools/client.py")
        .expect("`.ci/install kafka` installs confluent-kafka");
    let variables =
        [("SYNOD", synod.bootstrap()), ("B", format!("--bootstrap-server {}", synod.bootstrap()))];
    let Some((mut shell, _tools)) = shell_with_tools(&variables, &POLLED) else { return };
    shell.run(&format!("client() {{ exec {client:?} \"$@\"; }}"));
    for name in ["cluster", "topics", "configs", "groups", "transactions", "replicas"] {
        shell.follow(&session(name));
    }
    synod.cluster.nodes[2].kill();
    shell.run(&format!("DEAD_PORT={}", synod.addresses[2].rsplit_once(':').unwrap().1));
    shell.follow(&session("node_down"));
}

fn session(name: &str) -> String {
    page(&format!("crates/synod/tests/full/kafka_tools/{name}.md"))
}

/// A shell with these variables and with Kafka's scripts, and the JVM that runs them.
pub fn shell_with_tools(
    variables: &[(&str, String)],
    polled: &'static [&'static str],
) -> Option<(Shell, Process)> {
    let mut shell = Shell::start(Network::Shared, polled)?;
    shell.timeout = 3 * TIMEOUT;
    shell.retry_delay = Duration::from_secs(1);
    let ports = Ports::claim(1);
    let port = ports.number(0).to_string();
    let mut command = java("kafka");
    command.arg("-Dorg.slf4j.simpleLogger.defaultLogLevel=off").current_dir(shell.directory());
    command.arg(program("kafka-tools/ToolServer.java")).arg(&port);
    let mut server = Process::start("tools", &mut command, shell.directory());
    server.wait_for_output(|output| output.contains("ready"));

    let mirror_jars = libraries("kafka-mirror").display().to_string();
    let own = [("TOOL_SERVER_PORT", port), ("MIRROR_JARS", mirror_jars)];
    for (name, value) in variables.iter().chain(&own) {
        shell.run(&format!("export {name}='{value}'"));
    }
    shell.run(&format!("source '{}'", program("kafka-tools/tools.sh").display()));
    Some((shell, server))
}

/// Commands that are safe to repeat while a change reaches all brokers, or a leader moves.
const POLLED: [&str; 7] = [
    "list",
    "describe",
    "--verify",
    "get-offsets",
    "leader-election",
    "find-hanging",
    "--generate",
];
