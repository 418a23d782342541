//! The commands, queries and answers of a partition of a task queue. Commands are logged in this encoding.

use std::collections::BTreeSet;

use bytes::Bytes;
use synod_base::{FormatVersion, LeaseId, wire};

use crate::auth::{Access, AuthQuestion, Permission};
use crate::kv::KeyRange;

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
    /// Removes a task that is not running.
    Cancel {
        key: Bytes,
        id: String,
    },
    /// Refuses all further submissions.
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
}

/// The response to a [`QueueCall`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Answer {
    Done,
    /// There is no such task or partition, or it takes no submissions.
    Nothing,
    /// Each with its key, which changes with its state.
    Tasks(Vec<(Bytes, QueuedTask)>),
    Status(Status),
    Found {
        key: Bytes,
        task: Box<QueuedTask>,
        place: Place,
    },
    /// The task was not found, but may be among those that were stored before format 5.
    NotIndexed,
    /// See [`Suspects::Report`].
    Suspect,
}

/// Where a partition has a task.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Place {
    Listed(State),
    HeldBy(LeaseId),
}

/// A task without a name or dependencies.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct QueuedTask {
    pub id: String,
    pub payload: String,
    pub priority: u32,
    pub due_ms: u64,
    /// The attempts that have started.
    pub begun: u32,
    pub attempts: u32,
    pub backoff_ms: u64,
    /// Of the last attempt.
    pub error: String,
    /// Empty if it has none.
    pub traceparent: String,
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

/// The states in which tasks can be listed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum State {
    Ready,
    Later,
    Dead,
}

/// What a partition holds.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Status {
    pub ready: u64,
    pub later: u64,
    pub running: u64,
    pub dead: u64,
    /// Of the first task in `later`.
    pub next_due_ms: Option<u64>,
    /// Those that run a task here, or have undone a claim.
    pub workers: BTreeSet<LeaseId>,
    pub is_closed: bool,
}

impl QueueCall {
    /// Tasks need the same permissions as in the queue's keys.
    #[must_use]
    pub fn needs(&self, queue: &str) -> AuthQuestion {
        let access = match self {
            QueueCall::Create(_)
            | QueueCall::Remove
            | QueueCall::Write { command: Command::Close, .. } => return AuthQuestion::IsRoot,
            QueueCall::Write { command: Command::Submit { .. }, .. }
            | QueueCall::RequireFormat5
            | QueueCall::RequireFormat(_) => Access::Write,
            QueueCall::Write { .. } => Access::ReadWrite,
            QueueCall::Read { .. } => Access::Read,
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
        let task_fits = |task: &QueuedTask| {
            task.id.len() < MAX_KEY_BYTES
                && task.priority <= LAST_PRIORITY
                && task.payload.len() <= MAX_PAYLOAD_BYTES
                && task.error.is_empty()
                && task.traceparent.len() <= MAX_TRACEPARENT_BYTES
        };
        let ending_fits = |ending: &Ending| {
            ending.failure.as_ref().is_none_or(|own| own.error.len() <= MAX_ERROR_BYTES)
        };
        match self {
            Command::Submit { tasks, .. } | Command::SubmitIndexed { tasks, .. } => {
                tasks.len() <= MAX_TASKS && tasks.iter().all(task_fits)
            }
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
            Query::List { after, .. } => after.len() <= MAX_KEY_BYTES,
            Query::Find(id) => id.len() < MAX_KEY_BYTES,
            _ => true,
        }
    }
}

impl Status {
    /// Whether a claim at this time would get a task.
    #[must_use]
    pub fn has_due_task(&self, now_ms: u64) -> bool {
        self.ready > 0 || self.next_due_ms.is_some_and(|due_ms| due_ms <= now_ms)
    }
}

wire!(enum QueueCall {
    0 => Create(count), 1 => Remove, 2 => Write { partition, command },
    3 => Read { partition, query }, 4 => RequireFormat5, 5 => RequireFormat(number),
});
wire!(enum Command {
    0 => Noop, 1 => Submit { tasks, now_ms }, 2 => Claim { id, limit, now_ms }, 3 => Unclaim(id),
    4 => End(endings), 5 => Forget(worker), 6 => Retry { id, now_ms }, 7 => Cancel { key, id },
    8 => Close, 9 => SubmitIndexed { tasks, now_ms },
    10 => ClaimIsolated { id, limit, now_ms, suspects },
    11 => ClaimSkipping { id, limit, now_ms, suspects },
});
wire!(enum Suspects { 0 => Report, 1 => Skip, 2 => TakeOne, 3 => TakeOneBesideOthers });
wire!(enum Query {
    0 => Status, 1 => List { state, after }, 2 => HeldBy { worker, after }, 3 => Find(id),
});
wire!(enum Answer {
    0 => Done, 1 => Nothing, 2 => Tasks(tasks), 3 => Status(status),
    4 => Found { key, task, place }, 5 => NotIndexed, 6 => Suspect,
});
wire!(enum Place { 0 => Listed(state), 1 => HeldBy(worker) });
wire!(struct QueuedTask {
    id, payload, priority, due_ms, begun, attempts, backoff_ms, error, traceparent,
});
wire!(struct ClaimId { worker, number });
wire!(struct Ending { key, id, worker, failure });
wire!(struct Failure { error, retry_at_ms });
wire!(enum State { 0 => Ready, 1 => Later, 2 => Dead });
wire!(struct Status { ready, later, running, dead, next_due_ms, workers, is_closed });

const MAX_KEY_BYTES: usize = 256;
const MAX_PAYLOAD_BYTES: usize = 1024 * 1024;
const MAX_ERROR_BYTES: usize = 4096;
