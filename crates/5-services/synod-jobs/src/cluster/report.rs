//! The report of a job on a cluster, from its records. It takes the place of the task records in the same
//! transaction that ends the job.

use crate::cluster::records::{TaskOutput, WorkerRecord};
use crate::cluster::view::{JobView, Versioned};
use crate::failure::{AttemptFailure, Span};
use crate::ids::{TaskKind, WorkerId};
use std::collections::BTreeMap;

pub use crate::report::*;

#[doc(hidden)]
impl JobReport {
    /// The report of a job as it is now; `workers` are those that are registered.
    pub fn of<'v>(
        view: &'v JobView,
        workers: &'v BTreeMap<WorkerId, Versioned<WorkerRecord>>,
    ) -> JobReport {
        let mut report = JobReport::default();
        let mut places = NodeIndex { of: BTreeMap::new(), workers };
        for (id, task) in &view.tasks {
            let task = &task.record;
            report.lost_outputs = report.lost_outputs.saturating_add(task.losses);
            let failed = task.failures.len() as u32;
            report.failed_attempts += failed;
            report.failed_map_attempts += if id.kind == TaskKind::Map { failed } else { 0 };
            let room = MAX_FAILURES.saturating_sub(report.failures.len());
            for failure in task.failures.iter().take(room) {
                // List its node too, so that its log can be fetched.
                places.place(&mut report, &failure.worker, &failure.node);
                // The report names only the first record; the quarantine file has all skipped ones.
                let failure = AttemptFailure { others: Vec::new(), ..failure.clone() };
                report.failures.push(FailureRow { task: *id, failure });
            }
            report.backup_attempts =
                report.backup_attempts.saturating_add(task.backups.len() as u32);
            if task.given_up.is_some() {
                report.counters.count_given_up(id.kind);
            }
            let Some(done) = task.winner() else { continue };
            report.counters.add(done.output.counters());
            let (bytes, pairs) = load(id.kind, &done.output);
            let node = places.place(&mut report, &done.worker, &done.node);
            let Span { started_ms, ended_ms } = done.span;
            let attempt = done.attempt;
            let backup = task.backups.contains(&attempt);
            let row =
                TaskRow { task: *id, attempt, backup, node, started_ms, ended_ms, bytes, pairs };
            report.tasks.push(row);
        }
        report.given_up = view.tasks_given_up();
        report.closed()
    }
}

/// Maps workers to indexes into the report's list of nodes.
struct NodeIndex<'v> {
    of: BTreeMap<&'v WorkerId, u32>,
    workers: &'v BTreeMap<WorkerId, Versioned<WorkerRecord>>,
}

impl<'v> NodeIndex<'v> {
    /// The index of a worker's node, which is added if it is new.
    fn place(&mut self, report: &mut JobReport, worker: &'v WorkerId, node: &str) -> u32 {
        let next = self.of.len() as u32;
        *self.of.entry(worker).or_insert_with(|| {
            report.nodes.push(node.to_owned());
            let found = self.workers.get(worker);
            report.addresses.push(found.map_or_else(String::new, |w| w.record.address.clone()));
            next
        })
    }
}

fn load(kind: TaskKind, output: &TaskOutput) -> (u64, u64) {
    match output {
        TaskOutput::Map { sections, counters, .. } => {
            (counters.map_bytes_in, sections.iter().map(|(_, pairs)| pairs).sum())
        }
        // Without reduces a map writes its part file itself.
        TaskOutput::Reduce(output) if kind == TaskKind::Map => (output.counters.map_bytes_in, 0),
        TaskOutput::Reduce(output) => (output.bytes, output.counters.reduce_pairs_in),
    }
}
