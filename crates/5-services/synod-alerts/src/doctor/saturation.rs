//! Finds the stages of a node that limit its throughput, from the CPU time of its threads in two
//! scrapes.
//!
//! Connections and the engine's jobs are bound to their threads, so one busy thread saturates its
//! stage even if the others are idle. The findings are notes: a second of full load is not a fault.

use super::{Finding, note};
use crate::scrape::{Scrape, Selector};

/// How busy one kind of thread was between two scrapes.
#[derive(Clone, PartialEq, Debug)]
pub struct StageLoad {
    /// The metrics' label `kind`.
    pub kind: &'static str,
    /// The share of the time in which each thread ran, highest first. It is not empty. The event
    /// loop and its standby are one entry, because they take turns.
    pub busy: Vec<f64>,
    subject: &'static str,
    remedy: &'static str,
}

/// The stages that have threads. `None` unless the node has measured them in both scrapes.
#[must_use]
pub fn stage_loads([earlier, later]: &[Scrape; 2]) -> Option<Vec<StageLoad>> {
    let seconds = later.value(UPTIME)? - earlier.value(UPTIME)?;
    if seconds < MIN_SECONDS || !earlier.is_set(MEASURED) || !later.is_set(MEASURED) {
        return None;
    }
    let mut loads = Vec::new();
    for (kind, subject, remedy) in STAGES {
        let mut selector = Selector::all(if kind == "loop" { CPU_BY_KIND } else { CPU_BY_THREAD });
        selector.labels.insert("kind".into(), kind.into());
        let before = Vec::from_iter(earlier.series(&selector, ""));
        let shares = later.series(&selector, "").map(|(labels, cpu)| {
            // A thread that is new to its kind may have used its time for another.
            let start = before.iter().find(|(known, _)| *known == labels).map_or(cpu, |old| old.1);
            ((cpu - start) / seconds).clamp(0.0, 1.0)
        });
        let mut busy = Vec::from_iter(shares);
        synod_base::sort::by(&mut busy, |a, b| b.total_cmp(a));
        if !busy.is_empty() {
            loads.push(StageLoad { kind, busy, subject, remedy });
        }
    }
    Some(loads)
}

impl StageLoad {
    /// The finding about the node with this name, if the stage is saturated.
    #[must_use]
    pub fn finding(&self, node: &str) -> Option<Finding> {
        let saturated = self.busy.iter().filter(|share| **share > SATURATED_SHARE).count();
        let (subject, percent) = (self.subject, self.busy.first()? * 100.0);
        let what = match self.busy.len() {
            1 => format!("The {subject} of {node} is saturated: it was {percent:.0} % busy."),
            all => format!(
                "{node} has saturated {saturated} of its {all} {subject}s: the busiest was \
                 {percent:.0} % busy."
            ),
        };
        (saturated > 0).then(|| note(what, format!("If this lasts, {}", self.remedy)))
    }
}

pub(super) fn findings(node: &str, pages: &[Scrape; 2]) -> Vec<Finding> {
    stage_loads(pages).iter().flatten().filter_map(|load| load.finding(node)).collect()
}

/// Each stage's label, the name of one of its threads, and the remedy.
const STAGES: [(&str, &str, &str); 9] = [
    (
        "loop",
        "event loop",
        "set --network-threads if the node has spare cores and no such threads. Otherwise send \
         larger batches, move frequent writes from the key-value store to tables, or add nodes, \
         which can share a machine (docs/operations/sizing.md). More partitions add to the loop's \
         work.",
    ),
    (
        "wal",
        "WAL thread",
        "add nodes, which can share a machine (docs/operations/sizing.md). All partitions of a \
         node share one write-ahead log (WAL).",
    ),
    (
        "engine",
        "storage engine thread",
        "write less, or add nodes, which can share a machine (docs/operations/sizing.md). All \
         partitions of a node share its flushes and compactions.",
    ),
    (
        "partition",
        "partition thread",
        "look for long commands and scripts with SLOWLOG GET, and spread the load over more \
         partitions, because each uses one thread at a time. If all threads are busy, raise \
         --partition-threads or add nodes.",
    ),
    (
        "network",
        "network thread",
        "spread the clients' requests over more connections, because each stays on one thread. If \
         all threads are busy, raise --network-threads or send clients to other nodes.",
    ),
    (
        "peer",
        "peer thread",
        "send clients to the leaders of their partitions, or raise --network-threads. A node has \
         one peer thread for every four network threads.",
    ),
    (
        "background",
        "background thread",
        "run health checks and scheduled backups less often, and check the load of site links. \
         They share this thread.",
    ),
    ("gateway", "gateway thread", "raise --gateway-threads, or run more gateways."),
    (
        "sql",
        "SQL thread",
        "raise --network-threads, which also sets the number of threads for MySQL sessions, or \
         send sessions to other nodes. Resharding and schema changes share one thread.",
    ),
];

const UPTIME: &str = "synod_uptime_seconds";
const MEASURED: &str = "synod_threads_measured";
const CPU_BY_KIND: &str = "synod_threads_cpu_seconds_total";
const CPU_BY_THREAD: &str = "synod_thread_cpu_seconds_total";
const SATURATED_SHARE: f64 = 0.8;
/// CPU time is counted in steps of 10 ms, which would distort a shorter period.
const MIN_SECONDS: f64 = 0.5;
