//! The changes of a run's state. Each begins a new turn, in which the task of the last one has no effect.

use super::Result;
use crate::workflows::call::{Event, invalid};
use crate::workflows::records::{
    Outcome, RunInfo, RunRecord, RunState, Step, StepKind, child_key, payload_key, result_key,
    step_key,
};
use crate::workflows::rows::Rows;

impl RunRecord {
    /// It has no task yet.
    pub(super) fn create(rows: &mut Rows, id: &str, workflow: &str, payload: &str) -> Self {
        rows.put(payload_key(id), &payload);
        RunRecord {
            info: RunInfo::new(id, workflow, rows.now_ms),
            turn: rows.now_ms,
            task: None,
            awaited: None,
            inbox: Vec::new(),
            entries: 0,
            history_bytes: 0,
            ended_steps: 0,
            signals: 0,
            signal_bytes: 0,
            uses_reserve: false,
            must_reach_steps: false,
            is_joined: false,
            setback: None,
            may_have_compensated: false,
            stall: None,
            active_ms: rows.now_ms,
            failed_step: None,
            cancelable_wait: None,
            was_canceled: false,
            is_expired: false,
        }
    }

    /// Replaces its task with one that is due at once.
    pub(super) fn wake(&mut self, rows: &mut Rows) {
        self.cancel_task(rows);
        self.begin_turn(rows, RunState::Running, Some(0));
    }

    /// The worker then lets the current task succeed.
    pub(super) fn suspend(&mut self, rows: &mut Rows, step: &Step, awaited: Option<Event>) {
        let delay_ms = step.until_ms.map(|until_ms| until_ms.saturating_sub(rows.now_ms));
        self.begin_turn(rows, RunState::Waiting, delay_ms);
        (self.info.step, self.awaited) = (Some(step.name.clone()), awaited);
    }

    /// Stores a step that has got its outcome.
    pub(super) fn end_step(&mut self, rows: &mut Rows, mut step: Step) {
        match step.outcome {
            Outcome::Failed { .. } => self.failed_step = Some(step.name.clone()),
            Outcome::Canceled | Outcome::TimedOut => {
                (self.setback, self.may_have_compensated) = (Some(step.name.clone()), true);
            }
            Outcome::Pending | Outcome::Succeeded { .. } => {}
        }
        (step.ended_ms, self.active_ms) = (Some(rows.now_ms), rows.now_ms);
        self.ended_steps += 1;
        self.history_bytes += rows.put(step_key(&self.info.id, &step.name), &step);
        self.uses_reserve |= self.is_full() && !matches!(step.outcome, Outcome::Succeeded { .. });
    }

    pub(super) fn end(&mut self, rows: &mut Rows, mut outcome: Outcome) -> Result<()> {
        self.end_stall();
        let state = match &mut outcome {
            Outcome::Succeeded { result } => {
                rows.put(result_key(&self.info.id), result);
                RunState::Succeeded
            }
            Outcome::Failed { error } => {
                *error = shortened(error);
                self.info.error = Some(error.clone());
                RunState::Failed
            }
            _ => RunState::Canceled,
        };
        self.begin_turn(rows, state, None);
        // A cancellation that no wait has got applies after a retry.
        self.info.canceling &= state == RunState::Failed;
        self.tell_parent(rows, &outcome)
    }

    /// The parent has a row for each child, until it expires.
    pub(super) fn tell_parent(&self, rows: &mut Rows, outcome: &Outcome) -> Result<()> {
        let Some(parent) = &self.info.parent else { return Ok(()) };
        let key = child_key(parent, &self.info.id);
        let parent = rows.run(parent)?;
        let (Some(mut parent), Some(_)) = (parent, rows.get::<Outcome>(&key)?) else {
            return Ok(());
        };
        rows.put(key, outcome);
        if parent.awaited == Some(Event::Child(self.info.id.clone())) {
            parent.wake(rows);
            rows.save(&parent)?;
        }
        Ok(())
    }

    /// The function has reacted to its last step, or may have. If that has failed, no retry reopens it.
    pub(super) fn go_on(&mut self) {
        if let Some(failed) = self.failed_step.take() {
            (self.setback, self.may_have_compensated) = (Some(failed), true);
        }
    }

    pub(super) fn end_stall(&mut self) {
        (self.stall, self.info.error) = (None, None);
    }

    /// Whether only the reserve of its history is left.
    pub(super) fn is_full(&self) -> bool {
        self.entries >= MAX_ENTRIES || self.history_bytes >= MAX_HISTORY_BYTES
    }

    pub(super) fn cancel_task(&mut self, rows: &mut Rows) {
        if let Some(task) = self.task.take() {
            rows.cancel(task);
        }
    }

    pub(super) fn set_state(&mut self, state: RunState, now_ms: u64) {
        (self.info.state, self.info.since_ms, self.active_ms) = (state, now_ms, now_ms);
        (self.info.step, self.awaited) = (None, None);
    }

    /// Counts a new entry of the history, which the caller then writes.
    pub(super) fn new_entry(
        &mut self,
        name: &str,
        kind: StepKind,
        started_ms: u64,
    ) -> Result<Step> {
        if self.entries >= MAX_ENTRIES + RESERVED_ENTRIES
            || self.history_bytes >= MAX_HISTORY_BYTES + RESERVED_BYTES
        {
            return Err(invalid(full_history()).into());
        }
        self.entries += 1;
        Ok(Step {
            name: name.into(),
            kind,
            number: self.entries,
            started_ms,
            ended_ms: None,
            until_ms: None,
            failures: 0,
            retried_error: None,
            outcome: Outcome::Pending,
        })
    }

    fn begin_turn(&mut self, rows: &mut Rows, state: RunState, delay_ms: Option<u64>) {
        self.set_state(state, rows.now_ms);
        self.turn = rows.now_ms.max(self.turn + 1);
        self.task = delay_ms.map(|delay_ms| {
            let task = format!("{}@{}", self.info.id, self.turn);
            rows.enqueue(task.clone(), delay_ms.min(MAX_DELAY_MS));
            task
        });
    }
}

pub(super) fn full_history() -> String {
    format!(
        "the run's history has reached its limit of {MAX_ENTRIES} steps and signals, or of \
         {MAX_HISTORY_BYTES} bytes; let long work continue in a new run"
    )
}

pub(super) fn shortened(error: &str) -> String {
    error.chars().take(MAX_ERROR_CHARS).collect()
}

const MAX_ENTRIES: u32 = 10_000;
/// A worker gets the whole history in one response.
const MAX_HISTORY_BYTES: u64 = 3 * 1024 * 1024;
const RESERVED_ENTRIES: u32 = 1_000;
const RESERVED_BYTES: u64 = 256 * 1024;
const MAX_ERROR_CHARS: usize = 2_000;
/// Ten years. A longer wait takes several turns.
const MAX_DELAY_MS: u64 = 3_650 * 24 * 3_600_000;
