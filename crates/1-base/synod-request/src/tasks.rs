//! The commands, queries and answers of a partition of a task queue. Commands are logged in this encoding.

mod answer;
mod part;
mod task;

pub use answer::{Answer, FeatureStatus, Place, State, Status};
pub use part::{QueuePart, QueueStep};
pub use task::{Features, Item, MAX_RESULT_BYTES, QueuedTask, REPORT_GRACE_MS};

use bytes::Bytes;
use synod_base::{FormatVersion, LeaseId, wire};

use crate::auth::{Access, AuthQuestion, Permission};
use crate::kv::KeyRange;
use crate::rows::TxnId;

/// The most tasks in one command or answer.
pub const MAX_TASKS: usize = 128;
/// The priority that runs last.
pub const LAST_PRIORITY: u32 = 9;
/// Version 00 of W3C Trace Context needs 55, and later versions may append fields.
pub const MAX_TRACEPARENT_BYTES: usize = 128;
/// The error of an attempt whose lease has ended. Replicas compare it, so it must never change.
pub const WORKER_LOST: &str = "its worker was lost";

/// Whether a task may be what crashes its workers, given its last error and its ended attempts. A worker
/// runs one such task at a time. Most losses have other causes, so that of the first attempt counts only
/// if the second is the last.
#[must_use]
pub fn is_suspect(error: &str, ended: u32, attempts: u32) -> bool {
    error == WORKER_LOST && (ended >= 2 || ended == 1 && attempts == 2)
}

/// Whether the next attempt is a suspect's last, which shares its worker with no other task. It waits for
/// an idle worker, but only for ten minutes after it is due, because workers may never be idle.
#[must_use]
pub fn runs_alone(error: &str, ended: u32, attempts: u32, age_ms: u64) -> bool {
    is_suspect(error, ended, attempts)
        && ended.saturating_add(1) >= attempts
        && age_ms < MAX_ALONE_MS
}

/// Replicas apply it, so it must never change.
const MAX_ALONE_MS: u64 = 600_000;

/// A request about the partitions of one queue.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum QueueCall {
    /// Creates this many, unless they exist.
    Create(u32),
    /// Closes them, and removes them if they are empty.
    Remove,
    Write {
        partition: u32,
        command: Command,
    },
    Read {
        partition: u32,
        query: Query,
    },
    /// Since 0.4.0. It is refused unless the cluster has format 5, and needs no partitions.
    RequireFormat5,
    /// Since 0.5.0. The same for any format.
    RequireFormat(u32),
    /// Decides where a queue that is not in use yet stores its tasks. The answer is `Done` for partitions,
    /// and `Nothing` for its keys. Since 0.5.0, like all below.
    Open,
    /// Opens the queue and adds the tasks, unless the answer is `Nothing`.
    Add {
        tasks: Vec<QueuedTask>,
        submitted_ms: u64,
    },
    /// From now on, a queue that has used its keys stores all new tasks in partitions.
    Upgrade,
    /// Like `Write`, from a client that knows [`Features`].
    WriteWithFeatures {
        partition: u32,
        command: Command,
    },
    ReadWithFeatures {
        partition: u32,
        query: Query,
    },
}

/// A change of a partition. Any may come late, and all but submissions and claims may be repeated.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Command {
    Noop,
    Submit {
        tasks: Vec<QueuedTask>,
        now_ms: u64,
    },
    /// Starts an attempt of the first due tasks.
    Claim {
        id: ClaimId,
        limit: u32,
        now_ms: u64,
    },
    /// The answer to this claim was lost. Undoes it, or refuses it when it arrives.
    Unclaim(ClaimId),
    /// Answers `Nothing` if none of the attempts was running.
    End(Vec<Ending>),
    /// This worker's lease has ended, so its late claims need not be refused.
    Forget(LeaseId),
    /// Gives a dead task new attempts.
    Retry {
        id: String,
        now_ms: u64,
    },
    /// Removes a task. A running one must have been claimed with `ClaimWithin`.
    Cancel {
        key: Bytes,
        id: String,
    },
    /// Refuses all further submissions. A partition with features refuses all other changes too, and so it
    /// closes only if none of its tasks is running.
    Close,
    /// Since format 5. Like `Submit`, and from now on the partition indexes its tasks by ID.
    SubmitIndexed {
        tasks: Vec<QueuedTask>,
        now_ms: u64,
    },
    /// Since format 5. Like `Claim`, with at most one task that [`is_suspect`], and with none behind a task
    /// that [`runs_alone`].
    ClaimIsolated {
        id: ClaimId,
        limit: u32,
        now_ms: u64,
        suspects: Suspects,
    },
    /// Since format 6. Like `ClaimIsolated`, but it skips a task that [`runs_alone`] if it cannot take it.
    ClaimSkipping {
        id: ClaimId,
        limit: u32,
        now_ms: u64,
        suspects: Suspects,
    },
    /// Like `ClaimSkipping`, for tasks with features. Since format 6, like all below.
    ClaimWithin {
        id: ClaimId,
        limit: u32,
        now_ms: u64,
        suspects: Suspects,
        limits: ClaimLimits,
    },
    /// Like `Submit`, for tasks with features. One that needs the first partition must come alone.
    ///
    /// The clocks of clients decide which tasks are due. From here on, `now_ms` is the cluster time, so that
    /// no client's clock lets IDs and results expire.
    Add {
        tasks: Vec<QueuedTask>,
        submitted_ms: u64,
        now_ms: u64,
    },
    /// Like `End`, with a result for each attempt.
    Finish {
        endings: Vec<(Ending, String)>,
        now_ms: u64,
    },
    /// Answers `Nothing` if the partition has a task or a success with this ID.
    Import {
        item: Item,
        /// The item takes the place of a task with its ID that is not running. Without such a task, the
        /// answer is `Nothing`.
        replace: bool,
        now_ms: u64,
    },
    /// Evaluates a transaction's steps, and locks their IDs until `Decide`.
    Prepare {
        id: TxnId,
        part: QueuePart,
        now_ms: u64,
    },
    Decide {
        ids: Vec<TxnId>,
        commit: bool,
        now_ms: u64,
    },
}

/// The limits of a queue with one partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ClaimLimits {
    pub running: Option<u32>,
    pub per_second: Option<u32>,
}

/// What a claim does when it reaches a task that [`is_suspect`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Suspects {
    /// It takes nothing and answers `Suspect`. For a caller that does not know what its worker runs.
    Report,
    Skip,
    TakeOne,
    /// Like `TakeOne`, for a worker that is not idle, and so cannot take a task that [`runs_alone`].
    TakeOneBesideOthers,
}

/// A read-only request to a partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Query {
    Status,
    /// The first tasks whose keys follow `after`.
    List {
        state: State,
        after: Bytes,
    },
    /// The same for the tasks that a worker runs.
    HeldBy {
        worker: LeaseId,
        after: Bytes,
    },
    /// Since format 5. The task with this ID.
    Find(String),
    /// Whether the task with this name has succeeded. Since format 6, like all below.
    Result {
        id: String,
        now_ms: u64,
    },
    /// Which of these attempts, given by ID and due time, a transaction has canceled.
    Canceled(Vec<(String, u64)>),
    /// The first items whose keys follow `after`.
    Export {
        after: Bytes,
    },
    /// The prepared transactions.
    Open,
}

/// Names one claim.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ClaimId {
    pub worker: LeaseId,
    /// Increases with each claim of the worker.
    pub number: u64,
}

/// The end of an attempt. Keys can recur after a restore, so the task and its worker must match too.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Ending {
    pub key: Bytes,
    pub id: String,
    pub worker: LeaseId,
    pub failure: Option<Failure>,
}

/// What becomes of a task whose attempt has failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Failure {
    pub error: String,
    /// `None` after the last attempt.
    pub retry_at_ms: Option<u64>,
}

impl QueueCall {
    /// Tasks need the same permissions as in the queue's keys.
    #[must_use]
    pub fn needs(&self, queue: &str) -> AuthQuestion {
        let access = match self {
            QueueCall::Create(_)
            | QueueCall::Remove
            | QueueCall::Upgrade
            | QueueCall::Write { command: Command::Close, .. }
            | QueueCall::WriteWithFeatures { command: Command::Close, .. } => {
                return AuthQuestion::IsRoot;
            }
            QueueCall::Write { command: Command::Submit { .. }, .. }
            | QueueCall::Open
            | QueueCall::Add { .. }
            | QueueCall::RequireFormat5
            | QueueCall::RequireFormat(_) => Access::Write,
            QueueCall::Write { .. } | QueueCall::WriteWithFeatures { .. } => Access::ReadWrite,
            QueueCall::Read { .. } | QueueCall::ReadWithFeatures { .. } => Access::Read,
        };
        let range = KeyRange::prefix(format!("synod/tasks/{queue}/"));
        AuthQuestion::IsPermitted(Permission { access, range })
    }
}

impl Command {
    /// The form in which it is logged in a cluster of this format.
    #[must_use]
    pub fn for_format(self, format: FormatVersion) -> Self {
        match self {
            Command::Submit { tasks, now_ms } | Command::SubmitIndexed { tasks, now_ms } => {
                match format >= FormatVersion::V5 {
                    true => Command::SubmitIndexed { tasks, now_ms },
                    false => Command::Submit { tasks, now_ms },
                }
            }
            Command::ClaimIsolated { id, limit, now_ms, suspects }
            | Command::ClaimSkipping { id, limit, now_ms, suspects } => match format.0 {
                6.. => Command::ClaimSkipping { id, limit, now_ms, suspects },
                5 => Command::ClaimIsolated { id, limit, now_ms, suspects },
                _ => Command::Claim { id, limit, now_ms },
            },
            other => other,
        }
    }

    /// Whether a partition can store it, and return its tasks.
    #[must_use]
    pub fn is_within_limits(&self) -> bool {
        let are_new = |tasks: &[QueuedTask]| {
            tasks.len() <= MAX_TASKS
                && tasks.iter().all(|task| task.error.is_empty() && task.is_within_limits())
        };
        let ending_fits = |ending: &Ending| {
            ending.failure.as_ref().is_none_or(|own| own.error.len() <= MAX_ERROR_BYTES)
        };
        match self {
            Command::Submit { tasks, .. } | Command::SubmitIndexed { tasks, .. } => {
                are_new(tasks) && tasks.iter().all(|task| task.features == Features::default())
            }
            Command::Add { tasks, .. } => {
                are_new(tasks)
                    && (tasks.len() == 1 || !tasks.iter().any(QueuedTask::needs_first_partition))
            }
            Command::Finish { endings, .. } => {
                endings.len() <= MAX_TASKS
                    && endings.iter().all(|(ending, result)| {
                        ending_fits(ending) && result.len() <= MAX_RESULT_BYTES
                    })
            }
            Command::Import { item, .. } => item.is_within_limits(),
            Command::Prepare { part, .. } => part.iter().all(|(_, step)| step.is_within_limits()),
            Command::End(endings) => endings.len() <= MAX_TASKS && endings.iter().all(ending_fits),
            Command::Retry { id, .. } => id.len() < MAX_KEY_BYTES,
            Command::Cancel { key, .. } => (1..=MAX_KEY_BYTES).contains(&key.len()),
            _ => true,
        }
    }
}

impl Query {
    /// Whether its key could be a task's.
    #[must_use]
    pub fn is_within_limits(&self) -> bool {
        match self {
            Query::List { after, .. } | Query::Export { after } => after.len() <= MAX_KEY_BYTES,
            Query::Find(id) | Query::Result { id, .. } => id.len() < MAX_KEY_BYTES,
            Query::Canceled(attempts) => {
                attempts.len() <= MAX_TASKS
                    && attempts.iter().all(|(id, _)| id.len() < MAX_KEY_BYTES)
            }
            _ => true,
        }
    }
}

wire!(enum QueueCall {
    0 => Create(count), 1 => Remove, 2 => Write { partition, command },
    3 => Read { partition, query }, 4 => RequireFormat5, 5 => RequireFormat(number),
    6 => Open, 7 => Add { tasks, submitted_ms }, 8 => Upgrade,
    9 => WriteWithFeatures { partition, command }, 10 => ReadWithFeatures { partition, query },
});
wire!(enum Command {
    0 => Noop, 1 => Submit { tasks, now_ms }, 2 => Claim { id, limit, now_ms }, 3 => Unclaim(id),
    4 => End(endings), 5 => Forget(worker), 6 => Retry { id, now_ms }, 7 => Cancel { key, id },
    8 => Close, 9 => SubmitIndexed { tasks, now_ms },
    10 => ClaimIsolated { id, limit, now_ms, suspects },
    11 => ClaimSkipping { id, limit, now_ms, suspects },
    12 => ClaimWithin { id, limit, now_ms, suspects, limits },
    13 => Add { tasks, submitted_ms, now_ms },
    14 => Finish { endings, now_ms }, 15 => Import { item, replace, now_ms },
    16 => Prepare { id, part, now_ms }, 17 => Decide { ids, commit, now_ms },
});
wire!(struct ClaimLimits { running, per_second });
wire!(enum Suspects { 0 => Report, 1 => Skip, 2 => TakeOne, 3 => TakeOneBesideOthers });
wire!(enum Query {
    0 => Status, 1 => List { state, after }, 2 => HeldBy { worker, after }, 3 => Find(id),
    4 => Result { id, now_ms }, 5 => Canceled(attempts), 6 => Export { after }, 7 => Open,
});
wire!(struct ClaimId { worker, number });
wire!(struct Ending { key, id, worker, failure });
wire!(struct Failure { error, retry_at_ms });

const MAX_KEY_BYTES: usize = 256;
const MAX_ERROR_BYTES: usize = 4096;
