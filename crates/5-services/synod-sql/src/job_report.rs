//! What the administration API reports about a job. [`JobState`] is also stored in the job's record.

use serde::{Deserialize, Serialize};

/// The progress of a schema change or of a resharding.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobReport {
    pub id: u64,
    pub description: String,
    pub tables: Vec<String>,
    pub phase: String,
    pub state: JobState,
    /// Rows copied, and then rows verified.
    pub rows_done: u64,
    /// The servers' estimate, until the copy is complete.
    pub rows_total: u64,
    /// The longest time for which statements were held.
    pub pause_ms: Option<u64>,
    /// Why it failed, or what it is waiting for.
    pub error: Option<String>,
}

impl JobReport {
    /// Its phase while it runs, and then its outcome.
    pub fn stage(&self) -> &str {
        match self.state {
            JobState::Running => &self.phase,
            JobState::Done => "done",
            JobState::Failed => "failed",
            JobState::Aborted => "aborted",
        }
    }
}

/// Whether a job has ended, and how.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum JobState {
    Running,
    Done,
    Failed,
    Aborted,
}
