//! The benchmarks of the report, the most important first.

use super::bars::{self, Bars};
use crate::peers::Peer::{
    self, Celery, DuckDb, Etcd, GnuSort, Haproxy, Kafka, MariaDb, Mawk, Nginx, Polars, PySpark,
    Redis, SeaweedFs, Valkey,
};

/// One command, and one block of the page.
pub struct Section {
    pub name: &'static str,
    /// An estimate for two slow cores, from which the timeout is derived.
    pub expected_seconds: u64,
    pub peers: &'static [Peer],
    /// A script that runs instead of `cargo xtask bench`.
    pub script: Option<&'static str>,
    pub arguments: &'static str,
    /// Its title and its bars.
    pub chart: Option<(&'static str, Bars)>,
    /// The beginnings of output lines that repeat another section.
    pub omitted: &'static [&'static str],
}

pub const PLAN: &[Section] = &[
    section("etcd", 260, &[Etcd], "etcd --seconds 4 --loads put,txn,mixed,get,range")
        .with_chart("Operations per second: Synod over etcd", bars::etcd),
    section("redis", 190, &[Valkey], "redis").with_chart(
        "Requests per second: Synod over Valkey, both syncing every write",
        bars::redis,
    ),
    section(
        "kafka",
        180,
        &[Kafka],
        "kafka --seconds 3 --rounds 1 --warm-up 16 --record-bytes 1024",
    )
    .with_chart("Records produced per second: Synod over Apache Kafka", bars::kafka),
    section("gateway", 40, &[Nginx, Haproxy], "gateway --seconds 1 --loads get,grpc")
        .with_chart("Requests per second: Synod over other proxies", bars::gateway),
    section(
        "wordcount",
        380,
        &[DuckDb, Polars, PySpark, Mawk],
        "mapreduce --works wordcount --input-mb 1000 --runs 1 --engines duckdb,polars,pyspark \
         --python target/python/bin/python",
    )
    .with_chart("Speed of a word count: Synod over other programs", bars::wordcount),
    section(
        "etcd-small",
        45,
        &[Etcd],
        "etcd --keys 100 --nodes 3 --seconds 1 --rounds 1 --loads txn,mixed,watched,get,sget",
    )
    .without(START_AND_IDLE),
    section(
        "one-client",
        200,
        &[Valkey, Etcd, Kafka, SeaweedFs, MariaDb, Haproxy, Nginx],
        "one-client --seconds 2",
    ),
    section("instructions", 200, &[MariaDb, Nginx], "instructions"),
    section("redis-large", 110, &[Valkey], "storage --parts values"),
    section("move", 120, &[Valkey], "move"),
    section(
        "s3",
        55,
        &[SeaweedFs],
        "files --parts s3 --megabytes 1000 --small-files 5000 --rounds 1",
    ),
    section(
        "sql",
        70,
        &[MariaDb, Haproxy],
        "sql --seconds 1 --rounds 3 --layouts one-shard,modulo",
    ),
    section("orders", 115, &[MariaDb, Kafka], "orders --seconds 2"),
    section(
        "mesh",
        90,
        &[Nginx, Haproxy],
        "gateway --seconds 1 --rounds 3 --loads mesh-get,mesh-grpc",
    ),
    section(
        "table-puts",
        30,
        &[],
        "partitions --parts puts --put-nodes 3 --put-pairs 3 --put-seconds 2",
    ),
    section("threads", 12, &[], "threads --seconds 2 --network-threads 1 --partition-threads 2"),
    section("large-cluster", 160, &[], "large-cluster --seconds 10"),
    section(
        "coordination",
        30,
        &[Etcd],
        "coordination --coordination-seconds 2 --coordination-runs 1",
    ),
    Section {
        script: Some("sdk/tests/run"),
        ..section("python", 55, &[Celery, Redis], "bench --tasks 2000 --rounds 1")
    },
    section("ceilings", 20, &[], "ceilings --operations 10000"),
    section("ceilings-3", 35, &[], "ceilings --nodes 3 --operations 10000"),
    section("tuning", 40, &[], "tuning --kills 9 --cuts 0 --settle-seconds 0 --load-seconds 15"),
    section(
        "consensus",
        85,
        &[],
        "consensus --nodes 3,5 --seconds 2 --rounds 1 --kills 1 --keys 1000 --changes 10",
    ),
    section("backup", 70, &[], "backup --megabytes 1000"),
    section("incremental", 25, &[], "incremental --megabytes 500"),
    section("rebalancing", 45, &[], "partitions --parts moves,splits"),
    section("sites", 55, &[], "sites --rounds 3 --keys 200000"),
    section(
        "pressure",
        60,
        &[Etcd],
        "pressure --keys 50000 --value-bytes 500 --watchers 1000 --seconds 2",
    ),
    section(
        "pressure-large",
        55,
        &[],
        "pressure --only synod --keys 500000 --value-bytes 2000 --watchers 1000 --seconds 2",
    ),
    section(
        "files",
        80,
        &[SeaweedFs],
        "files --parts large,small --megabytes 1000 --small-files 5000 --rounds 1",
    ),
    section("kafka-large", 45, &[], "kafka --parts large --large-megabytes 1000 --seconds 1")
        .without(KAFKA_LOAD),
    section(
        "jobs",
        65,
        &[DuckDb, Polars, Mawk, GnuSort],
        "mapreduce --works fieldcount,sort,distinct --input-mb 300 --runs 1 \
         --engines duckdb,polars --python target/python/bin/python",
    ),
    section("services", 70, &[], "services --rest-seconds 10"),
    section("flood", 20, &[Etcd], "storage --parts flood"),
    section("isolation", 25, &[], "isolation --seconds 8"),
    section(
        "resharding",
        60,
        &[MariaDb],
        "sql --parts resharding,join --rows 200000 --join-rows 20000,200000 --rounds 1",
    ),
    section(
        "connections",
        25,
        &[Nginx, Haproxy],
        "gateway --seconds 3 --rounds 1 --loads connections",
    ),
    section("skewed", 70, &[], "storage --parts skewed --megabytes 200"),
    section("bulk", 60, &[], "storage --parts import,mixed --megabytes 100"),
    section(
        "etcd-tls",
        28,
        &[Etcd],
        "etcd --tls --keys 100 --nodes 3 --seconds 2 --rounds 1 --loads put,get",
    )
    .without(START_AND_IDLE),
    section(
        "threads-3",
        15,
        &[],
        "threads --nodes 3 --seconds 2 --network-threads 1 --partition-threads 2",
    ),
    section(
        "ceilings-9",
        25,
        &[],
        "ceilings --nodes 9 --parts queues,partitioned-queue --partitions 18 --operations 10000",
    ),
    section(
        "job-overhead",
        30,
        &[],
        "mapreduce --works empty,streaming,streaming-map,workers,sort-sorted,sort-reversed,\
         sort-equal,hot-key,equal-keys,late-keys,crafted-keys",
    ),
    section("job-files", 30, &[], "files --parts job --job-megabytes 300 --rounds 1"),
    section("idle-tables", 50, &[], "partitions --parts rest"),
    section("idle-topics", 55, &[], "kafka --parts idle").without(KAFKA_LOAD),
    section("job-kills", 70, &[], "kills --kill-at shares --kill-input-mb 1000 --kill-runs 1"),
    section("job-network", 40, &[], "apart --apart-input-mb 100 --apart-runs 1"),
];

/// In arguments, this path follows `CARGO_TARGET_DIR`.
pub const PYTHON: &str = "target/python/bin/python";

const START_AND_IDLE: &[&str] = &["synod up", "synod idle", "etcd idle"];
const KAFKA_LOAD: &[&str] = &["4 producers"];

const fn section(
    name: &'static str,
    expected_seconds: u64,
    peers: &'static [Peer],
    arguments: &'static str,
) -> Section {
    Section { name, expected_seconds, peers, script: None, arguments, chart: None, omitted: &[] }
}

impl Section {
    /// The command as a user types it in the repository.
    pub fn command(&self) -> String {
        let arguments = self.arguments;
        match self.script {
            Some(script) => format!(
                "SYNOD_BIN=target/release/synod SYNOD_TEST_PYTHON={PYTHON} {script} {arguments}"
            ),
            None => format!("cargo xtask bench {arguments}"),
        }
    }

    const fn with_chart(self, title: &'static str, bars: Bars) -> Section {
        Section { chart: Some((title, bars)), ..self }
    }

    const fn without(self, omitted: &'static [&'static str]) -> Section {
        Section { omitted, ..self }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use clap::Parser;

    use super::*;

    #[test]
    fn every_command_parses() {
        for section in PLAN {
            if let Some(script) = section.script {
                assert!(crate::work_dir::root().join(script).is_file(), "{script}");
                continue;
            }
            let line = format!("{} --synod-bin=a --data=b --json=c", section.command());
            if let Err(error) = crate::Command::try_parse_from(line.split(' ').skip(1)) {
                panic!("{line}: {error}");
            }
        }
    }

    #[test]
    fn names_are_unique() {
        assert_eq!(BTreeSet::from_iter(PLAN.iter().map(|section| section.name)).len(), PLAN.len());
    }
}
