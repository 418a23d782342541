//! Builds and runs the load generator, the Go program in `crates/synod/tests/clients/kafka-go/bench`.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};

use super::KafkaOptions;
use super::broker::Broker;
use crate::work_dir::{WorkDir, output, root, target};

pub struct Generator {
    program: PathBuf,
    flags: String,
}

pub struct Topic {
    pub name: String,
    pub partitions: u32,
    pub record_bytes: u32,
}

#[derive(Clone, Copy)]
pub enum Action {
    /// Creates the topic and touches it.
    Create,
    /// Writes one record to each partition.
    Touch,
    Produce {
        seconds: f64,
    },
    /// Produces at least this many records.
    Fill {
        records: u64,
    },
    /// Checks that the topic has this many records, and reads until they or the seconds run out.
    Consume {
        records: u64,
        seconds: f64,
    },
    /// Fetches the first records repeatedly, without decoding them.
    Scan {
        records: u64,
        seconds: f64,
    },
    Delete,
    /// Creates topics whose names start with the topic's, and writes a record to each.
    CreateMany {
        count: u32,
    },
    /// Deletes those in one request.
    DeleteMany {
        count: u32,
    },
}

#[derive(Clone, Copy, Default, serde::Deserialize)]
pub struct Outcome {
    pub records: u64,
    pub seconds: f64,
    /// Of the generator.
    pub cpu_seconds: f64,
    #[serde(skip)]
    pub broker_cpu_seconds: f64,
}

impl Outcome {
    pub fn per_second(self) -> f64 {
        self.records as f64 / self.seconds
    }
}

impl Generator {
    pub fn build(options: &KafkaOptions, work: &WorkDir) -> Result<Generator> {
        let (go, program) = (target().join("clients/go"), work.absent("kafka-generator")?);
        let mut build = Command::new(go.join("bin/go"));
        build.current_dir(root().join("crates/synod/tests/clients/kafka-go"));
        build.env("GOPATH", go).envs([("GOPROXY", "off"), ("CGO_ENABLED", "0")]);
        output(build.args(["build", "-buildvcs=false", "-o"]).arg(&program).arg("./bench"))?;
        let KafkaOptions { producers, batch_bytes, linger_ms, .. } = options;
        let flags =
            format!("-producers={producers} -batch-bytes={batch_bytes} -linger={linger_ms}ms");
        Ok(Generator { program, flags })
    }

    pub(super) fn run(&self, broker: &Broker, topic: &Topic, action: Action) -> Result<Outcome> {
        let before = broker.process.cpu();
        let outcome = self.run_at(broker.address, topic, action).with_context(|| {
            format!("{} (its log: {})", broker.system.name(), broker.process.log_tail())
        })?;
        let broker_cpu_seconds = broker.process.cpu().saturating_sub(before).as_secs_f64();
        Ok(Outcome { broker_cpu_seconds, ..outcome })
    }

    /// Like [`Generator::run`], without the broker's CPU time.
    pub fn run_at(&self, address: SocketAddr, topic: &Topic, action: Action) -> Result<Outcome> {
        let action = match action {
            Action::Create => "create".to_owned(),
            Action::Touch => "touch".to_owned(),
            Action::Produce { seconds } => format!("-seconds={seconds} produce"),
            Action::Fill { records } => format!("-records={records} produce"),
            Action::Consume { records, seconds } => {
                format!("-records={records} -seconds={seconds} consume")
            }
            Action::Scan { records, seconds } => {
                format!("-records={records} -seconds={seconds} scan")
            }
            Action::Delete => "delete".to_owned(),
            Action::CreateMany { count } => format!("-topics={count} create-many"),
            Action::DeleteMany { count } => format!("-topics={count} delete-many"),
        };
        let line = format!(
            "{} -broker={} -topic={} -partitions={} -record-bytes={} {action}",
            self.flags, address, topic.name, topic.partitions, topic.record_bytes
        );
        Ok(serde_json::from_slice(&output(Command::new(&self.program).args(line.split(' ')))?)?)
    }
}
