//! Decides where the partitions' tasks run, and returns them to the node.
//!
//! Tasks go to the partition threads, unless recent ones were so short that the handoff would cost more
//! than it gains. Those run on the loop's own thread, guarded by [`Takeover`].

use std::io;
use std::num::NonZeroUsize;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::time::{Duration, Instant};

use synod_node::{Node, Task, run_tasks};
use tokio::sync::mpsc;

use crate::threads::{Pool, Takeover, has_spare_cores};

pub(super) struct PartitionTasks {
    pool: Pool,
    pub takeover: Arc<Takeover>,
    /// Bounded by the number of replicas, since each has one task.
    sender: mpsc::UnboundedSender<Finished>,
    finished: mpsc::UnboundedReceiver<Finished>,
    unfinished_jobs: usize,
    /// A moving average of the time that one task takes.
    task_time: Duration,
    min_job_time: Duration,
    max_inline_time: Duration,
}

pub(super) struct Finished {
    tasks: std::thread::Result<Vec<Task>>,
    took: Duration,
}

impl PartitionTasks {
    pub fn new(threads: NonZeroUsize, has_network_threads: bool) -> Self {
        let (sender, finished) = mpsc::unbounded_channel();
        let pool = Pool::new("partition", threads);
        let min_job_time = if has_spare_cores() { MIN_JOB_TIME } else { MIN_JOB_TIME_ON_FEW_CORES };
        PartitionTasks {
            pool,
            takeover: Arc::default(),
            sender,
            finished,
            unfinished_jobs: 0,
            task_time: Duration::ZERO,
            min_job_time,
            max_inline_time: if has_network_threads { HANDOVER_TIME } else { min_job_time },
        }
    }

    /// Starts the tasks that are ready. Returns whether any task has been returned to the node.
    ///
    /// With bulk data, short tasks alternate with ones of several milliseconds, which the average hides.
    pub async fn run(
        &mut self,
        node: &mut Node,
        now: synod_base::Instant,
        has_bulk_data: bool,
    ) -> io::Result<bool> {
        let mut tasks = Vec::new();
        node.take_tasks(now, &mut tasks);
        if !tasks.is_empty() {
            let expected = self.task_time * tasks.len() as u32;
            let shares = (expected.as_micros() / self.min_job_time.as_micros()) as usize;
            let runs_here = expected < self.max_inline_time
                && !has_bulk_data
                && self.unfinished_jobs == 0
                && self.takeover.is_available();
            self.queue(tasks, shares.clamp(1, self.pool.size()));
            if runs_here {
                self.takeover.run(self.pool.drainer()).await;
            }
        }
        let has_returned = self.collect(node, now);
        if self.unfinished_jobs > 0 {
            self.pool.wake()?;
        }
        Ok(has_returned)
    }

    pub fn are_running(&self) -> bool {
        self.unfinished_jobs > 0
    }

    /// Waits for a job. Pass the result to [`PartitionTasks::finish`].
    pub async fn next(&mut self) -> Finished {
        self.finished.recv().await.expect("this holds a sender")
    }

    /// A panic in a task continues here, and ends the node.
    pub fn finish(&mut self, node: &mut Node, now: synod_base::Instant, finished: Finished) {
        let tasks = finished.tasks.unwrap_or_else(|panic| resume_unwind(panic));
        self.unfinished_jobs -= 1;
        self.task_time = (self.task_time * 15 + finished.took / tasks.len() as u32) / 16;
        tasks.into_iter().for_each(|task| node.on_task_done(now, task));
    }

    /// Returns the finished tasks to the node, and whether there were any.
    pub fn collect(&mut self, node: &mut Node, now: synod_base::Instant) -> bool {
        let before = self.unfinished_jobs;
        while self.unfinished_jobs > 0
            && let Ok(finished) = self.finished.try_recv()
        {
            self.finish(node, now, finished);
        }
        self.unfinished_jobs < before
    }

    /// A task that may run long is a job of its own. The others form `shares` jobs.
    fn queue(&mut self, mut tasks: Vec<Task>, shares: usize) {
        tasks.extract_if(.., |task| task.may_run_long()).for_each(|task| self.push(vec![task]));
        let per_job = tasks.len().div_ceil(shares).min(MAX_TASKS_PER_JOB);
        while !tasks.is_empty() {
            self.push(tasks.split_off(tasks.len().saturating_sub(per_job)));
        }
    }

    fn push(&mut self, mut tasks: Vec<Task>) {
        let sender = self.sender.clone();
        self.unfinished_jobs += 1;
        self.pool.push(move || {
            let start = Instant::now();
            let tasks = catch_unwind(AssertUnwindSafe(|| run_tasks(&mut tasks))).map(|()| tasks);
            // This fails only after the loop has ended.
            drop(sender.send(Finished { tasks, took: start.elapsed() }));
        });
    }
}

/// With network threads the loop is the bottleneck, so it keeps only what costs less than handing it over.
const HANDOVER_TIME: Duration = Duration::from_micros(40);

/// Less work than this is not worth waking a thread for.
const MIN_JOB_TIME: Duration = Duration::from_micros(500);

/// There the woken thread mostly has to wait for a core.
const MIN_JOB_TIME_ON_FEW_CORES: Duration = Duration::from_millis(3);

/// The tasks of a job share one engine write, during which other writers wait.
const MAX_TASKS_PER_JOB: usize = 64;
