//! The targets that the reports mark as met or not met.
//!
//! A figure is judged by its median (memory by the node that has most). The targets of the key-value
//! store are for one load; a figure of another load is not judged. Those of jobs are not for small inputs.

use std::fmt;

use serde_json::{Value, json};

use super::kv::requests::Load;
use super::mapreduce::peers::{DUCKDB, GNU_SORT, MAWK, POLARS, PYSPARK, SHELL};
use super::mapreduce::workloads::ONE_PROCESS;

/// A bound on one figure.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Target {
    /// This much or more.
    AtLeast(f64),
    /// This much or less.
    AtMost(f64),
    /// Less than this.
    Below(f64),
}

/// `synod up` on an empty folder until it is ready, in milliseconds.
pub const UP_MILLISECONDS: Target = Target::AtMost(200.0);

/// `synod up -- true` until it has ended, in milliseconds.
pub const UP_COMMAND_MILLISECONDS: Target = Target::Below(1000.0);

/// Memory of a node that does nothing, in millions of bytes.
pub const IDLE_MEGABYTES: Target = Target::Below(60.0);

/// The share of a core that an idle node of a large cluster uses.
pub const IDLE_NODE_PERCENT: Target = Target::AtMost(1.0);

/// Requests a second over those of a lone Redis that syncs every write, with one node and with three.
pub const OVER_REDIS: Target = Target::AtLeast(1.0);

/// Pipelined GETs of 1,000-byte values per second, over those of that Redis.
pub const LARGE_PIPELINED_GETS: Target = Target::AtLeast(0.8);

/// The same for SETs without pipelining.
pub const LARGE_SETS: Target = Target::AtLeast(0.9);

/// The time of the first copy of `synod move follow`, over that of a Valkey replica.
pub const FIRST_COPY_OVER_REPLICA: Target = Target::AtMost(3.0);

/// The longest time between two acknowledged writes during `synod move finish`.
pub const MOVE_PAUSE_MS: Target = Target::Below(1000.0);

/// Bytes written to the disk per byte of values loaded.
pub const WRITE_AMPLIFICATION: Target = Target::AtMost(4.0);

/// Skewed GETs per second on 10 GB over those on 1 GB, with a memory budget of 1 GB.
pub const SKEWED_GETS: Target = Target::AtLeast(0.5);

/// The p99 of puts and gets during a flood of a topic, over that of a separate etcd on the same disk.
pub const P99_DURING_FLOOD: Target = Target::AtMost(1.5);

/// A node's peak resident memory during a bulk load, over its budget.
pub const NODE_MEMORY_OVER_BUDGET: Target = Target::AtMost(1.25);

/// Records produced per second over those of a Kafka that syncs every write.
pub const OVER_SYNCING_KAFKA: Target = Target::AtLeast(2.0);

/// Records per second over those of Kafka with its default settings.
pub const OVER_KAFKA: Target = Target::AtLeast(1.0);

/// Peak resident memory over Kafka's.
pub const MEMORY_OVER_KAFKA: Target = Target::AtMost(0.2);

/// The time to delete 100 topics over Kafka's.
pub const DELETION_OVER_KAFKA: Target = Target::AtMost(2.0);

/// Resident memory per idle partition of a topic.
pub const IDLE_TOPIC_PARTITION_KIB: Target = Target::AtMost(30.0);

/// From the start of a node with a partition of 10 GB until it acknowledges a record.
pub const LARGE_TOPIC_RESTART_SECONDS: Target = Target::AtMost(1.0);

/// The produce rate while a consumer reads a large partition from the start, over the rate without it.
pub const PRODUCE_BESIDE_READER: Target = Target::AtLeast(0.8);

/// The rate at which one node takes or serves a large file.
pub const FILE_MEGABYTES_PER_SECOND: Target = Target::AtLeast(100.0);

/// The rate of 4 KiB objects through the S3 port, over SeaweedFS's.
pub const SMALL_OBJECTS: Target = Target::AtLeast(2.0);

/// The same for the bytes of one large object.
pub const LARGE_OBJECTS: Target = Target::AtLeast(1.0);

/// Of 300 uploads at 50 KB/s.
pub const SLOW_UPLOADS_FAILED: Target = Target::AtMost(0.0);

/// The node's peak resident memory during them, which is its budget.
pub const SLOW_UPLOADS_MEBIBYTES: Target = Target::AtMost(512.0);

/// The rate of a fast client beside them, over its rate alone.
pub const BESIDE_SLOW_UPLOADS: Target = Target::AtLeast(0.8);

/// The time of an S3 request, over that with a tenth of the objects.
pub const OBJECT_GROWTH: Target = Target::AtMost(1.5);

/// The share of the disk space that is freed when all objects expire.
pub const EXPIRED_SPACE_FREED: Target = Target::AtLeast(0.9);

/// The time of a job on the cluster's files, over that on a shared directory.
pub const JOB_ON_FILES: Target = Target::AtMost(2.0);

/// sysbench's transactions per second over those through HAProxy, if each uses one shard.
pub const OVER_HAPROXY: Target = Target::AtLeast(0.85);

/// The same for transactions across two shards.
pub const OVER_HAPROXY_ACROSS_SHARDS: Target = Target::AtLeast(0.5);

/// Puts with an event per second, over plain puts.
pub const PUT_WITH_EVENT: Target = Target::AtLeast(0.7);

/// From sending a transaction until a consumer has its event, under full load.
pub const EVENT_P99_MS: Target = Target::AtMost(50.0);

/// Transfers between eight accounts per second by 32 clients, over those by one.
pub const CONTENDED_TRANSFERS: Target = Target::AtLeast(1.0);

/// The latency of those transfers.
pub const TRANSFER_P99_MS: Target = Target::AtMost(200.0);

/// Orders per second, over those of MariaDB with an outbox table and a relay to Kafka.
pub const OVER_OUTBOX: Target = Target::AtLeast(2.0);

/// Tasks with IDs that transactions enqueue and finish per second, over those of the release d34be9ce.
pub const TASKS_OVER_BASELINE: Target = Target::AtLeast(3.0);

/// The longest that a write waits while its table is resharded.
pub const RESHARDING_WAIT_SECONDS: Target = Target::Below(1.0);

/// The gateway's small GETs per second over nginx's, and its unary gRPC calls over those of each peer.
pub const GATEWAY_OVER_PEERS: Target = Target::AtLeast(1.0);

/// The gateway's GETs per second for one client over each peer's: at most twice the latency.
pub const GATEWAY_ONE_CLIENT: Target = Target::AtLeast(0.5);

/// The gateway's small GETs per second over HAProxy's.
pub const GATEWAY_GETS_OVER_HAPROXY: Target = Target::AtLeast(0.9);

/// The rate of two mesh proxies over that of two HAProxies with mutual TLS.
pub const MESH_OVER_HAPROXY: Target = Target::AtLeast(1.0);

/// The peak resident memory of a mesh proxy under load.
pub const MESH_PROXY_MEGABYTES: Target = Target::Below(30.0);

/// GETs per second of merging keys over those of plain keys.
pub const MERGING_GETS: Target = Target::AtLeast(0.95);

/// The same for SETs.
pub const MERGING_SETS: Target = Target::AtLeast(0.6);

/// Until a write can be read at another site, at 5,000 writes per second.
pub const VISIBILITY_P99_MILLISECONDS: Target = Target::AtMost(50.0);

/// Until a site has merged a million changed keys.
pub const MILLION_MERGES_SECONDS: Target = Target::AtMost(30.0);

/// The size of a small merging key, less that of a plain one.
pub const MERGING_EXTRA_BYTES: Target = Target::AtMost(100.0);

/// The load that the ratios to etcd are demanded for.
pub struct TargetLoad {
    pub clients: u32,
    pub value_bytes: u32,
}

/// See [`TargetLoad`].
pub const TARGET_LOAD: TargetLoad = TargetLoad { clients: 64, value_bytes: 256 };

/// A figure of Synod over the same of another server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Ratio {
    /// Operations per second, over etcd's.
    Rate,
    /// The 99th percentile of their times, over etcd's.
    P99,
    /// Processor time of all nodes per operation, over etcd's.
    Cpu,
}

/// What a ratio of the key-value store has to reach.
pub fn of_store(ratio: Ratio, load: Load, nodes: u8) -> Option<Target> {
    if !matches!(nodes, 1 | 3) {
        return None;
    }
    match ratio {
        Ratio::Rate => Some(Target::AtLeast(3.0)),
        Ratio::P99 => Some(Target::AtMost(0.5)),
        Ratio::Cpu => {
            matches!(load, Load::Put | Load::Get | Load::Range).then_some(Target::AtMost(0.333))
        }
    }
}

/// From the start of `synod run` on an empty file until it has ended, in milliseconds.
pub const EMPTY_JOB_MILLISECONDS: Target = Target::Below(50.0);

/// The most memory of a job's process over the budget it was given.
pub const MEMORY_OVER_BUDGET: Target = Target::AtMost(1.1);

/// The least input, in millions of bytes, with which the work of a job is judged.
pub const JUDGED_INPUT_MB: u64 = 1000;

/// A job's speed over that of a program beside it; its time over the other's for streaming jobs and for
/// three workers.
pub fn over_peer(work: &str, peer: &str) -> Option<Target> {
    Some(match (work, peer) {
        ("wordcount", DUCKDB | POLARS) => Target::AtLeast(1.5),
        ("wordcount", MAWK) => Target::AtLeast(5.0),
        ("wordcount", PYSPARK) => Target::AtLeast(6.0),
        ("fieldcount", DUCKDB | POLARS) => Target::AtLeast(1.3),
        ("sort", GNU_SORT) => Target::AtLeast(2.0),
        ("sort", DUCKDB) => Target::AtLeast(1.5),
        ("sort", PYSPARK) => Target::AtLeast(3.0),
        ("distinct", DUCKDB) => Target::AtLeast(1.0),
        ("streaming" | "streaming-map", SHELL) => Target::AtMost(1.15),
        ("workers", ONE_PROCESS) => Target::AtMost(1.3),
        _ => return None,
    })
}

impl Target {
    /// Whether the figure is good enough.
    pub fn is_met(self, figure: f64) -> bool {
        match self {
            Target::AtLeast(bound) => figure >= bound,
            Target::AtMost(bound) => figure <= bound,
            Target::Below(bound) => figure < bound,
        }
    }

    /// The target and the verdict, for a person.
    pub fn verdict(self, figure: f64) -> String {
        let verdict = if self.is_met(figure) { "met" } else { "NOT MET" };
        format!("target {self}: {verdict}")
    }

    /// The same for a program.
    pub fn json(self, figure: f64) -> Value {
        json!({ "bound": self.to_string(), "met": self.is_met(figure) })
    }

    /// The same bound on a job, which may be too small to be judged.
    pub fn of_job(self, is_judged: bool) -> JobTarget {
        JobTarget { target: self, is_judged }
    }
}

/// A bound on a figure of a job.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct JobTarget {
    target: Target,
    /// Whether the input is large enough.
    is_judged: bool,
}

impl JobTarget {
    /// The target, and the verdict if there is to be one, for a person.
    pub fn verdict(self, figure: f64) -> String {
        if self.is_judged {
            return self.target.verdict(figure);
        }
        format!("target {}: not judged below {JUDGED_INPUT_MB} MB", self.target)
    }

    /// The same for a program.
    pub fn json(self, figure: f64) -> Value {
        if self.is_judged {
            return self.target.json(figure);
        }
        let why = format!("below {JUDGED_INPUT_MB} MB");
        json!({ "bound": self.target.to_string(), "met": null, "not_judged": why })
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Target::AtLeast(bound) => write!(f, ">= {bound}"),
            Target::AtMost(bound) => write!(f, "<= {bound}"),
            Target::Below(bound) => write!(f, "< {bound}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_figure_is_told_whether_it_is_good_enough() {
        let puts = of_store(Ratio::Rate, Load::Put, 3).unwrap();
        assert_eq!(puts.verdict(3.0), "target >= 3: met");
        assert_eq!(puts.verdict(2.99), "target >= 3: NOT MET");
        assert_eq!(UP_MILLISECONDS.verdict(200.0), "target <= 200: met");
        assert_eq!(UP_MILLISECONDS.verdict(200.5), "target <= 200: NOT MET");
        assert_eq!(IDLE_MEGABYTES.verdict(60.0), "target < 60: NOT MET");
        assert_eq!(IDLE_MEGABYTES.verdict(12.5), "target < 60: met");
    }

    #[test]
    fn a_job_with_little_input_is_told_its_target_and_not_judged() {
        let (judged, small) = (UP_MILLISECONDS.of_job(true), UP_MILLISECONDS.of_job(false));
        for figure in [1.0, 900.0] {
            assert_eq!(judged.verdict(figure), UP_MILLISECONDS.verdict(figure));
            assert_eq!(judged.json(figure), UP_MILLISECONDS.json(figure));
            assert_eq!(small.verdict(figure), "target <= 200: not judged below 1000 MB");
            assert_eq!(small.json(figure)["met"], Value::Null);
            assert_eq!(small.json(figure)["bound"], json!("<= 200"));
        }
    }

    #[test]
    fn only_what_was_demanded_has_a_target() {
        assert_eq!(of_store(Ratio::P99, Load::Put, 1), Some(Target::AtMost(0.5)));
        assert_eq!(of_store(Ratio::Rate, Load::Get, 3), Some(Target::AtLeast(3.0)));
        assert_eq!(of_store(Ratio::Rate, Load::Put, 5), None);
        assert_eq!(of_store(Ratio::Cpu, Load::Sget, 1), None);
        assert_eq!(over_peer("wordcount", MAWK), Some(Target::AtLeast(5.0)));
        assert_eq!(over_peer("sort", POLARS), None);
        assert_eq!(over_peer("loganalysis", MAWK), None);
    }
}
