//! Checks the runs of the workflows workload, once its clients have stopped.
//!
//! - `workflow-step`: a step's row has changed twice, or not together with the step's result.
//! - `workflow-signal`: an acknowledged signal is lost, or one is received twice or out of order.
//! - `workflow-state`: an acknowledged run is missing, or goes on after a forced cancellation.
//! - `tables-settle`: a run does not end.

use std::collections::{BTreeMap, BTreeSet};

use synod_tables::{Scan, Tables};
use synod_tasks::workflows::{Outcome, RunDetails, RunState, Step, StepKind, WorkflowError};

use super::{Clients, EFFECTS};
use crate::run::tables::checker::TableChecker;

/// What was acknowledged.
#[derive(Clone, Debug, Default)]
pub(in crate::run::tables) struct RunHistory {
    pub(super) started: BTreeSet<String>,
    pub(super) forced: BTreeSet<String>,
    /// Each with its run.
    pub(super) signals: BTreeSet<(String, u64)>,
    /// The rows of the steps that have begun.
    pub(super) attempted: BTreeSet<String>,
    /// All runs were found to have ended, so the workers stop.
    pub is_drained: bool,
}

impl Clients {
    /// Returns a run that has not ended. It signals those that may wait forever, but wakes no other.
    pub(super) async fn check_runs(&self) -> Result<Option<String>, WorkflowError> {
        let (known, mut open) = (self.checker.open().runs.clone(), None);
        for state in [RunState::Running, RunState::Waiting] {
            for id in self.ids_in(Some(state)).await? {
                let run = self.runs.describe(&id).await?;
                let is_endless = |step: &Step| {
                    (step.kind, step.until_ms, step.ended_ms) == (StepKind::Receive, None, None)
                };
                let has_none = sent(&run).len() == received(&run).len();
                if run.steps.iter().any(is_endless) && has_none && !run.info.canceling {
                    self.signal(&id, 1).await?;
                }
                let tasks = Box::pin(self.tasks_of(&id)).await;
                open = Some(format!("a run has not ended: {run:?}; its tasks: {tasks:?}"));
            }
        }
        if open.is_some() {
            return Ok(open);
        }
        let mut runs = Vec::new();
        for id in &BTreeSet::from_iter(self.ids_in(None).await?) | &known.started {
            match self.runs.describe(&id).await {
                Ok(run) if run.info.state.has_ended() => runs.push(run),
                Ok(run) => return Ok(Some(format!("a run has not ended: {run:?}"))),
                Err(WorkflowError::NotFound) => {
                    self.checker
                        .open()
                        .require(false, "workflow-state", || format!("{id} is missing"));
                }
                Err(error) => return Err(error),
            }
        }
        let (mut rows, mut scan) = (BTreeMap::new(), Some(Scan::default()));
        while let Some(current) = scan {
            let page = self.router.scan_rows(EFFECTS, &current).await?;
            rows.extend(page.rows.into_iter().map(|(key, sum)| (key.to_string(), sum)));
            scan = page.next.map(|next| current.cursor(next));
        }
        let mut checker = self.checker.open();
        for run in &runs {
            let prefix = format!("{}/", run.info.id);
            let changed =
                rows.iter().filter_map(|(key, sum)| Some((key.strip_prefix(&prefix)?, &sum[..])));
            checker.check_run(&known, run, &changed.collect());
        }
        Ok(None)
    }
}

impl TableChecker {
    /// `rows` are those of its steps, by their names.
    fn check_run(&mut self, known: &RunHistory, run: &RunDetails, rows: &BTreeMap<&str, &[u8]>) {
        let (id, what) = (&run.info.id, || format!("{run:?} with the rows {rows:?}"));
        let steps = run.steps.iter().filter(|step| step.kind == StepKind::Step);
        let done = steps.filter(|step| matches!(step.outcome, Outcome::Succeeded { .. }));
        let expected = BTreeMap::from_iter(done.map(|step| (step.name.as_str(), &b"1"[..])));
        self.require(*rows == expected, "workflow-step", what);

        let (sent, received) = (sent(run), received(run));
        let mut acknowledged = known.signals.iter().filter(|(to, _)| to == id);
        let is_each_once = BTreeSet::from_iter(&sent).len() == sent.len();
        let is_each_kept = acknowledged.all(|(_, number)| sent.contains(number));
        self.require(
            is_each_once && is_each_kept && sent.starts_with(&received),
            "workflow-signal",
            what,
        );
        let mut unreceived = 0;
        for step in &run.steps {
            match (step.kind, &step.outcome) {
                (StepKind::Signal, _) => unreceived += 1,
                (StepKind::Receive, Outcome::Succeeded { .. }) => {
                    self.count("received_signals");
                    unreceived -= 1;
                }
                (StepKind::Receive, Outcome::TimedOut) => {
                    self.count("timeouts");
                    self.require(unreceived <= 0, "workflow-signal", what);
                }
                _ => {}
            }
        }
        if let Some(result) = run.result.as_ref().filter(|_| run.info.parent.is_none()) {
            let expected = serde_json::json!(received).to_string();
            self.require(*result == expected, "workflow-signal", what);
        }
        let is_canceled = run.info.state == RunState::Canceled;
        self.require(is_canceled || !known.forced.contains(id), "workflow-state", what);
    }
}

fn sent(run: &RunDetails) -> Vec<u64> {
    numbers_in(run, StepKind::Signal)
}

fn received(run: &RunDetails) -> Vec<u64> {
    numbers_in(run, StepKind::Receive)
}

fn numbers_in(run: &RunDetails, kind: StepKind) -> Vec<u64> {
    let results = run.steps.iter().filter_map(|step| match &step.outcome {
        Outcome::Succeeded { result } if step.kind == kind => Some(result),
        _ => None,
    });
    results.map(|result| result.parse().expect("each signal is a number")).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_doubled_step_a_skipped_signal_and_an_ignored_cancellation_are_caught() {
        let violations = |wait: &str, sum: &[u8], known: &RunHistory| {
            let entry = |kind: &str, state: &str| {
                json!({
                    "name": kind, "kind": kind, "number": 1, "started_ms": 0,
                    "state": state, "result": "7",
                })
            };
            let steps =
                [entry("step", "succeeded"), entry("signal", "succeeded"), entry("receive", wait)];
            let run = json!({
                "id": "r", "workflow": "w", "state": "failed", "started_ms": 0, "since_ms": 0,
                "payload": "", "steps": steps,
            });
            let mut checker = TableChecker::default();
            checker.check_run(
                known,
                &serde_json::from_value(run).unwrap(),
                &[("step", sum)].into(),
            );
            checker.close().len()
        };
        let nothing = RunHistory::default();
        assert_eq!(violations("succeeded", b"1", &nothing), 0);
        assert_eq!(violations("succeeded", b"2", &nothing), 1);
        assert_eq!(violations("timed_out", b"1", &nothing), 1);
        let lost = RunHistory { signals: [("r".into(), 8)].into(), ..RunHistory::default() };
        assert_eq!(violations("succeeded", b"1", &lost), 1);
        let forced = RunHistory { forced: ["r".into()].into(), ..RunHistory::default() };
        assert_eq!(violations("succeeded", b"1", &forced), 1);
    }
}
