//! The requests that all SDKs send for workflows, their replies, and their limits.

use std::time::Duration;

use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use synod_request::auth::{Access, AuthQuestion, Permission};
use synod_request::kv::KeyRange;
use synod_request::tasks::MAX_RESULT_BYTES;
use synod_tables::{TASKS_PREFIX, TableError};

use super::records::{Outcome, RunDetails, RunPage, RunState, Step};
use crate::keys::is_name;

/// A request about the runs of one queue. All but `Retry` may be repeated after an unknown outcome.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Call {
    Start {
        id: String,
        workflow: String,
        payload: String,
    },
    /// Creates the table of runs before a task starts one, so that the leader watches the queue.
    Prepare,
    Signal {
        id: String,
        name: String,
        signal_id: String,
        payload: String,
    },
    Cancel {
        id: String,
        force: bool,
    },
    Retry {
        id: String,
        force: bool,
    },
    Describe {
        id: String,
    },
    /// Waits until the run has ended, and describes it without its steps.
    Result {
        id: String,
        wait_ms: u64,
    },
    List {
        state: Option<RunState>,
        limit: u32,
        cursor: Option<String>,
    },
    /// A worker has claimed this task.
    Resume {
        task: String,
        payload: String,
    },
    /// It has an effect only while the run is in the turn that `Resume` has returned.
    Act {
        id: String,
        turn: u64,
        /// The number of steps whose outcome the worker has. With fewer stored, the turn is over.
        known_steps: u32,
        action: Action,
    },
}

/// What the function of a run does.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// One attempt of a step has ended. Only this action comes with a transaction.
    Step {
        name: String,
        result: Result<String, String>,
        retries: Retries,
    },
    Wait {
        name: String,
        event: Event,
        timeout_ms: Option<u64>,
        /// A finished step that the function has not reached yet, if there is any.
        unreached: Option<String>,
    },
    Child {
        name: String,
        workflow: String,
        payload: String,
    },
    End(Outcome),
    /// The worker has stopped the function, because one of its calls is invalid. The run fails.
    Abort(String),
    /// The function has not reached this stored step, although it [must](Resumed::required_steps).
    Skip(String),
}

/// What a run waits for.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Event {
    Time,
    /// By its name.
    Signal(String),
    /// The end of the child with this ID.
    Child(String),
}

/// How often a step is attempted. The default is five times, with a first pause of a second.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Retries {
    pub(super) attempts: u32,
    pub(super) backoff_ms: u64,
}

/// The reply to a [`Call`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reply {
    Done,
    /// An earlier start or signal had this ID, so nothing has changed.
    Duplicate,
    NotFound,
    /// The run has ended before its cancellation.
    TooLate,
    /// The run's state forbids the call.
    Refused(String),
    Run(Box<RunDetails>),
    Page(RunPage),
    Resumed(Resumed),
    /// What is stored for the step, which may be from another attempt.
    Stored(Outcome),
    /// The turn is over, so the worker stops the function and lets its task succeed.
    Suspended,
    /// A condition of the step's transaction is false, so the step must read again.
    Conflict,
}

/// All that a worker needs to run the function from its start.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Resumed {
    pub id: String,
    pub workflow: String,
    pub payload: String,
    pub turn: u64,
    /// Those that have ended.
    pub steps: Vec<Step>,
    /// The function must reach these of `steps` before it begins a new one or succeeds.
    pub required_steps: Vec<String>,
    /// The node then requires all of `steps`.
    #[serde(skip)]
    pub(super) requires_all_steps: bool,
}

impl Call {
    /// The right on the queue covers its runs.
    #[must_use]
    pub fn needs(&self, queue: &str) -> AuthQuestion {
        let access = match self {
            Call::Prepare => Access::Write,
            _ if self.only_reads() => Access::Read,
            _ => Access::ReadWrite,
        };
        let range = KeyRange::prefix(format!("{TASKS_PREFIX}{queue}/"));
        AuthQuestion::IsPermitted(Permission { access, range })
    }

    pub(super) fn only_reads(&self) -> bool {
        matches!(self, Call::Describe { .. } | Call::Result { .. } | Call::List { .. })
    }

    pub(super) fn check(&self) -> Result<(), TableError> {
        match self {
            Call::Start { id, workflow, payload } => check_start(id, workflow, payload),
            Call::Signal { id, name, signal_id, payload } => {
                check_id(id)?;
                check_name("a signal's name", name)?;
                check_name("a signal's ID", signal_id)?;
                check_value(payload)
            }
            Call::Cancel { id, .. }
            | Call::Retry { id, .. }
            | Call::Describe { id }
            | Call::Result { id, .. } => check_id(id),
            Call::Act { id, action, .. } => check_id(id).and_then(|()| action.check()),
            Call::Prepare | Call::List { .. } | Call::Resume { .. } => Ok(()),
        }
    }
}

impl Action {
    /// The name of its step.
    pub(super) fn name(&self) -> Option<&str> {
        match self {
            Action::Step { name, .. } | Action::Wait { name, .. } | Action::Child { name, .. } => {
                Some(name)
            }
            Action::End(_) | Action::Abort(_) | Action::Skip(_) => None,
        }
    }

    fn check(&self) -> Result<(), TableError> {
        self.name().map_or(Ok(()), |name| check_name("a step's name", name))?;
        match self {
            Action::Step { result: Ok(result), .. }
            | Action::End(Outcome::Succeeded { result }) => check_value(result),
            Action::Wait { event: Event::Time, timeout_ms: None, .. } => {
                Err(invalid("a wait needs a signal, a child or a timeout"))
            }
            Action::Wait { event: Event::Signal(name), .. } => check_name("a signal's name", name),
            Action::Wait { event: Event::Child(id), .. } => check_id(id),
            Action::Skip(name) => check_name("a step's name", name),
            Action::Child { name, workflow, payload } => {
                check_name("the name of a child's step with `:result`", &format!("{name}:result"))?;
                check_workflow(workflow).and_then(|()| check_value(payload))
            }
            Action::End(Outcome::Pending | Outcome::TimedOut) => {
                Err(invalid("a run must succeed, fail or be canceled"))
            }
            Action::Step { .. } | Action::Wait { .. } | Action::End(_) | Action::Abort(_) => Ok(()),
        }
    }
}

impl Retries {
    /// The pause doubles with each failure, until it reaches an hour.
    #[must_use]
    pub fn new(attempts: u32, backoff: Duration) -> Self {
        Retries { attempts, backoff_ms: milliseconds(backoff) }
    }

    /// Replaces what is given.
    #[doc(hidden)]
    #[must_use]
    pub fn with(self, attempts: Option<u32>, backoff: Option<Duration>) -> Self {
        let backoff_ms = backoff.map_or(self.backoff_ms, milliseconds);
        Retries { attempts: attempts.unwrap_or(self.attempts), backoff_ms }
    }

    /// The pause after this many failures, or `None` if the last attempt has failed.
    pub(super) fn pause_ms(self, failures: u32) -> Option<u64> {
        let doubled = self.backoff_ms.saturating_mul(1 << failures.saturating_sub(1).min(32));
        (failures < self.attempts).then(|| doubled.min(MAX_PAUSE_MS.max(self.backoff_ms)))
    }
}

impl Default for Retries {
    fn default() -> Self {
        Retries::new(5, Duration::from_secs(1))
    }
}

/// Checks a start, and returns the payload of the task that stands for it.
pub fn start_payload(id: &str, workflow: &str, payload: &str) -> Result<String, TableError> {
    check_start(id, workflow, payload).map(|()| format!("{workflow} {payload}"))
}

/// The ID of a schedule's run is that of the schedule, `@` and a time of 13 digits.
pub(super) fn check_schedule_id(id: &str) -> Result<(), TableError> {
    const MAX_BYTES: usize = MAX_ID_BYTES - 14;
    if id.len() <= MAX_BYTES {
        return Ok(());
    }
    Err(invalid(format!(
        "the ID of a workflow's schedule must have at most {MAX_BYTES} characters"
    )))
}

/// Whether Synod cannot serve a valid request at present.
pub(super) fn is_outage(error: &TableError) -> bool {
    use TableError::{NoRoom, QuotaExceeded, Unavailable, Unknown};
    matches!(error, Unavailable(_) | Unknown(_) | NoRoom | QuotaExceeded(_))
}

pub(super) fn check_start(id: &str, workflow: &str, payload: &str) -> Result<(), TableError> {
    check_id(id)?;
    check_workflow(workflow)?;
    check_value(payload)
}

pub(super) fn check_id(id: &str) -> Result<(), TableError> {
    check_identifier("a run's ID", id)
}

fn check_workflow(name: &str) -> Result<(), TableError> {
    check_identifier("a workflow's name", name)
}

fn check_identifier(what: &str, text: &str) -> Result<(), TableError> {
    if is_name(text) && text.len() <= MAX_ID_BYTES {
        return Ok(());
    }
    Err(invalid(format!(
        "{what} must be 1 to {MAX_ID_BYTES} characters from a-z A-Z 0-9 - _ . : @"
    )))
}

fn check_name(what: &str, name: &str) -> Result<(), TableError> {
    if (1..=MAX_NAME_BYTES).contains(&name.len()) && !name.contains(char::is_control) {
        return Ok(());
    }
    Err(invalid(format!("{what} must have 1 to {MAX_NAME_BYTES} bytes, and no control character")))
}

fn check_value(value: &str) -> Result<(), TableError> {
    if value.len() > MAX_RESULT_BYTES {
        let why = format!("a payload or result exceeds the limit of {MAX_RESULT_BYTES} bytes");
        return Err(invalid(why));
    }
    serde_json::from_str::<IgnoredAny>(value).map(drop).map_err(|error| {
        invalid(format!("a payload or result must be JSON, with a string in quotes: {error}"))
    })
}

pub(super) fn invalid(why: impl Into<String>) -> TableError {
    TableError::Invalid(why.into())
}

/// It rounds up, so that no wait ends early.
pub(super) fn milliseconds(duration: Duration) -> u64 {
    duration.as_nanos().div_ceil(1_000_000).try_into().unwrap_or(u64::MAX)
}

/// Every SDK puts these words into the error of a task that has failed in an outage.
pub(super) const OUTAGE: &str = "Synod could not serve the run";
/// An ID and a name fit into one key of a row.
const MAX_ID_BYTES: usize = 120;
const MAX_NAME_BYTES: usize = 100;
const MAX_PAUSE_MS: u64 = 3_600_000;
