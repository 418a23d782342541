//! Benchmarks beside etcd, Redis and other engines, and the runner of Valkey's test suite. Both start real
//! `synod` processes. `cargo xtask bench` and `cargo xtask redis-suite` build and run this program.

use std::process::ExitCode;

use clap::Parser;

mod bench;
mod ceilings;
mod cores;
mod files;
mod gateway;
mod kafka;
mod kv;
mod large_cluster;
mod mapreduce;
mod one_client;
mod orders;
mod partitions;
mod peers;
mod process;
mod redis;
mod redis_suite;
mod report;
mod services;
mod sites;
mod slow_node;
mod sql;
mod statistics;
mod storage;
mod table;
mod targets;
mod throwaway;
mod work_dir;

#[derive(Parser)]
#[command(bin_name = "cargo xtask")]
enum Command {
    /// Benchmark Synod beside etcd, Redis and other engines under the same load.
    Bench(Box<bench::Arguments>),
    /// Run Valkey's test suite against `synod`. Needs Tcl and the source of Valkey.
    RedisSuite(redis_suite::Arguments),
}

fn main() -> ExitCode {
    let result = match Command::parse() {
        Command::Bench(arguments) => bench::bench(&arguments),
        Command::RedisSuite(arguments) => redis_suite::redis_suite(&arguments),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("synod-bench: {error:#}");
            ExitCode::FAILURE
        }
    }
}
