//! What is stored about a run, as JSON, and under which keys. `docs/formats/tasks.md` describes it.

use serde::{Deserialize, Serialize};
use synod_tables::TableError;

use super::call::{Event, check_id, check_start};

/// The state of a run.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum RunState {
    /// A worker runs its function, or will do so.
    Running,
    /// It waits for a time, a signal or a child, and occupies no worker.
    Waiting,
    Succeeded,
    /// It can be retried.
    Failed,
    Canceled,
}

/// A run without its values and steps. Times are in milliseconds since 1970.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RunInfo {
    pub id: String,
    pub workflow: String,
    pub state: RunState,
    pub started_ms: u64,
    /// When it got its state.
    pub since_ms: u64,
    /// The step in which it waits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step: Option<String>,
    /// Why it has failed, or why its workers have not got further.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// The ID of the run that has started it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parent: Option<String>,
    /// Its next wait ends with a cancellation.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub canceling: bool,
}

/// A run with all that it has done.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RunDetails {
    #[serde(flatten)]
    pub info: RunInfo,
    /// The function's input.
    pub payload: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub result: Option<String>,
    /// In the order in which they began. The signals that it was sent are among them.
    pub steps: Vec<Step>,
}

/// Some runs. Those in one state are together, the most recently changed first.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RunPage {
    pub runs: Vec<RunInfo>,
    /// The cursor of the next page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

/// An entry of a run's history. Times are in milliseconds since 1970.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Step {
    pub name: String,
    pub kind: StepKind,
    /// It increases in the order in which the entries began.
    pub number: u32,
    pub started_ms: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended_ms: Option<u64>,
    /// The end of its sleep or timeout, or the time of its next attempt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until_ms: Option<u64>,
    /// The attempts that have returned an error.
    #[serde(default)]
    pub failures: u32,
    /// The last error of an attempt that was retried.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retried_error: Option<String>,
    #[serde(flatten)]
    pub outcome: Outcome,
}

/// What an entry of the history stands for.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum StepKind {
    Step,
    Sleep,
    /// A wait for a signal.
    Receive,
    /// The start of a child, whose ID is the result.
    Child,
    /// A wait for a child.
    Join,
    /// The arrival of a signal, whose payload is the result.
    Signal,
}

/// How a step or a run has ended.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "state", rename_all = "snake_case")]
#[non_exhaustive]
pub enum Outcome {
    Pending,
    Succeeded { result: String },
    Failed { error: String },
    TimedOut,
    Canceled,
}

/// The row that every change of a run depends on.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct RunRecord {
    pub info: RunInfo,
    /// It increases whenever `task` changes. It is at least the time of that change, so that it also differs
    /// from the turns of an expired run with this ID.
    pub turn: u64,
    /// The only task that may continue the run. A running run always has one.
    pub task: Option<String>,
    /// What ends its wait early. `None` during the pause before a step's next attempt.
    pub awaited: Option<Event>,
    /// The name and ID of each signal that no wait has received yet, oldest first.
    pub inbox: Vec<(String, String)>,
    /// The number and the size of the entries of its history.
    pub entries: u32,
    pub history_bytes: u64,
    /// The steps with an outcome. A worker that knows more has seen a state that a restore has replaced.
    pub ended_steps: u32,
    /// The share of signals in the entries and their size.
    pub signals: u32,
    pub signal_bytes: u64,
    /// The function has got an error with its history at the limit, so it may compensate beyond that.
    pub uses_reserve: bool,
    /// It was retried without force, and has begun no step since.
    pub must_reach_steps: bool,
    /// A join has given its failure to its parent.
    pub is_joined: bool,
    /// The last wait that was canceled or has timed out, or failed step that the function has gone on from.
    /// The function may be compensating for it, so changed code must still reach it.
    pub setback: Option<String>,
    /// It has had such a step. A forced retry does not reset this.
    pub may_have_compensated: bool,
    pub stall: Option<Stall>,
    /// When the function last got an outcome or a turn, and so began its next step.
    pub active_ms: u64,
    /// The last step, if that has failed.
    pub failed_step: Option<String>,
    /// The only wait that a cancellation may end. It is the last one that the function has reported after all
    /// its finished steps, or the one that a forced retry is to cancel.
    pub cancelable_wait: Option<String>,
    /// A wait has ended with a cancellation, so a repeated request must not interrupt the compensation.
    pub was_canceled: bool,
    /// Some of its rows have been deleted.
    pub is_expired: bool,
}

/// The tasks of a run that have died since its function last got further.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Stall {
    pub since_ms: u64,
    /// Outages do not count.
    pub attempts: u32,
}

/// The value of a run's row in a list: whether the run needs an operator.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Concern {
    None,
    Failed,
    /// A failed child is no concern while the parent with this ID may still join it.
    Unjoined(String),
    StalledSince(u64),
}

impl RunRecord {
    pub fn concern(&self) -> Concern {
        match (self.info.state, &self.info.parent) {
            (RunState::Failed, None) => Concern::Failed,
            (RunState::Failed, Some(parent)) if !self.is_joined => {
                Concern::Unjoined(parent.clone())
            }
            _ => self.stall.map_or(Concern::None, |stall| Concern::StalledSince(stall.since_ms)),
        }
    }
}

impl RunState {
    /// In the order of a list.
    #[doc(hidden)]
    pub const ALL: [RunState; 5] = [
        RunState::Failed,
        RunState::Running,
        RunState::Waiting,
        RunState::Canceled,
        RunState::Succeeded,
    ];

    /// As in the HTTP API.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            RunState::Running => "running",
            RunState::Waiting => "waiting",
            RunState::Succeeded => "succeeded",
            RunState::Failed => "failed",
            RunState::Canceled => "canceled",
        }
    }

    /// The reverse of `name`.
    #[doc(hidden)]
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        RunState::ALL.into_iter().find(|state| state.name() == name)
    }

    /// Whether it has succeeded, failed or was canceled.
    #[must_use]
    pub fn has_ended(self) -> bool {
        !matches!(self, RunState::Running | RunState::Waiting)
    }

    /// What the keys of its list start with. Lists are read backwards.
    pub(super) fn list_prefix(self) -> String {
        let rank = match self {
            RunState::Succeeded => 0,
            RunState::Canceled => 1,
            RunState::Waiting => 2,
            RunState::Running => 3,
            RunState::Failed => 4,
        };
        format!("{LIST_PREFIX}{rank}-{}/", self.name())
    }
}

impl Step {
    /// The words for its kind and its state, and its result or last error.
    #[doc(hidden)]
    #[must_use]
    pub fn summary(&self) -> [&str; 3] {
        let kind = match self.kind {
            StepKind::Step => "step",
            StepKind::Sleep => "sleep",
            StepKind::Receive => "receive",
            StepKind::Child => "child",
            StepKind::Join => "join",
            StepKind::Signal => "signal",
        };
        match &self.outcome {
            Outcome::Pending => [kind, "pending", self.retried_error.as_deref().unwrap_or("")],
            Outcome::Succeeded { result } => [kind, "succeeded", result],
            Outcome::Failed { error } => [kind, "failed", error],
            Outcome::TimedOut => [kind, "timed out", ""],
            Outcome::Canceled => [kind, "canceled", ""],
        }
    }
}

impl RunInfo {
    pub(super) fn new(id: &str, workflow: &str, now_ms: u64) -> Self {
        RunInfo {
            id: id.into(),
            workflow: workflow.into(),
            state: RunState::Running,
            started_ms: now_ms,
            since_ms: now_ms,
            step: None,
            error: None,
            parent: None,
            canceling: false,
        }
    }

    pub(super) fn list_key(&self) -> String {
        format!("{}{:015}/{}", self.state.list_prefix(), self.since_ms, self.id)
    }
}

pub(super) const LIST_PREFIX: &str = "list/";

pub(super) fn run_key(id: &str) -> String {
    format!("run/{id}")
}

/// What the keys of a run's other rows start with. No ID has a slash.
pub(super) fn parts_prefix(id: &str) -> String {
    format!("run/{id}/")
}

pub(super) fn payload_key(id: &str) -> String {
    format!("run/{id}/payload")
}

pub(super) fn result_key(id: &str) -> String {
    format!("run/{id}/result")
}

pub(super) fn child_key(parent: &str, child: &str) -> String {
    format!("run/{parent}/child/{child}")
}

pub(super) fn history_prefix(id: &str) -> String {
    format!("run/{id}/history/")
}

pub(super) fn step_key(id: &str, name: &str) -> String {
    format!("run/{id}/history/step/{name}")
}

pub(super) fn signal_key(id: &str, signal_id: &str) -> String {
    format!("run/{id}/history/signal/{signal_id}")
}

/// What the payload of a task in a queue of workflows asks for.
pub(super) enum TaskPurpose<'a> {
    /// The task's ID is that of the run.
    Start {
        workflow: &'a str,
        payload: &'a str,
    },
    Continue {
        id: &'a str,
    },
}

impl<'a> TaskPurpose<'a> {
    /// No workflow has this name.
    pub const CONTINUE: &'static str = "(continue)";

    pub fn of(task: &'a str, payload: &'a str) -> Self {
        match task.rsplit_once('@').filter(|_| payload == Self::CONTINUE) {
            Some((id, _turn)) => TaskPurpose::Continue { id },
            None => {
                let (workflow, payload) = payload.split_once(' ').unwrap_or((payload, "null"));
                TaskPurpose::Start { workflow, payload }
            }
        }
    }

    pub fn check(&self, task: &str) -> Result<(), TableError> {
        match self {
            TaskPurpose::Start { workflow, payload } => check_start(task, workflow, payload),
            TaskPurpose::Continue { id } => check_id(id),
        }
    }

    pub fn run_id(&self, task: &'a str) -> &'a str {
        match self {
            TaskPurpose::Start { .. } => task,
            TaskPurpose::Continue { id } => id,
        }
    }
}
