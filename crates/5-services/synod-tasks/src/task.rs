//! Tasks, as submitted and as handlers get them.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// A task to submit.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NewTask {
    /// The handler's input; opaque to the queue.
    pub payload: String,
    /// An explicit ID deduplicates submissions until a day after the task is due, or until it is canceled.
    /// It lets other tasks depend on this one, and keeps its result. Generated if `None`.
    pub id: Option<String>,
    /// The minimum time from submission to the first attempt.
    pub delay: Duration,
    /// 0 to 9; lower values run first.
    pub priority: u8,
    /// The maximum number of attempts.
    pub attempts: u32,
    /// The delay after the first failure. It doubles with each further one, until it reaches an hour.
    pub backoff: Duration,
    /// The explicit IDs of tasks that must succeed first.
    pub after: Vec<String>,
}

impl NewTask {
    /// A task that is due immediately and has five attempts.
    #[must_use]
    pub fn new(payload: impl Into<String>) -> Self {
        NewTask {
            payload: payload.into(),
            id: None,
            delay: Duration::ZERO,
            priority: 5,
            attempts: 5,
            backoff: Duration::from_secs(1),
            after: Vec::new(),
        }
    }
}

/// Further settings of a [`NewTask`].
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct TaskOptions {
    pub(crate) timeout: Duration,
    pub(crate) keeps_result: bool,
    pub(crate) traceparent: String,
}

impl TaskOptions {
    /// An attempt fails when it has run for this long. Zero, the default, sets no limit.
    #[must_use]
    pub fn timeout(self, timeout: Duration) -> Self {
        TaskOptions { timeout, ..self }
    }

    /// Treats a generated ID like an explicit one, so that the task's success and result are kept.
    #[must_use]
    pub fn keep_result(self, keeps_result: bool) -> Self {
        TaskOptions { keeps_result, ..self }
    }

    /// A valid W3C trace context.
    #[doc(hidden)]
    #[must_use]
    pub fn traceparent(self, traceparent: String) -> Self {
        TaskOptions { traceparent, ..self }
    }
}

/// The outcome of a submission.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Submission {
    pub id: String,
    /// An earlier task has this ID, so nothing was changed.
    pub is_duplicate: bool,
}

/// Why an attempt has failed. One that is made from a string is retried.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TaskFailure {
    pub(crate) message: String,
    pub(crate) is_permanent: bool,
    /// A workflow does not count it as an attempt of a step.
    pub(crate) is_outage: bool,
}

impl TaskFailure {
    /// A failure that another attempt would repeat, such as an invalid payload. The task is dead at once.
    #[must_use]
    pub fn permanent(message: impl Into<String>) -> Self {
        TaskFailure { message: message.into(), is_permanent: true, is_outage: false }
    }
}

impl From<String> for TaskFailure {
    fn from(message: String) -> Self {
        TaskFailure { message, is_permanent: false, is_outage: false }
    }
}

impl From<&str> for TaskFailure {
    fn from(message: &str) -> Self {
        message.to_owned().into()
    }
}

/// A stored task.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Task {
    pub id: String,
    /// Whether the submitter chose the ID.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_named: bool,
    /// The handler's input; opaque to the queue.
    pub payload: String,
    /// 0 to 9; lower values run first.
    pub priority: u8,
    /// When it is due, in milliseconds since 1970.
    pub due_ms: u64,
    /// The number of attempts started so far.
    #[serde(default)]
    pub begun: u32,
    /// The maximum number of attempts.
    pub attempts: u32,
    /// The delay after the first failure.
    pub backoff_ms: u64,
    /// The dependencies that have not succeeded yet.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub after: Vec<String>,
    /// The error of the last attempt, or empty.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub error: String,
}
