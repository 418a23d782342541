//! [`Task`]: what the host has its executor run, because it may take long or wait for the disk.

use std::fmt;

use synod_base::{GroupId, Instant};

use crate::effects::StopReason;
use crate::host::PartitionHost;
use crate::task::{ReplicaTask, run_replica_tasks};

/// Work for one partition. Pass it to [`run_tasks`] on any thread, and then give it back to the node.
pub struct Task(pub(crate) Work);

pub(crate) enum Work {
    Replica(ReplicaTask),
    /// Reads or writes a chunk of a snapshot or a backup. Running it replaces `run` with `finish`.
    Chunk {
        group: GroupId,
        run: Option<Run>,
        finish: Option<Finish>,
    },
}

type Run = Box<dyn FnOnce() -> Finish + Send>;
type Finish = Box<dyn FnOnce(&mut PartitionHost, Instant) -> Finished + Send>;
type Finished = Result<(), StopReason>;

impl Task {
    pub(crate) fn of_replica(task: ReplicaTask) -> Self {
        Task(Work::Replica(task))
    }

    /// `finish` gets the result of `run` when the task has returned to the host.
    pub(crate) fn of_chunk<T: Send + 'static>(
        group: GroupId,
        run: impl FnOnce() -> T + Send + 'static,
        finish: impl FnOnce(&mut PartitionHost, Instant, T) -> Finished + Send + 'static,
    ) -> Self {
        let run = move || -> Finish {
            let result = run();
            Box::new(move |host, now| finish(host, now, result))
        };
        Task(Work::Chunk { group, run: Some(Box::new(run)), finish: None })
    }

    /// The partition's group.
    #[must_use]
    pub fn group(&self) -> GroupId {
        match &self.0 {
            Work::Replica(task) => task.0.group,
            Work::Chunk { group, .. } => *group,
        }
    }

    /// Whether it may execute clients' commands or sync files, which can take seconds. Other tasks should
    /// not share a call of [`run_tasks`] with it.
    #[must_use]
    pub fn may_run_long(&self) -> bool {
        match &self.0 {
            Work::Replica(task) => task.0.input.leader.is_some(),
            Work::Chunk { .. } => true,
        }
    }
}

impl fmt::Debug for Task {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Task").field(&self.group()).finish()
    }
}

/// Runs tasks of one node. Errors are reported inside the tasks.
pub fn run_tasks(tasks: &mut [Task]) {
    let mut of_replicas = Vec::new();
    for Task(work) in tasks {
        match work {
            Work::Replica(task) => of_replicas.push(task),
            Work::Chunk { run, finish, .. } => *finish = run.take().map(|run| run()),
        }
    }
    run_replica_tasks(&mut of_replicas);
}
