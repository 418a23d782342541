//! A durable task queue on [`Kv`](synod_client::Kv), so it runs on an embedded node, a cluster or etcd.
//!
//! A task runs at least once, and on one worker at a time while that worker's lease is alive. If the worker
//! dies, the task is retried. Tasks can be delayed or depend on others. They are retried with exponential
//! backoff, and move to a dead-letter list after the last attempt.
//!
//! `record.rs` defines stored tasks and `keys.rs` their keys. `queue.rs` submits them, and `inspection.rs`
//! reports on them. `worker.rs` runs them, and `lease.rs` and `batch.rs` hand them to external consumers; all
//! three use `claim.rs`, `completion.rs` and `maintenance.rs`. `bundle.rs` packs waiting tasks into few keys,
//! and `damaged.rs` quarantines invalid records. On a Synod cluster, `partitions/` keeps the tasks outside
//! the key-value store. `names.rs` reserves explicit IDs in the keys, `lookup.rs` finds a task by its ID, and
//! `removal.rs` cancels or finishes it. `restore.rs` writes the tasks of a backup. `workflows/` builds
//! durable functions on a queue and a table.

mod batch;
mod bundle;
mod claim;
mod completion;
mod cron;
mod cron_times;
mod damaged;
mod delivery;
mod deprecated;
mod id_filter;
mod ids;
mod inspection;
mod keys;
mod lease;
mod limits;
mod listing;
mod lookup;
mod maintenance;
mod names;
mod partitions;
mod polling;
mod queue;
mod record;
mod removal;
mod restore;
mod snapshot;
mod step;
mod task;
mod txn;
mod worker;
pub mod workflows;

pub use batch::{Attempt, MAX_BATCH_TASKS};
pub use cron::{CronEntry, Schedule, ScheduleOptions};
pub use delivery::{SequencedTask, TaskDelivery};
pub use inspection::{TaskDetails, TaskStatus};
pub use lease::LeasedTask;
pub use limits::Limits;
pub use listing::QueueNames;
pub use partitions::{move_queues, remove_deleted_queues};
pub use queue::{Queue, TaskCounts, TaskError, TaskState};
pub use record::TaskRecord;
pub use restore::{QueueItem, QueueRestore, Restored};
pub use step::{TablesWithTasks, commit_step, deliver_completions};
pub use synod_request::tasks::MAX_RESULT_BYTES;
pub use synod_tables::{TASK_CURSOR_PREFIX, TASKS_PREFIX};
pub use task::{NewTask, Submission, Task, TaskFailure, TaskOptions};
pub use worker::WorkerOptions;

#[allow(deprecated, reason = "re-exports released names")]
pub use crate::deprecated::Taken;
