//! A durable task [`Queue`] with delays, dependencies and retries. A task runs at least once.

pub use synod_tasks::{
    CronEntry, LeasedTask, Limits, NewTask, Queue, Schedule, ScheduleOptions, Submission, Task,
    TaskCounts, TaskDetails, TaskError, TaskFailure, TaskOptions, TaskState, TaskStatus,
    WorkerOptions, commit_step,
};

#[doc(hidden)]
pub use synod_tasks::Taken;
