//! The description of a failed task attempt, as stored in records and reports.

use crate::ids::WorkerId;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Longest error text that a record keeps, in characters.
const MAX_MESSAGE_CHARS: usize = 2_000;

/// One failed attempt.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttemptFailure {
    pub attempt: u32,
    pub worker: WorkerId,
    /// Name of that worker's node.
    #[serde(default)]
    pub node: String,
    #[serde(default)]
    pub span: Span,
    /// The error, as a person should see it.
    pub message: String,
    /// Offset of the record that the map function panicked on; of a reduce the number of the group.
    pub bad_record: Option<u64>,
    /// Whether every retry would fail the same way.
    pub permanent: bool,
    /// Whether the error affects the whole job, so that the task cannot be given up.
    #[serde(default)]
    pub whole_job: bool,
    /// Later records that the map function also panicked on.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub others: Vec<BadRecord>,
}

impl AttemptFailure {
    /// The positions of all records that the attempt failed on.
    pub(crate) fn places(&self) -> impl Iterator<Item = u64> {
        self.bad_record.into_iter().chain(self.others.iter().map(|other| other.place))
    }

    /// Removes the records that are now skipped. Returns whether any failure remains.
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

/// A record or group that two attempts have failed on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BadRecord {
    /// Offset of the record, or number of the group.
    pub place: u64,
    /// The second failure's message, truncated. Empty if the task's record would otherwise be too large.
    pub error: String,
}

/// When an attempt began and ended, by its worker's clock.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Span {
    /// Its beginning, milliseconds since 1970.
    pub started_ms: u64,
    pub ended_ms: u64,
}

impl Span {
    /// How long it took; 0 if the clock was set back meanwhile.
    pub fn millis(&self) -> u64 {
        self.ended_ms.saturating_sub(self.started_ms)
    }
}

/// Truncates an error message for storage.
pub fn shortened(message: &str) -> String {
    message.chars().take(MAX_MESSAGE_CHARS).collect()
}
