//! The context of one task attempt, like Hadoop's `TaskAttemptContext`.
//!
//! Only jobs that start a program, write side files or keep per-task state need it.

use crate::error::JobError;
use crate::progress::Progress;
use crate::streaming::child::folder::remove_all;
use crate::streaming::child::sandbox::Sandbox;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

pub use crate::ids::TaskKind;

/// Attempts of one task before the job fails, on a cluster and if the job does not say otherwise.
pub const MAX_ATTEMPTS: u32 = 4;

/// The maximum number of attempts per task, by kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Attempts {
    pub map: u32,
    pub reduce: u32,
}

impl Attempts {
    /// The same limit for maps and reduces.
    pub const fn both(attempts: u32) -> Attempts {
        Attempts { map: attempts, reduce: attempts }
    }
}

/// Receives the log lines of a task.
pub trait TaskLog: Send + Sync {
    /// One line, without its line feed. It may be dropped or cut if there are too many.
    fn line(&self, bytes: &[u8]);
}

/// A log that keeps nothing.
#[derive(Debug, Clone, Copy, Default)]
pub struct NoLog;

impl TaskLog for NoLog {
    fn line(&self, _: &[u8]) {}
}

/// One attempt of one task.
pub struct TaskContext<'a> {
    /// Name of the job.
    pub job_id: &'a str,
    pub kind: TaskKind,
    /// Index of the split, or the partition. A map task of a job with a combiner of fixed length may
    /// run several splits; this is the first.
    pub number: u32,
    /// Attempts of the task before this one.
    pub attempt: u32,
    /// How often tasks of this job are tried here.
    pub attempts: Attempts,
    /// Map tasks of the job.
    pub maps: u32,
    /// Reduce tasks of the job; with none, map tasks write the part files.
    pub reduces: u32,
    /// Whether the next attempt may be on another machine.
    pub on_cluster: bool,
    /// Receives progress and signals cancellation.
    pub progress: &'a Progress,
    pub log: &'a dyn TaskLog,
    pub(crate) sandbox: Option<Sandbox<'a>>,
    scratch: PathBuf,
    scratch_made: AtomicBool,
    side: PathBuf,
}

impl<'a> TaskContext<'a> {
    /// Creates a context. The folders for scratch and side files are created on first use.
    #[expect(clippy::too_many_arguments, reason = "the one place where they come together")]
    pub fn new(
        job_id: &'a str,
        kind: TaskKind,
        number: u32,
        (attempt, attempts): (u32, Attempts),
        tasks: (u32, u32),
        progress: &'a Progress,
        log: &'a dyn TaskLog,
        folders: (PathBuf, PathBuf),
    ) -> TaskContext<'a> {
        let (maps, reduces) = tasks;
        let (scratch, side) = folders;
        let scratch_made = AtomicBool::new(false);
        TaskContext {
            job_id,
            kind,
            number,
            attempt,
            attempts,
            maps,
            reduces,
            on_cluster: false,
            progress,
            log,
            sandbox: None,
            scratch,
            scratch_made,
            side,
        }
    }

    /// A folder for this attempt alone. It is removed with the attempt.
    pub fn scratch(&self) -> Result<&Path, JobError> {
        self.scratch_made.store(true, Relaxed);
        make(&self.scratch)
    }

    /// A folder whose files are published beside the part files if this attempt wins. Two tasks
    /// must not choose the same name, nor one that begins with `part-` or `_`.
    pub fn side_folder(&self) -> Result<&Path, JobError> {
        // Do not create parents: an attempt that starts after its job has ended must not recreate the
        // removed output.
        let made = match create_one(&self.side) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let parent = self.side.parent().map_or(Err(error), create_one);
                parent.and_then(|()| create_one(&self.side))
            }
            made => made,
        };
        made.map_err(|error| JobError::io("create", &self.side, error))?;
        Ok(&self.side)
    }

    /// Where [`TaskContext::side_folder`] is, made or not.
    pub(crate) fn side_path(&self) -> &Path {
        &self.side
    }
}

impl Drop for TaskContext<'_> {
    fn drop(&mut self) {
        if *self.scratch_made.get_mut() {
            remove_all(&self.scratch);
        }
    }
}

/// Creates a folder, but not its parents, unless it exists.
fn create_one(path: &Path) -> io::Result<()> {
    match std::fs::create_dir(path) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
        _ => Ok(()),
    }
}

fn make(path: &Path) -> Result<&Path, JobError> {
    std::fs::create_dir_all(path).map_err(|error| JobError::io("create", path, error))?;
    Ok(path)
}
