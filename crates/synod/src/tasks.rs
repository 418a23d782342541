//! A durable task [`Queue`] with delays, dependencies and retries. A task runs at least once.

pub use synod_tasks::{
    CronEntry, LeasedTask, Limits, NewTask, Queue, Task, TaskCounts, TaskError, TaskState,
    WorkerOptions, commit_step,
};

#[doc(hidden)]
pub use synod_tasks::Taken;
