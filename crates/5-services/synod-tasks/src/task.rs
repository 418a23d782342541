//! What a task is, as people ask for it and as it is stored.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// A task that somebody wants done.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NewTask {
    /// What it is about, for whoever does it.
    pub payload: String,
    /// Its own name: a second task of this name is not taken within a day, and others can wait for this one.
    /// Made up if left out.
    pub id: Option<String>,
    /// Not before so long from now.
    pub delay: Duration,
    /// 0 to 9; lower ones are done first.
    pub priority: u8,
    /// How often it is tried.
    pub attempts: u32,
    /// The pause behind the first failure. Each further one is twice as long, up to an hour.
    pub backoff: Duration,
    /// Tasks with names of their own that must have succeeded before.
    pub after: Vec<String>,
}

impl NewTask {
    /// For now, tried five times.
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

/// A task of a queue.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Task {
    /// Its name.
    pub id: String,
    /// Whether somebody has chosen its name.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_named: bool,
    /// What it is about.
    pub payload: String,
    /// Lower ones are done first.
    pub priority: u8,
    /// When it is due, in milliseconds since 1970.
    pub due_ms: u64,
    /// How often it was begun.
    #[serde(default)]
    pub begun: u32,
    /// How often it may be.
    pub attempts: u32,
    /// The pause behind its first failure.
    pub backoff_ms: u64,
    /// What must be done before.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub after: Vec<String>,
    /// How it failed last.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub error: String,
}

impl Task {
    /// When it is tried again, after a failure at this time; `None`: never.
    pub(crate) fn next_try(&self, now: u64) -> Option<u64> {
        let doubled = self.backoff_ms.saturating_mul(1 << self.begun.saturating_sub(1).min(32));
        (self.begun < self.attempts).then(|| now + doubled.min(LONGEST_PAUSE_MS))
    }
}

const LONGEST_PAUSE_MS: u64 = 3_600_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_double_and_end() {
        let text =
            r#"{"id":"a","payload":"","priority":5,"due_ms":0,"attempts":40,"backoff_ms":1000}"#;
        let task: Task = serde_json::from_str(text).unwrap();
        let next = |begun| Task { begun, ..task.clone() }.next_try(5);
        assert_eq!((next(1), next(2), next(3)), (Some(1_005), Some(2_005), Some(4_005)));
        assert_eq!((next(39), next(40)), (Some(LONGEST_PAUSE_MS + 5), None));
    }
}
