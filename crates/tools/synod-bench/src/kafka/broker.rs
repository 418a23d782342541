//! One node of Synod or Apache Kafka in a new directory, until it is dropped.

use std::fs::{self, File};
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::Result;
use rustix::fs::{Advice, fadvise};

use super::Bench;
use crate::kv::cluster::{free_addresses, synod_arguments};
use crate::process::Process;
use crate::work_dir::{WorkDir, output, target};

#[derive(Clone, Copy, PartialEq, clap::ValueEnum)]
pub enum System {
    Synod,
    /// Kafka with log.flush.interval.messages=1, which syncs before it acknowledges, as Synod does.
    KafkaSync,
    /// Kafka's default, which acknowledges without syncing.
    Kafka,
}

impl System {
    pub fn name(self) -> &'static str {
        match self {
            System::Synod => "synod",
            System::KafkaSync => "kafka-sync",
            System::Kafka => "kafka",
        }
    }
}

pub struct Broker {
    pub system: System,
    pub address: SocketAddr,
    pub process: Process,
    program: PathBuf,
    arguments: Vec<String>,
    folder: PathBuf,
}

impl Broker {
    pub(super) fn start(system: System, bench: &Bench<'_>) -> Result<Broker> {
        Broker::start_in(system, bench.synod, bench.work)
    }

    pub fn start_in(system: System, synod: &Path, work: &WorkDir) -> Result<Broker> {
        // As with Kafka below, the files of one run must be gone before the next.
        Broker::start_with(system, synod, work, &["--keep-deleted=0s"])
    }

    pub(super) fn start_with(
        system: System,
        synod: &Path,
        work: &WorkDir,
        synod_flags: &[&str],
    ) -> Result<Broker> {
        let folder = work.fresh(system.name())?;
        let addresses = free_addresses(3)?;
        let address = addresses[0];
        let (program, arguments) = if system == System::Synod {
            let mut arguments = synod_arguments(0, &folder, &addresses[1..2], &addresses[2..]);
            arguments.extend(synod_flags.iter().map(|flag| flag.to_string()));
            arguments.extend(["--listen-kafka".to_owned(), address.to_string()]);
            (synod.to_owned(), arguments)
        } else {
            ("java".into(), prepare_kafka(system, &folder, address, addresses[1])?)
        };
        let process = launch(system, &program, &arguments, &folder)?;
        Ok(Broker { system, address, process, program, arguments, folder })
    }

    /// Kills it and starts it with a cold page cache. Returns when the new process was started.
    pub fn restart(&mut self) -> Result<Instant> {
        self.process.child().kill()?;
        self.process.child().wait()?;
        self.evict_page_cache()?;
        let started = Instant::now();
        self.process = launch(self.system, &self.program, &self.arguments, &self.folder)?;
        Ok(started)
    }

    /// Leaves it idle and then syncs the disk, so that the next run does not pay for the last.
    pub fn rest(&self, time: Duration) -> Result<()> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
        runtime.block_on(async { tokio::time::sleep(time).await });
        Ok(rustix::fs::syncfs(File::open(&self.folder)?)?)
    }

    /// Makes the next reads of its files go to the disk.
    pub fn evict_page_cache(&self) -> Result<()> {
        self.rest(Duration::ZERO)?;
        Ok(evict(&self.folder)?)
    }
}

/// Where `.ci/install bench` installs what `pom.xml` lists.
pub fn kafka_jars() -> PathBuf {
    target().join("clients/kafka")
}

fn launch(system: System, program: &Path, arguments: &[String], folder: &Path) -> Result<Process> {
    let mut process = Process::start(program, arguments, folder.join("stderr"), Stdio::piped())?;
    let words = if system == System::Synod { "ready" } else { "Kafka Server started" };
    process.wait_for_output_within(words, START_TIMEOUT)?;
    Ok(process)
}

fn evict(path: &Path) -> io::Result<()> {
    let evicted = match fs::read_dir(path) {
        Ok(mut entries) => entries.try_for_each(|entry| evict(&entry?.path())),
        Err(_) => File::open(path).and_then(|file| Ok(fadvise(file, 0, None, Advice::DontNeed)?)),
    };
    // A running broker deletes files.
    evicted
        .or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

/// Writes Kafka's settings and formats its storage. Returns the arguments for `java`.
fn prepare_kafka(
    system: System,
    folder: &Path,
    address: SocketAddr,
    controller: SocketAddr,
) -> Result<Vec<String>> {
    // By default a deleted topic's files stay for a minute, and would be removed during another's run.
    let mut settings = format!(
        "process.roles=broker,controller\n\
         node.id=1\n\
         listeners=PLAINTEXT://{address},CONTROLLER://{controller}\n\
         controller.listener.names=CONTROLLER\n\
         controller.quorum.voters=1@{controller}\n\
         log.dirs={}\n\
         log.initial.task.delay.ms=0\n\
         log.segment.delete.delay.ms=100\n",
        folder.join("data").display()
    );
    if system == System::KafkaSync {
        settings += "log.flush.interval.messages=1\n";
    }
    let file = folder.join("server.properties").display().to_string();
    fs::write(&file, settings)?;
    let jars = kafka_jars().join("*").display().to_string();
    let format = ["-cp", &jars, "kafka.tools.StorageTool", "format", "-t", CLUSTER_ID, "-c", &file];
    output(Command::new("java").args(format))?;
    let own = ["-Dorg.slf4j.simpleLogger.logFile=System.out", "-cp", &jars, "kafka.Kafka", &file];
    Ok(STOCK_JVM_FLAGS.split(' ').chain(own).map(str::to_owned).collect())
}

/// Kafka takes more than half a minute on a busy machine.
const START_TIMEOUT: Duration = Duration::from_mins(3);

const CLUSTER_ID: &str = "AAAAAAAAQACAAAAAAAAAAg";

/// The heap and collector that Kafka's start scripts choose.
const STOCK_JVM_FLAGS: &str = "-Xms1G -Xmx1G -server -XX:+UseG1GC -XX:MaxGCPauseMillis=20 \
    -XX:InitiatingHeapOccupancyPercent=35 -XX:+ExplicitGCInvokesConcurrent -XX:MaxInlineLevel=15";
