//! A real Apache Kafka broker and Kafka's command-line tools, which `.ci/install kafka` installs.

use std::fs;
use std::process::Command;

use tempfile::TempDir;

use crate::clients::libraries;
use crate::port::Ports;
use crate::process::Process;
use crate::{TIMEOUT, wait_for};

/// One process that is both broker and controller. It is killed on drop.
#[derive(Debug)]
pub struct ApacheKafka {
    /// The value of a client's `bootstrap.servers`.
    pub address: String,
    _process: Process,
    _ports: Ports,
    _folder: TempDir,
}

impl ApacheKafka {
    /// Starts a broker with these further lines of `server.properties`, and waits until it serves.
    pub fn start(settings: &[&str]) -> ApacheKafka {
        let (folder, ports) = (TempDir::new().unwrap(), Ports::claim(2));
        let (address, controller) = (ports.address(0), ports.address(1));
        let properties = format!(
            "process.roles=broker,controller\n\
             node.id=1\n\
             listeners=PLAINTEXT://{address},CONTROLLER://{controller}\n\
             controller.listener.names=CONTROLLER\n\
             controller.quorum.voters=1@{controller}\n\
             log.dirs={}\n\
             offsets.topic.num.partitions=1\n\
             offsets.topic.replication.factor=1\n\
             transaction.state.log.num.partitions=1\n\
             transaction.state.log.replication.factor=1\n\
             transaction.state.log.min.isr=1\n\
             {}\n",
            folder.path().join("data").display(),
            settings.join("\n")
        );
        let file = folder.path().join("server.properties");
        fs::write(&file, properties).unwrap();
        let format = ["format", "-t", CLUSTER_ID, "-c", file.to_str().unwrap()];
        run_tool("kafka.tools.StorageTool", &format);

        let mut command = java("kafka");
        command.arg("-Dorg.slf4j.simpleLogger.log.kafka.server.KafkaRaftServer=info");
        let mut process =
            Process::start("kafka", command.arg("kafka.Kafka").arg(file), folder.path());
        wait_for("Apache Kafka to start", 3 * TIMEOUT, || {
            assert!(process.is_running(), "Apache Kafka ended");
            process.stderr().contains("Kafka Server started").then_some(())
        });
        ApacheKafka { address, _process: process, _ports: ports, _folder: folder }
    }
}

/// A JVM that starts quickly, with the jars of this client directory. Add a class or a source file.
pub fn java(directory: &str) -> Command {
    let jars = libraries(directory);
    assert!(jars.is_dir(), "{} is missing: run `.ci/install AREA`", jars.display());
    let mut command = Command::new("java");
    command.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xshare:auto"]);
    command.args(["-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp"]).arg(jars.join("*"));
    command
}

/// Runs a tool such as `org.apache.kafka.tools.TopicCommand`, which must succeed. Returns its stdout.
pub fn run_tool(class: &str, arguments: &[&str]) -> String {
    let output = java("kafka").arg(class).args(arguments).output().expect("Java is installed");
    let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{class} {arguments:?}: {stdout}{stderr}");
    stdout
}

const CLUSTER_ID: &str = "AAAAAAAAQACAAAAAAAAAAg";
