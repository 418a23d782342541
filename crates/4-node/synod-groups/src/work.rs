//! [`Task`]: what the host has its executor run, because it may take long or wait for the disk.

use std::any::Any;
use std::fmt;

use synod_base::{GroupId, Instant};

use crate::config::COORDINATION;
use crate::effects::StopReason;
use crate::host::PartitionHost;
use crate::task::{ReplicaTask, run_replica_tasks};

/// Work for one group. Pass it to [`run_tasks`] on any thread, and then give it back to the node.
pub struct Task(pub(crate) Work);

pub(crate) enum Work {
    Replica(ReplicaTask),
    /// Reads or writes a chunk of a snapshot, backup or repair. Running it replaces `run` with `finish`.
    Chunk {
        group: GroupId,
        run: Option<Run>,
        finish: Option<Finish>,
    },
    /// Its result goes to the node, not to the host.
    Coordination {
        run: Option<Box<dyn FnOnce() -> AnyResult + Send>>,
        result: Option<AnyResult>,
    },
}

type AnyResult = Box<dyn Any + Send>;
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

    /// Work of the coordination group, which the host does not run.
    pub fn of_coordination<T: Any + Send>(run: impl FnOnce() -> T + Send + 'static) -> Self {
        let run = move || -> AnyResult { Box::new(run()) };
        Task(Work::Coordination { run: Some(Box::new(run)), result: None })
    }

    /// What that work has returned. `None` for a task of the host.
    pub fn take_coordination_result<T: Any>(&mut self) -> Option<T> {
        let Work::Coordination { result, .. } = &mut self.0 else { return None };
        let result = result.take().expect("it has run").downcast::<T>();
        Some(*result.expect("the node knows the type of its task"))
    }

    /// The group that it works for.
    #[must_use]
    pub fn group(&self) -> GroupId {
        match &self.0 {
            Work::Replica(task) => task.0.group,
            Work::Chunk { group, .. } => *group,
            Work::Coordination { .. } => COORDINATION,
        }
    }

    /// Whether it may execute clients' commands or sync files, which can take seconds. Other tasks should
    /// not share a call of [`run_tasks`] with it.
    #[must_use]
    pub fn may_run_long(&self) -> bool {
        match &self.0 {
            Work::Replica(task) => task.0.input.leader.is_some(),
            Work::Chunk { .. } | Work::Coordination { .. } => true,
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
            Work::Coordination { run, result } => *result = run.take().map(|run| run()),
        }
    }
    run_replica_tasks(&mut of_replicas);
}
