//! What can go wrong in a job, each condition with its evidence and what to do about it.
//!
//! Every message names the file (and where it is known the byte offset and the record) and ends
//! with the next step for a person. Unless a variant says otherwise the job has left no output.

use crate::ids::TaskKind;
use crate::memory_limit;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};

#[doc(hidden)]
pub use crate::deprecated::error::*;

/// Why a plan, a task or a whole job failed.
#[derive(Debug, thiserror::Error)]
pub enum JobError {
    /// The job description contradicts itself or a limit.
    #[error("invalid job configuration: {what}")]
    BadSpec {
        /// What is wrong and what would be right.
        what: String,
    },
    /// No job that this program knows has this name.
    #[error("unknown job `{name}`: the built-in jobs are {known}")]
    UnknownJob {
        /// The name that was asked for.
        name: String,
        /// The names that exist, separated by commas: the built-in ones, then the program's own.
        known: String,
    },
    /// An input does not exist.
    #[error("input {} does not exist: check the path", .path.display())]
    InputMissing {
        /// The path as given.
        path: PathBuf,
    },
    /// Within a folder that is an input there is another folder.
    #[error(
        "input {} is a nested directory: specify its files, or enable recursive reading of \
         directories",
        .path.display()
    )]
    InputIsFolder {
        /// The path as given.
        path: PathBuf,
    },
    /// A link within a folder leads to another folder.
    #[error("input {} is a symbolic link to a directory: specify the target directory instead", .path.display())]
    InputIsLinkToFolder { path: PathBuf },
    /// A compressed input cannot be unpacked.
    #[error(
        "input {} cannot be decompressed: {what}; recreate the file, or use --keep-compressed to \
         read it without decompressing",
        .path.display()
    )]
    BadCompression {
        path: PathBuf,
        /// What is wrong with it.
        what: String,
    },
    /// The bytes of an input are not records of the format that the job says.
    #[error("input {} at offset {offset}: {what}; check the input format", .path.display())]
    Malformed {
        path: PathBuf,
        /// Where the record begins.
        offset: u64,
        /// What is wrong with it.
        what: &'static str,
    },
    /// A job that runs a program failed there.
    #[error("{message}")]
    Task {
        /// What happened, and what to do.
        message: String,
        /// Whether every other attempt must fail the same way.
        permanent: bool,
        /// Offset of the record that it failed on, or the number of the group, if that is known.
        bad_record: Option<u64>,
    },
    /// The program of a task could not be started. That says nothing about the records it was to read.
    #[error("{message}")]
    NotStarted {
        /// What happened, and what to do.
        message: String,
        /// Whether every other attempt must fail the same way.
        permanent: bool,
    },
    /// An input is neither a regular file nor a folder.
    #[error("input {} is not a regular file: copy its content to a file first", .path.display())]
    InputNotRegular {
        /// The path as given.
        path: PathBuf,
    },
    /// A name that is not UTF-8 would have to be kept in the records of a cluster.
    #[error(
        "{path:?}: the name is not valid UTF-8, which a cluster requires: rename it, or run the \
         job locally"
    )]
    NameNotUtf8 {
        /// The file or folder.
        path: PathBuf,
    },
    /// A pattern matched no file.
    #[error("no file matches {}: check the pattern", .pattern.display())]
    NothingMatches {
        /// The pattern as given.
        pattern: PathBuf,
    },
    /// An input may not be read by this user.
    #[error("input {} cannot be read: {source}; check its permissions", .path.display())]
    InputUnreadable {
        /// The path as given.
        path: PathBuf,
        source: io::Error,
    },
    /// An input is not what it was when the job was planned.
    #[error(
        "input {} changed while the job was running ({what}): run the job again when nothing is \
         writing to it",
        .path.display()
    )]
    InputChanged {
        /// The file that changed.
        path: PathBuf,
        /// What differs from the frozen state.
        what: String,
    },
    /// A record is longer than the job allows.
    #[error(
        "input {}: the record at offset {offset} exceeds the limit of {limit_bytes} bytes: raise \
         the record limit (and the memory budget to at least four times that limit)",
        .path.display()
    )]
    RecordTooLong {
        /// The file it is in.
        path: PathBuf,
        /// Where the record starts.
        offset: u64,
        /// The limit it breaks.
        limit_bytes: u64,
    },
    /// The job's map function panicked.
    #[error(
        "the map function panicked on record {record} of split {split}, input {} offset {offset}: \
         {message}; fix the function or allow bad records to be skipped",
        .path.display()
    )]
    MapPanicked {
        /// The file it was reading.
        path: PathBuf,
        /// Index of the split in the plan.
        split: usize,
        /// Offset of the record's first byte.
        offset: u64,
        /// The record's number within its split, from 0.
        record: u64,
        message: String,
        /// Later records that also panicked, if the attempt scanned for them.
        others: Vec<PanickedRecord>,
    },
    /// The job's reduce function panicked.
    #[error(
        "the reduce function panicked in partition {partition} on key `{key}`: {message}; \
         fix the function or allow bad records to be skipped"
    )]
    ReducePanicked {
        /// The partition it was reducing.
        partition: u32,
        /// The group's number in it, from 0.
        group: u64,
        /// The group's key, shortened and escaped.
        key: String,
        message: String,
    },
    /// More records and groups had to be skipped than the job allows.
    #[error("more than {limit} bad records: the last one was {last}")]
    TooManyBadRecords {
        /// The limit of the job.
        limit: u64,
        /// The failure that broke it.
        last: Box<JobError>,
    },
    /// More tasks have failed than the job may go on without.
    #[error("{failed} of {total} {} tasks have failed, which exceeds the limit of {percent} \
             percent; the last failure: {last}", .kind.name())]
    TooManyFailedTasks {
        kind: TaskKind,
        /// Those that have failed.
        failed: u64,
        /// All of the job.
        total: u64,
        /// The percentage that may fail.
        percent: u32,
        /// The failure that was one too many.
        last: Box<JobError>,
    },
    /// The output folder is there already. Nothing was read or written.
    #[error(
        "output {} already exists: choose another directory or remove it first (nothing was \
         changed)",
        .path.display()
    )]
    OutputExists { path: PathBuf },
    /// The output folder cannot be made.
    #[error(
        "output {} cannot be created: {source}; choose a location in a directory that is writable \
         by the user running the job",
        .path.display()
    )]
    OutputNotMade { path: PathBuf, source: io::Error },
    /// There is no room left where a file was being written.
    #[error("no space left while writing {}: free up disk space or use another disk", .path.display())]
    DiskFull { path: PathBuf },
    /// A buffer could not be allocated, because of a process limit or because the machine is out of memory.
    #[error(
        "out of memory while allocating a buffer of {} KiB: {}",
        .bytes.div_ceil(1 << 10),
        memory_limit::advice()
    )]
    NoMemory {
        /// The requested size.
        bytes: u64,
    },
    /// Any other failure of the file system.
    #[error("cannot {action} {}: {source}{}", .path.display(), advice(.source))]
    Io {
        /// What was attempted, as a verb.
        action: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    /// Intermediate data failed its checksum or does not parse. The map task that wrote it can
    /// run again; the data must not be used.
    #[error("intermediate data {origin} is corrupt: {what}; run its map task again")]
    DamagedRun {
        /// The file or the remote source it came from.
        origin: String,
        /// What does not fit.
        what: &'static str,
    },
    /// The job failed on a cluster; the text is the error that ended it there.
    #[error("{message}")]
    OnCluster { message: String },
    /// A store that an input or the output is in cannot do what is needed.
    #[error("{}: {what}", .name.display())]
    Store {
        /// The name with its scheme.
        name: PathBuf,
        /// What happened, and what to do.
        what: String,
        /// Whether every other attempt must fail the same way.
        permanent: bool,
    },
    /// The job was cancelled.
    #[error("the job was cancelled")]
    Cancelled,
}

/// A record that a map function panicked on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PanickedRecord {
    /// Offset of its first byte.
    pub offset: u64,
    /// Its number within its split, from 0.
    pub record: u64,
    pub message: String,
}

impl JobError {
    /// Wraps a failed file operation, with a separate variant for a full disk. A [`JobError`] that was
    /// wrapped by [`JobError::into_io`] is returned unchanged.
    pub fn io(action: &'static str, path: &Path, source: io::Error) -> JobError {
        match source.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
                JobError::DiskFull { path: path.to_owned() }
            }
            _ => match source.downcast::<JobError>() {
                Ok(error) => error,
                Err(source) => JobError::Io { action, path: path.to_owned(), source },
            },
        }
    }

    /// Why an input could not be looked at or opened.
    pub(crate) fn input(path: &Path, source: io::Error) -> JobError {
        match source.kind() {
            io::ErrorKind::NotFound => JobError::InputMissing { path: path.to_owned() },
            _ => JobError::InputUnreadable { path: path.to_owned(), source },
        }
    }

    /// Why an output folder, or one above it, could not be made.
    pub(crate) fn output(path: &Path, source: io::Error) -> JobError {
        match JobError::io("create", path, source) {
            JobError::Io { path, source, .. } if source.kind() == io::ErrorKind::AlreadyExists => {
                JobError::OutputExists { path }
            }
            JobError::Io { path, source, .. } if is_path_error(source.kind()) => {
                JobError::OutputNotMade { path, source }
            }
            other => other,
        }
    }

    /// Wraps the error for a store's `Read` implementation; [`JobError::io`] unwraps it.
    pub fn into_io(self) -> io::Error {
        io::Error::other(self)
    }

    /// The same error for each record that a map function panicked on, in their order.
    pub(crate) fn each_panic(&self) -> Vec<(u64, JobError)> {
        let JobError::MapPanicked { path, split, offset, record, message, others } = self else {
            return Vec::new();
        };
        let first = PanickedRecord { offset: *offset, record: *record, message: message.clone() };
        let all = std::iter::once(first).chain(others.iter().cloned());
        let alone = |one: PanickedRecord| JobError::MapPanicked {
            path: path.clone(),
            split: *split,
            offset: one.offset,
            record: one.record,
            message: one.message,
            others: Vec::new(),
        };
        all.map(|one| (one.offset, alone(one))).collect()
    }

    /// The group of a partition, by its number, that a reduce function failed on.
    pub(crate) fn bad_group(&self) -> Option<u64> {
        match self {
            JobError::ReducePanicked { group, .. } => Some(*group),
            JobError::Task { bad_record, .. } => *bad_record,
            _ => None,
        }
    }

    /// Whether this process or machine is out of file descriptors, memory or disk space.
    pub fn is_resource_exhausted(&self) -> bool {
        match self {
            JobError::DiskFull { .. } | JobError::NoMemory { .. } => true,
            JobError::Io { source, .. } => is_resource_exhausted(source),
            _ => false,
        }
    }

    /// Whether another attempt, also on another machine, must fail the same way.
    pub fn is_permanent(&self) -> bool {
        matches!(
            self,
            JobError::BadSpec { .. }
                | JobError::UnknownJob { .. }
                | JobError::InputChanged { .. }
                | JobError::RecordTooLong { .. }
                | JobError::BadCompression { .. }
                | JobError::Malformed { .. }
                | JobError::InputIsLinkToFolder { .. }
                | JobError::NameNotUtf8 { .. }
                | JobError::Task { permanent: true, .. }
                | JobError::NotStarted { permanent: true, .. }
                | JobError::Store { permanent: true, .. }
        )
    }

    /// Whether the error affects the whole job: every task would fail the same way, or the job itself is
    /// invalid. Such an error fails even a job that may give up tasks.
    pub fn affects_whole_job(&self) -> bool {
        let of_one_input = matches!(
            self,
            JobError::RecordTooLong { .. }
                | JobError::BadCompression { .. }
                | JobError::Malformed { .. }
        );
        self.is_permanent() && !of_one_input
            || matches!(
                self,
                JobError::TooManyBadRecords { .. }
                    | JobError::TooManyFailedTasks { .. }
                    | JobError::OutputExists { .. }
                    | JobError::OnCluster { .. }
                    | JobError::Cancelled
            )
    }
}

/// Whether an OS error means that this process or machine is out of file descriptors, memory or disk space.
/// Such an error may be transient and says nothing about the file or peer.
pub fn is_resource_exhausted(error: &io::Error) -> bool {
    use rustix::io::Errno;
    let lacks =
        [Errno::MFILE, Errno::NFILE, Errno::NOMEM, Errno::NOBUFS, Errno::NOSPC, Errno::DQUOT];
    error.raw_os_error().is_some_and(|raw| lacks.iter().any(|lack| lack.raw_os_error() == raw))
}

/// Whether creating a folder failed because of its location, so that another path might work.
fn is_path_error(kind: io::ErrorKind) -> bool {
    use io::ErrorKind::{NotADirectory, NotFound, PermissionDenied, ReadOnlyFilesystem};
    matches!(kind, PermissionDenied | ReadOnlyFilesystem | NotADirectory | NotFound)
}

/// A hint for a file system error whose remedy is not obvious.
fn advice(error: &io::Error) -> &'static str {
    match error.raw_os_error() == Some(rustix::io::Errno::MFILE.raw_os_error()) {
        true => "; raise the open file limit (`ulimit -n`), or run fewer tasks at a time",
        false => "",
    }
}

/// Runs task code that is not tied to one record or group. A panic becomes a task failure instead of ending
/// the thread, which others may be waiting for.
pub(crate) fn catch_task_panic<T>(
    part: impl FnOnce() -> Result<T, JobError>,
) -> Result<T, JobError> {
    catch_unwind(AssertUnwindSafe(part)).unwrap_or_else(|payload| Err(task_panic_error(&*payload)))
}

/// The error for a panic that is not attributable to a record or group.
pub(crate) fn task_panic_error(payload: &(dyn std::any::Any + Send)) -> JobError {
    let message = format!(
        "the task panicked, but not on a specific record: {}; check the job's code that handles \
         keys and values, such as `partition`, `group` and the combiner",
        panic_message(payload)
    );
    JobError::Task { message, permanent: false, bad_record: None }
}

/// The text of a caught panic.
pub(crate) fn panic_message(payload: &(dyn std::any::Any + Send)) -> String {
    if let Some(text) = payload.downcast_ref::<&str>() {
        (*text).to_owned()
    } else if let Some(text) = payload.downcast_ref::<String>() {
        text.clone()
    } else {
        "no message".to_owned()
    }
}
