//! What a failed attempt of a task has to say, for records, reports and people.

use crate::ids::WorkerId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Longest error text that a record keeps, in characters.
const MAX_MESSAGE_CHARS: usize = 2_000;

/// One failed attempt.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttemptFailure {
    /// Its number.
    pub attempt: u32,
    /// Who ran it.
    pub worker: WorkerId,
    /// Name of that worker's node.
    #[serde(default)]
    pub node: String,
    /// When it ran.
    #[serde(default)]
    pub span: Span,
    /// The error, as a person should see it.
    pub message: String,
    /// Offset of the record that the map function panicked on; of a reduce the number of the group.
    pub bad_record: Option<u64>,
    /// No other attempt can do better.
    pub permanent: bool,
    /// It is no matter of this task alone: no job goes on without a task because of it.
    #[serde(default)]
    pub whole_job: bool,
    /// What else the map function panicked on, behind that record.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub others: Vec<BadRecord>,
}

impl AttemptFailure {
    /// All that it failed on.
    pub(crate) fn places(&self) -> impl Iterator<Item = u64> {
        self.bad_record.into_iter().chain(self.others.iter().map(|other| other.place))
    }

    /// Without what is left out from now on; whether anything remains.
    pub(crate) fn retain(&mut self, left_out: &BTreeSet<u64>) -> bool {
        self.others.retain(|other| !left_out.contains(&other.place));
        match self.bad_record {
            Some(place) if left_out.contains(&place) && self.others.is_empty() => return false,
            Some(place) if left_out.contains(&place) => {
                let next = self.others.remove(0);
                self.bad_record = Some(next.place);
                if !next.error.is_empty() {
                    self.message = next.error;
                }
            }
            _ => {}
        }
        true
    }
}

/// What two attempts of a task have failed on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BadRecord {
    /// Offset of the record, or number of the group.
    pub place: u64,
    /// The second failure, in short; empty if the task has left out so much that its record would get
    /// too large for the store.
    pub error: String,
}

/// When an attempt began and ended, by its worker's clock.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Span {
    /// Its beginning, milliseconds since 1970.
    pub started_ms: u64,
    /// Its end.
    pub ended_ms: u64,
}

impl Span {
    /// How long it took; 0 if the clock was set back meanwhile.
    pub fn millis(&self) -> u64 {
        self.ended_ms.saturating_sub(self.started_ms)
    }
}

/// An error text as records keep it.
pub fn shortened(message: &str) -> String {
    message.chars().take(MAX_MESSAGE_CHARS).collect()
}
