//! Hands the replicas' tasks to the executor, and takes them back.
//!
//! Only a turn makes a replica runnable. So between two tasks of a replica there is always a turn in
//! which it can be removed or its snapshot can be taken, however busy it is.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use synod_base::{GroupId, Instant};
use synod_request::groups::CallError;

use super::PartitionHost;
use super::space::Admission;
use crate::effects::StopReason;
use crate::record::StatePrefix;
use crate::task::{ReplicaTask, TaskError};
use crate::work::{Task, Work};

#[derive(Default)]
pub(super) struct Tasks {
    pub runnable: BTreeSet<GroupId>,
    /// The last tasks of closed replicas.
    pub closing: Vec<ReplicaTask>,
    pub chunks: Vec<Task>,
    /// Tasks whose write found no space, and when they run again.
    retries: Vec<(Instant, ReplicaTask)>,
    /// Identifies those tasks until they succeed, also while they are running.
    without_space: BTreeSet<StatePrefix>,
    /// The replicas that cannot write their segment files, with the task and its next attempt unless it is
    /// running. The others keep working, because their deletions are what frees space.
    pub blocked: BTreeMap<GroupId, Option<(Instant, ReplicaTask)>>,
}

impl Tasks {
    pub fn are_waiting(&self) -> bool {
        !self.runnable.is_empty() || !self.closing.is_empty() || !self.chunks.is_empty()
    }

    /// Whether the group's task is between two attempts to write its files.
    pub fn awaits_retry(&self, group: GroupId) -> bool {
        self.blocked.get(&group).is_some_and(Option::is_some)
    }

    pub fn lack_space(&self) -> bool {
        !self.without_space.is_empty()
    }
}

impl PartitionHost {
    /// Sets the time since 1970 by which leaders expire and stamp data. Their calls wait while it is `None`.
    pub fn on_cluster_time(&mut self, time: Option<Duration>) {
        let has_waited = std::mem::replace(&mut self.awaits_time, time.is_none());
        let Some(time) = time else { return };
        self.wall_clock_ms = time.as_millis() as u64;
        if has_waited {
            self.ready.extend(self.replicas.keys());
        }
    }

    /// Makes an idle leader with new calls runnable, if no other replica has input. Returns whether the turn
    /// may end there. The replica stays ready, so the next turn does the rest, usually with the task's entry.
    pub(super) fn schedule_calls_first(&mut self, now: Instant) -> bool {
        let Some(&group) = self.ready.first() else { return false };
        self.ready.len() == 1
            && self.replicas.get(&group).is_some_and(|replica| replica.is_idle_with_new_calls())
            && now < self.next_tick
            && !self.awaits_time
            && self.removals.is_empty()
            && self.out.records.is_empty()
            && !self.pending_records.contains(group)
            && self.tasks.runnable.insert(group)
    }

    /// Appends the tasks that are ready to run, at most one for each replica.
    pub fn take_tasks(&mut self, now: Instant, tasks: &mut Vec<Task>) {
        if !self.tasks.are_waiting() && self.tasks.blocked.is_empty() && !self.is_stalled() {
            return;
        }
        tasks.append(&mut self.tasks.chunks);
        if self.is_stalled() {
            let due = self.tasks.retries.extract_if(.., |(at, _)| *at <= now);
            return tasks.extend(due.map(|(_, task)| Task::of_replica(task)));
        }
        let blocked = self.tasks.blocked.values_mut();
        let due = blocked.filter_map(|retry| retry.take_if(|(at, _)| *at <= now));
        tasks.extend(due.map(|(_, task)| Task::of_replica(task)));
        tasks.extend(self.tasks.closing.drain(..).map(Task::of_replica));
        let (mut runnable, mut waiting) = (std::mem::take(&mut self.tasks.runnable), Vec::new());
        runnable.retain(|group| {
            let is_full = self.admission(*group) == Admission::Full;
            let room_bytes = self.execution_room(*group);
            let Some(replica) = self.replicas.get_mut(group) else { return false };
            replica.limit_memory(self.memory_limits);
            let time_ms = (!self.awaits_time).then_some(self.wall_clock_ms);
            let task = replica.start_task(now, time_ms, is_full, room_bytes, self.out.format);
            waiting.extend(task.is_none().then_some(*group));
            tasks.extend(task.map(Task::of_replica));
            if replica.can_close_batch() {
                self.ready.insert(*group);
            }
            replica.wants_task() && !self.awaits_time
        });
        // Their batches wait for further clients, which can also join directly.
        waiting.into_iter().for_each(|group| self.allow_direct_access(now, group));
        self.tasks.runnable = runnable;
    }

    /// Lends the partition of a replica that starts no task to this node's connections, if it may.
    pub(super) fn allow_direct_access(&mut self, now: Instant, group: GroupId) {
        if self.awaits_time {
            return;
        }
        // Only the ticks of a group that is awake close a batch that nobody waits for.
        let may_write =
            self.replicas.get(&group).is_some_and(|replica| replica.has_direct_writes())
                && !self.is_stopping
                && self.awake.contains(&group)
                && self.admission(group) == Admission::Open
                && self.execution_room(group) >= DIRECT_WRITE_ROOM_BYTES;
        if let Some(replica) = self.replicas.get_mut(&group) {
            let writer = may_write.then_some(self.config.start_number);
            replica.allow_direct_access(now, self.wall_clock_ms, writer, &self.out);
        }
    }

    /// The number of replicas that have committed data which the disk has refused.
    #[must_use]
    pub fn blocked_replica_count(&self) -> usize {
        self.tasks.blocked.len()
    }

    /// Takes back a task that has run. Tasks may return in any order, after any time.
    pub fn on_task_done(&mut self, now: Instant, task: Task) -> Result<(), StopReason> {
        let mut task = match task.0 {
            Work::Replica(task) => task,
            Work::Chunk { finish, .. } => return finish.expect("it has run")(self, now),
            Work::Coordination { .. } => unreachable!("the node takes back its own tasks"),
        };
        let (group, prefix) = (task.0.group, task.0.record.prefix);
        if !task.0.input.close {
            self.tasks.blocked.remove(&group);
        }
        match task.0.output.error.take() {
            Some(TaskError::Fatal(reason)) => return Err(reason),
            Some(TaskError::Unreadable(reason)) => {
                self.tasks.without_space.remove(&prefix);
                // Reads can be repeated on another replica. The other calls time out.
                self.out
                    .reject(task.0.input.queries.iter().map(|(id, _)| *id), CallError::NoReplica);
                self.close_unreadable(group, reason);
                return Ok(());
            }
            Some(TaskError::NoSpace) => {
                self.tasks.without_space.insert(prefix);
                self.tasks.retries.push((self.retry_time(now), task));
                return Ok(());
            }
            Some(TaskError::NoSpaceForFiles) => {
                self.tasks.without_space.remove(&prefix);
                let retry = (self.retry_time(now), task);
                self.tasks.blocked.insert(group, Some(retry));
                return Ok(());
            }
            None => self.tasks.without_space.remove(&prefix),
        };
        if let Some(execution) = &task.0.output.execution {
            self.space.on_executed(execution.entries.iter().map(|entry| entry.len() as u64).sum());
        }
        self.out.answers.append(&mut task.0.output.answers);
        if let Some(capture) = task.0.input.capture.take() {
            self.keep_view(now, capture, group, &task.0.record)?;
        }
        if !task.0.input.close {
            let replica = self.replicas.get_mut(&group).expect("a replica outlives its task");
            replica.finish_task(now, task, &mut self.out);
        }
        self.ready.insert(group);
        Ok(())
    }
}

/// More than direct writes add to one batch.
const DIRECT_WRITE_ROOM_BYTES: u64 = 4 * 1024 * 1024;
