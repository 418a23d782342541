//! The stored record of a job, and its summary for users.

use serde::{Deserialize, Serialize};
use synod_mysql_wire::{SqlError, code};
use synod_sql::{JobReport, JobState};

use crate::ddl::SchemaChange;
use crate::reshard::{Phase, Reshard};

/// Everything that another node needs to resume a job.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Job {
    pub id: u64,
    /// Names its locks and databases on the servers, which other Synod clusters may share.
    pub token: u64,
    pub description: String,
    /// No other running job has one of these.
    pub tables: Vec<String>,
    pub state: JobState,
    /// `Failed` or `Aborted`: the state that it takes once it has cleaned up.
    pub cancelled: Option<JobState>,
    /// Why it failed, or what it is waiting for.
    pub error: Option<StoredError>,
    pub work: Work,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[expect(clippy::large_enum_variant, reason = "a job has one, and few jobs are kept")]
pub enum Work {
    Ddl(Box<SchemaChange>),
    Reshard(Reshard),
}

impl Job {
    /// A job that has no ID and no token yet.
    pub fn new(description: String, tables: Vec<String>, work: Work) -> Job {
        let state = JobState::Running;
        Job { id: 0, token: 0, description, tables, state, cancelled: None, error: None, work }
    }

    /// Has no effect once the job must run to its end.
    pub fn cancel(&mut self, ending: JobState) {
        let is_decided = match &self.work {
            Work::Ddl(change) => {
                change.is_applied() || ending == JobState::Aborted && change.must_finish()
            }
            Work::Reshard(reshard) => reshard.phase.is_decided(),
        };
        if self.is_running() && !is_decided && self.cancelled.is_none() {
            self.cancelled = Some(ending);
            self.error = None;
        }
    }

    /// Replaces the error, unless that is the reason for which the job is failing.
    pub fn report(&mut self, error: Option<SqlError>) {
        if self.cancelled != Some(JobState::Failed) || self.error.is_none() {
            self.error = error.map(StoredError::from);
        }
    }

    /// Appends to the error's message.
    pub fn add_note(&mut self, note: &str) {
        match &mut self.error {
            Some(error) => error.message = format!("{}; {note}", error.message),
            None => self.error = Some(SqlError::new(code::UNKNOWN, note).into()),
        }
    }

    pub fn is_running(&self) -> bool {
        self.state == JobState::Running
    }

    /// See [`synod_sql_store::JobStage`].
    pub fn stage(&self) -> Option<String> {
        let (id, cancelled) = (self.id, self.cancelled.is_some());
        self.is_running().then(|| match &self.work {
            // Cleaning up can be repeated, so its end needs no new copy on the shards.
            Work::Reshard(Reshard { phase: Phase::Published, .. }) => String::new(),
            Work::Reshard(reshard) => format!("{id} {cancelled} {:?};", reshard.phase),
            Work::Ddl(change) => format!("{id} {cancelled} {};", change.shards.len()),
        })
    }

    pub fn status(&self) -> JobReport {
        let (phase, rows_done, rows_total, pause_ms) = match &self.work {
            Work::Ddl(change) => (change.phase(), 0, 0, None),
            Work::Reshard(Reshard { phase, rows_done, rows_total, pause_ms, .. }) => {
                (phase.name().to_owned(), *rows_done, *rows_total.max(rows_done), *pause_ms)
            }
        };
        JobReport {
            id: self.id,
            description: self.description.clone(),
            tables: self.tables.clone(),
            phase: match self.state {
                JobState::Done => "done".to_owned(),
                JobState::Running if self.cancelled.is_some() => "stopping".to_owned(),
                _ => phase,
            },
            state: self.state,
            rows_done,
            rows_total,
            pause_ms,
            error: self.error.as_ref().map(|error| error.message.clone()),
        }
    }
}

/// The stage of a stored job, for the copies of the map that the shards hold.
pub fn job_stage(record: &[u8]) -> Option<String> {
    serde_json::from_slice::<Job>(record).ok()?.stage()
}

/// Keeps the code and the SQLSTATE, by which clients recognize an error.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StoredError {
    code: u16,
    state: [u8; 5],
    message: String,
}

impl From<SqlError> for StoredError {
    fn from(SqlError { code, state, message }: SqlError) -> Self {
        StoredError { code, state, message }
    }
}

impl From<StoredError> for SqlError {
    fn from(StoredError { code, state, message }: StoredError) -> Self {
        SqlError { code, state, message }
    }
}
