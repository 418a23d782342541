//! `cargo xtask bench`: Synod beside what its users run today, under the same load on the same disk.
//!
//! `report` has the published comparisons. The other parts measure one feature in detail, for sizing and to
//! find regressions.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use clap::{Parser, ValueEnum};
use serde_json::{Map, Value};

use crate::one_client::{instructions, latency};
use crate::partitions::{backup, continuous_backup, incremental_backup};
use crate::{
    files, gateway, kafka, kv, large_cluster, mapreduce, partitions, redis, report, services,
    sites, sql, storage, work_dir,
};

/// What to compare, and how.
#[derive(clap::Args)]
#[command(args_conflicts_with_subcommands = true, disable_help_subcommand = true)]
#[command(after_help = "Examples:\n  \
    cargo xtask bench                                most parts, at full length\n  \
    cargo xtask bench report                         the published page, about two hours\n  \
    cargo xtask bench etcd --nodes 1 --seconds 60    beside one etcd, a minute per load\n  \
    cargo xtask bench etcd --loads put --rounds 1    puts, held for the whole time\n  \
    cargo xtask bench etcd --tls                     with clients and nodes that speak TLS\n  \
    cargo xtask bench etcd --only synod --json FILE  Synod alone, figures to a file\n  \
    cargo xtask bench pressure --keys 1000000 --value-bytes 64 --seconds 10\n  \
    cargo xtask bench services                       10,000 instances, and who waits for them\n  \
    cargo xtask bench partitions                     tables: moves, puts, splits and indexes\n  \
    cargo xtask bench large-cluster                  100 nodes: idle, then without a zone\n  \
    cargo xtask bench slow-node                      clients beside a node with a slow disk\n  \
    cargo xtask bench redis                          beside a Redis that syncs every write\n  \
    cargo xtask bench redis-writes                   synced, replicated and async, 3 minutes\n  \
    cargo xtask bench cores                          which thread limits writes on many cores\n  \
    cargo xtask bench one-client --protocols redis   one request at a time, beside Valkey\n  \
    cargo xtask bench instructions                   fails if a request has become costlier\n  \
    cargo xtask bench sites                          merging keys at two sites, about 2 minutes\n  \
    cargo xtask bench kafka                          beside Apache Kafka, about 40 minutes\n  \
    cargo xtask bench kafka --parts idle,large       10,000 partitions, and one of 10 GB\n  \
    cargo xtask bench sql                            MySQL sharding beside HAProxy\n  \
    cargo xtask bench sql --parts resharding --rows 1000000,10000000\n  \
    cargo xtask bench tasks --baseline-bin PATH      tasks in transactions, beside that binary\n  \
    cargo xtask bench files                          beside SeaweedFS; needs 12 GB of disk\n  \
    cargo xtask bench files --parts slow-uploads     300 uploads at 50 KB/s, and a fast client\n  \
    cargo xtask bench storage                        gigabytes of data; needs 50 GB of disk\n  \
    cargo xtask bench gateway                        beside nginx and HAProxy\n  \
    cargo xtask bench backup --megabytes 1000        backup and restore of a table\n  \
    cargo xtask bench mapreduce                      jobs beside other engines, a few minutes\n  \
    cargo xtask bench mapreduce --works sort --input-mb 1000 --runs 5 --python venv/bin/python")]
pub struct Arguments {
    /// Which part; all if left out.
    what: Option<What>,
    #[command(subcommand)]
    part: Option<Part>,
    #[command(flatten)]
    kv: kv::LoadOptions,
    #[command(flatten)]
    services: services::ServiceOptions,
    #[command(flatten)]
    partitions: partitions::PartitionOptions,
    #[command(flatten)]
    mapreduce: mapreduce::JobOptions,
    /// This program instead of building `synod` for release.
    #[arg(long, global = true, value_name = "PATH")]
    synod_bin: Option<PathBuf>,
    /// Folder for all data, which decides the disk; a folder below it is made and removed.
    #[arg(long, global = true, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Also write every figure to this file.
    #[arg(long, global = true, value_name = "FILE")]
    json: Option<PathBuf>,
}

/// A part with flags of its own, whose names mean something else to the others.
#[derive(clap::Subcommand)]
enum Part {
    /// The published comparisons with peers, as one table and one chart.
    Report(report::ReportOptions),
    /// Redis's protocol beside Valkey, or Redis if Valkey is not installed.
    Redis(redis::RedisOptions),
    /// Redis writes beside Valkey: on one node, at the leader of three, and without waiting for the
    /// disk.
    RedisWrites(redis::writes::WriteOptions),
    /// Each kind of thread's share of the CPU time of small writes, and the upper bound of their
    /// rate.
    Cores(crate::cores::CoreOptions),
    /// A move from Valkey: the first copy beside a replica, the pause of writes, and memory.
    Move(redis::moving::MoveOptions),
    /// The latency of one client in each protocol, beside its peer.
    OneClient(latency::LatencyOptions),
    /// The instructions for one request of each protocol, beside the recorded counts.
    Instructions(instructions::InstructionOptions),
    /// Merging keys beside plain keys, and replication between two sites.
    Sites(sites::SiteOptions),
    /// The highest rates of the group coordinator, the file index, a task queue and a site link.
    Ceilings(crate::ceilings::CeilingOptions),
    /// Topics beside Apache Kafka, idle partitions, and a large partition.
    Kafka(kafka::KafkaOptions),
    /// MySQL sharding beside HAProxy, and resharding under load.
    Sql(sql::SqlOptions),
    /// Transactions with events and tasks, beside plain puts and MariaDB with an outbox.
    Orders(crate::orders::OrderOptions),
    /// Tasks with IDs that transactions enqueue and finish, beside an earlier binary.
    Tasks(crate::orders::tasks::TaskOptions),
    /// The gateway beside nginx and HAProxy.
    Gateway(gateway::GatewayOptions),
    /// A hundred nodes: their idle cost, and the loss of a zone under light load.
    LargeCluster(large_cluster::LargeClusterOptions),
    /// How soon clients are fast again when the disk of another node becomes slow.
    SlowNode(crate::slow_node::SlowNodeOptions),
    /// Backup and restore of a large table, and the latency of puts meanwhile.
    Backup(backup::BackupOptions),
    /// What an incremental backup writes after 1 % was added to topics and files, and its restore.
    Incremental(incremental_backup::IncrementalOptions),
    /// What a recovery window costs, the age of its newest moment, a replay and a promotion.
    Continuous(continuous_backup::ContinuousOptions),
    /// Large and small files beside SeaweedFS, and a job on files beside one on a shared directory.
    Files(files::FileOptions),
    /// The time of `synod up -- true`.
    Throwaway,
    /// Gigabytes of keys, rows, records and files: speed, disk writes, memory, and coordination meanwhile.
    Storage(storage::StorageOptions),
}

impl Part {
    /// The parts that this machine can run, with their default options.
    fn all() -> Vec<Part> {
        let mut parts = Vec::new();
        match redis::missing_prerequisite() {
            Some(why) => println!("bench: Redis's protocol and sites are not measured: {why}"),
            None => parts.extend([
                Part::Redis(Parser::parse_from(["redis"])),
                Part::RedisWrites(Parser::parse_from(["redis-writes"])),
                Part::Cores(Parser::parse_from(["cores"])),
                Part::Move(Parser::parse_from(["move"])),
                Part::Sites(Parser::parse_from(["sites"])),
            ]),
        }
        let topics = Parser::parse_from(["kafka"]);
        match kafka::missing_prerequisite(&topics) {
            Some(why) => println!("bench: topics are not measured: {why}"),
            None => parts.push(Part::Kafka(topics)),
        }
        let stores = Parser::parse_from(["files"]);
        match files::missing_prerequisite(&stores) {
            Some(why) => println!("bench: files are not measured: {why}"),
            None => parts.push(Part::Files(stores)),
        }
        let sizes = Parser::parse_from(["storage"]);
        match storage::missing_prerequisite(&sizes) {
            Some(why) => println!("bench: storage is not measured: {why}"),
            None => parts.push(Part::Storage(sizes)),
        }
        match sql::missing_prerequisite() {
            Some(why) => println!("bench: MySQL sharding is not measured: {why}"),
            None => parts.push(Part::Sql(Parser::parse_from(["sql"]))),
        }
        match gateway::missing_prerequisite() {
            Some(why) => println!("bench: the gateway is not measured: {why}"),
            None => parts.push(Part::Gateway(Parser::parse_from(["gateway"]))),
        }
        parts.push(Part::Ceilings(Parser::parse_from(["ceilings"])));
        parts.push(Part::Orders(Parser::parse_from(["orders", "--parts=events,orders"])));
        parts.push(Part::Tasks(Parser::parse_from(["tasks"])));
        parts.push(Part::LargeCluster(Parser::parse_from(["large-cluster"])));
        parts.push(Part::SlowNode(Parser::parse_from(["slow-node"])));
        parts.push(Part::Throwaway);
        parts.push(Part::Backup(Parser::parse_from(["backup"])));
        parts.push(Part::Incremental(Parser::parse_from(["incremental"])));
        parts.push(Part::Continuous(Parser::parse_from(["continuous"])));
        parts
    }

    /// Returns the part's key in the JSON file, and its figures.
    fn run(&self, synod: &Path, work: &work_dir::WorkDir) -> Result<(&'static str, Value)> {
        Ok(match self {
            Part::Report(options) => {
                report::run(options, synod, work).map(|()| ("report", Value::Null))?
            }
            Part::Redis(options) => match redis::missing_prerequisite() {
                Some(why) => bail!("{why}"),
                None => ("redis", redis::run(options, synod, work)?),
            },
            Part::RedisWrites(options) => match redis::missing_prerequisite() {
                Some(why) => bail!("{why}"),
                None => ("redis_writes", redis::writes::run(options, synod, work)?),
            },
            Part::Cores(options) => ("cores", crate::cores::run(options, synod, work)?),
            Part::Move(options) => ("move", redis::moving::run(options, synod, work)?),
            Part::OneClient(options) => ("one_client", latency::run(options, synod, work)?),
            Part::Instructions(options) => {
                ("instructions", instructions::run(options, synod, work)?)
            }
            Part::Sites(options) => ("sites", sites::run(options, synod, work)?),
            Part::Ceilings(options) => ("ceilings", crate::ceilings::run(options, synod, work)?),
            Part::Kafka(options) => ("kafka", kafka::run(options, synod, work)?),
            Part::Files(options) => ("files", files::run(options, synod, work)?),
            Part::Throwaway => ("throwaway", crate::throwaway::run(synod, work)?),
            Part::Storage(options) => ("storage", storage::run(options, synod, work)?),
            Part::LargeCluster(options) => {
                ("large_cluster", large_cluster::run(options, synod, work)?)
            }
            Part::SlowNode(options) => ("slow_node", crate::slow_node::run(options, synod, work)?),
            Part::Sql(options) => ("sql", sql::run(options, synod, work)?),
            Part::Orders(options) => ("orders", crate::orders::run(options, synod, work)?),
            Part::Tasks(options) => ("tasks", crate::orders::tasks::run(options, synod, work)?),
            Part::Gateway(options) => ("gateway", gateway::run(options, synod, work)?),
            Part::Backup(options) => ("backup", backup::run(options, synod, work)?),
            Part::Continuous(options) => {
                ("continuous", continuous_backup::run(options, synod, work)?)
            }
            Part::Incremental(options) => {
                ("incremental", incremental_backup::run(options, synod, work)?)
            }
        })
    }
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum What {
    /// The key-value store beside etcd.
    #[value(alias = "kv")]
    Etcd,
    /// What small reads and writes take while others lean on the store.
    Pressure,
    /// Jobs beside other engines.
    Mapreduce,
    /// The registry at rest, and how soon a change is seen.
    Services,
    /// Tables over many groups: nodes that come and go, rest, puts, a split and a merge.
    Partitions,
}

/// Measures, and prints the tables.
pub fn bench(arguments: &Arguments) -> Result<()> {
    if cfg!(debug_assertions) {
        println!(
            "bench: the load generator is not optimized, so the figures understate Synod's speed"
        );
    }
    let work = work_dir::WorkDir::new(arguments.data.as_deref())?;
    let synod = match &arguments.synod_bin {
        None => work_dir::build_synod()?,
        Some(path) if path.is_file() => path.clone(),
        Some(path) => bail!("{} is not a program", path.display()),
    };
    let mut figures = Map::new();
    let wants_all = arguments.what.is_none() && arguments.part.is_none();
    let wanted = |part| wants_all || arguments.what == Some(part);
    if wanted(What::Etcd) {
        figures.insert("kv".into(), kv::run(&arguments.kv, &synod, &work)?);
    }
    if wanted(What::Pressure) {
        figures.insert("pressure".into(), kv::pressure::run(&arguments.kv, &synod, &work)?);
    }
    if wanted(What::Services) {
        figures.insert("services".into(), services::run(&arguments.services, &synod, &work)?);
    }
    if wanted(What::Partitions) {
        figures.insert("partitions".into(), partitions::run(&arguments.partitions, &synod, &work)?);
    }
    let defaults = if wants_all { Part::all() } else { Vec::new() };
    for part in arguments.part.iter().chain(&defaults) {
        let (name, measured) = part.run(&synod, &work)?;
        figures.insert(name.into(), measured);
    }
    if wanted(What::Mapreduce) {
        figures.insert("mapreduce".into(), mapreduce::run(&arguments.mapreduce, &synod, &work)?);
    }
    if let Some(path) = &arguments.json {
        let text = serde_json::to_string_pretty(&Value::Object(figures))?;
        std::fs::write(path, text + "\n").with_context(|| path.display().to_string())?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_sound() {
        <Arguments as clap::Args>::augment_args(clap::Command::new("bench")).debug_assert();
    }
}
