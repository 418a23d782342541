//! The simulator's command line. `cargo xtask sim` builds and runs it.

use std::process::ExitCode;

use clap::Parser;
use synod_sim::cli::{SimArgs, run_seeds};
use synod_sim::run::{Consensus, Kind};

/// Simulate one cluster per seed under faults, and check every guarantee.
///
/// Without a workload flag, clients use the key-value API.
#[derive(Parser)]
#[command(
    bin_name = "cargo xtask sim",
    after_help = "Examples:\n  \
    cargo xtask sim --seeds 200                     simulate 200 clusters\n  \
    cargo xtask sim --redis --seeds 200             the same with Redis clients\n  \
    cargo xtask sim --seeds 1 --first 42 --verbose  replay seed 42"
)]
struct Arguments {
    /// Number of seeds.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..))]
    seeds: u64,
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    first: u64,
    /// Workload: MapReduce workers and jobs.
    #[arg(long, group = "workload")]
    jobs: bool,
    /// Workload: programs that use locks, counters, channels, ids, tasks and services.
    #[arg(long, group = "workload")]
    programs: bool,
    /// Workload: transactions on tables whose partitions move, split and merge.
    #[arg(long, group = "workload")]
    tables: bool,
    /// Workload: Redis clients with registers, counters, a queue, transfers, listings and a lock.
    #[arg(long, group = "workload")]
    redis: bool,
    /// Workload: Kafka producers, transactions, consumers and groups.
    #[arg(long, group = "workload")]
    topics: bool,
    /// Workload: clients that write, abandon, read, rename and remove files.
    #[arg(long, group = "workload")]
    files: bool,
    /// Workload: submitters and workers of a task queue whose partitions come and go.
    #[arg(long, group = "workload")]
    tasks: bool,
    /// Workload: transactions with orders, stock, events and tasks.
    #[arg(long, group = "workload")]
    shop: bool,
    /// Workload: runs of workflows with signals, timeouts, children and cancellations.
    #[arg(long, group = "workload")]
    workflows: bool,
    /// Workload: SQL routers that commit across shards, take IDs and pause tables.
    #[arg(long, group = "workload")]
    sql: bool,
    /// Workload: sites that replicate merging keys, each on a modelled log instead of a cluster.
    #[arg(long, group = "workload", conflicts_with = "consensus")]
    sites: bool,
    /// Workload: the Redis clients, in a cluster that is linked to a second site.
    #[arg(long, group = "workload")]
    redis_sites: bool,
    /// Workload: followers of a Redis server, as in `synod move follow`.
    #[arg(long, group = "workload")]
    redis_move: bool,
    /// Workload: Redis clients with asynchronous commit, beside writers of rows.
    #[arg(long, group = "workload")]
    redis_async: bool,
    /// Instead of a workload, measure self-tuning beside fixed settings, starting at seed `--first`.
    #[arg(long, group = "workload", conflicts_with_all = ["seeds", "consensus"])]
    tuning: bool,
    /// Instead of a workload, measure clusters of 3, 30 and 300 nodes, with seed `--first`.
    #[arg(long, group = "workload", conflicts_with = "seeds")]
    scale: bool,
    /// The consensus protocol of all groups.
    #[arg(long, value_enum, default_value_t)]
    consensus: Consensus,
    /// Print one line per seed.
    #[arg(long)]
    verbose: bool,
    /// Stop after the first seed that violates a guarantee.
    #[arg(long)]
    until_failure: bool,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    if arguments.tuning {
        synod_sim::tuning::report(arguments.first, |line| println!("{line}"));
        return ExitCode::SUCCESS;
    }
    if arguments.scale {
        let protocol = arguments.consensus.initial(arguments.first);
        let is_met = synod_sim::scale::report(arguments.first, protocol, |line| println!("{line}"));
        return if is_met { ExitCode::SUCCESS } else { ExitCode::FAILURE };
    }
    let kind = match arguments {
        Arguments { jobs: true, .. } => Kind::Jobs,
        Arguments { programs: true, .. } => Kind::Programs,
        Arguments { tables: true, .. } => Kind::Tables,
        Arguments { redis: true, .. } => Kind::Redis,
        Arguments { topics: true, .. } => Kind::Topics,
        Arguments { files: true, .. } => Kind::Files,
        Arguments { tasks: true, .. } => Kind::Tasks,
        Arguments { shop: true, .. } => Kind::Shop,
        Arguments { workflows: true, .. } => Kind::Workflows,
        Arguments { sql: true, .. } => Kind::Sql,
        Arguments { sites: true, .. } => Kind::Sites,
        Arguments { redis_sites: true, .. } => Kind::RedisSites,
        Arguments { redis_move: true, .. } => Kind::RedisMove,
        Arguments { redis_async: true, .. } => Kind::RedisAsync,
        _ => Kind::Keys,
    };
    let Arguments { consensus, seeds, first, verbose, until_failure, .. } = arguments;
    if first.checked_add(seeds).is_none() {
        eprintln!("sim: --first {first} plus {seeds} seeds overflows; use a smaller first seed");
        return ExitCode::from(2);
    }
    match run_seeds(&SimArgs { kind, consensus, seeds, first, verbose, until_failure }) {
        0 => ExitCode::SUCCESS,
        _ => ExitCode::FAILURE,
    }
}
