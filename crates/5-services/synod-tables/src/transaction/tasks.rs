//! The steps of a [`Transaction`] in task queues.

use std::collections::BTreeSet;
use std::time::Duration;

use synod_request::rows::{TaskBody, TaskOptions};
use synod_request::tasks::MAX_TRACEPARENT_BYTES;

use super::{MAX_DELAY_MS, Transaction, TxnFinish};
use crate::error::{TableError, ensure};

/// A task that a [`Transaction`] enqueues.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TxnTask {
    pub(crate) body: TaskBody,
    pub(crate) options: TaskOptions,
    pub(crate) requires_new: bool,
    /// Only the client knows this. The node gets a plain task.
    pub(crate) starts_run: bool,
}

impl Transaction {
    /// Enqueues a task. When the commit returns, every call on the queue sees it.
    #[must_use]
    pub fn enqueue(mut self, queue: &str, task: TxnTask) -> Self {
        self.tasks.push((queue.into(), task));
        self
    }

    /// Removes a task and frees its ID, before the transaction's own tasks are enqueued. If the task is
    /// running, its worker stops it, and can no longer finish it. It is no error if there is no such task;
    /// the result lists those that were [`canceled`](super::TransactionResult::canceled). It needs a finished
    /// upgrade to 0.5.0.
    #[must_use]
    pub fn cancel(mut self, queue: &str, id: &str) -> Self {
        self.cancellations.push((queue.into(), id.into()));
        self
    }

    /// Makes a running task succeed with the commit. Of all the task's attempts, only one can commit such a
    /// transaction. The others get [`TableError::TaskLost`].
    #[must_use]
    pub fn finish(self, task: TxnFinish) -> Self {
        Transaction { finish: Some(Box::new(task)), ..self }
    }

    /// The argument of `finish`.
    #[must_use]
    #[doc(hidden)]
    pub fn finished_task(&self) -> Option<&TxnFinish> {
        self.finish.as_deref()
    }

    /// The queue of each task that it enqueues.
    #[doc(hidden)]
    pub fn queues(&self) -> impl Iterator<Item = &str> {
        self.tasks.iter().map(|(queue, _)| queue.as_str())
    }

    /// The queue of each task that it finishes or cancels.
    #[doc(hidden)]
    pub fn queues_of_ended_tasks(&self) -> impl Iterator<Item = &str> {
        let canceled = self.cancellations.iter().map(|(queue, _)| queue.as_str());
        canceled.chain(self.finish.iter().map(|task| task.queue.as_str()))
    }

    /// Whether it enqueues a task with an ID.
    #[must_use]
    #[doc(hidden)]
    pub fn has_named_tasks(&self) -> bool {
        self.tasks.iter().any(|(_, task)| task.options.id.is_some())
    }

    pub(crate) fn uses_queues(&self) -> bool {
        self.queues().chain(self.queues_of_ended_tasks()).next().is_some()
    }

    pub(crate) fn all_queues(&self) -> BTreeSet<&str> {
        self.queues().chain(self.queues_of_ended_tasks()).collect()
    }

    /// The IDs that it enqueues or cancels in one queue.
    pub(crate) fn task_ids_in(&self, queue: &str) -> impl Iterator<Item = &str> {
        let named =
            self.tasks.iter().filter_map(|(to, task)| Some((to, task.options.id.as_ref()?)));
        let all = named.chain(self.cancellations.iter().map(|(to, id)| (to, id)));
        all.filter(move |(to, _)| *to == queue).map(|(_, id)| id.as_str())
    }

    /// For each task, the number under which partitions report it. A retry that lists the tasks in another
    /// order gets the same numbers.
    pub(crate) fn task_positions(&self) -> Vec<u32> {
        ranks(FIRST_TASK_POSITION, self.tasks.iter().map(|(queue, task)| (queue, &task.options.id)))
    }

    pub(crate) fn cancellation_positions(&self) -> Vec<u32> {
        ranks(2 * FIRST_TASK_POSITION, self.cancellations.iter())
    }

    pub(super) fn task_feature_of_format_6(&self) -> Option<&'static str> {
        if !self.cancellations.is_empty() {
            Some("transactions that cancel a task")
        } else if self.tasks.iter().any(|(_, task)| task.requires_new) {
            Some("transactions that require a new task")
        } else {
            let has_only_tasks = self.writes().next().is_none() && self.finish.is_none();
            (has_only_tasks && self.uses_queues()).then_some("transactions with only tasks")
        }
    }

    /// Refuses the options that would hold for a run's first task, but not for the run.
    #[doc(hidden)]
    pub fn check_run_starts(&self) -> Result<(), TableError> {
        let mut starts = self.tasks.iter().map(|(_, task)| task).filter(|task| task.starts_run);
        ensure(starts.all(|task| !task.requires_new && task.options.timeout_ms.is_none()), || {
            "the start of a run cannot have `require_new` or a timeout, because they concern only \
             its first task; put a condition on a row of the transaction"
                .into()
        })
    }

    pub(super) fn check_tasks(&self) -> Result<(), TableError> {
        self.check_run_starts()?;
        self.tasks.iter().try_for_each(|(queue, task)| task.check(queue))?;
        for (queue, id) in &self.cancellations {
            check_task_name("a queue name", queue)?;
            check_existing_id(id)?;
        }
        let Some(finished) = &self.finish else { return Ok(()) };
        finished.check()?;
        let is_canceled =
            self.cancellations.contains(&(finished.queue.clone(), finished.id.clone()));
        ensure(!is_canceled, || "a transaction cannot both finish and cancel a task".into())?;
        ensure(self.task_ids_in(&finished.queue).all(|id| id != finished.id), || {
            "a task with the ID of the finished one would be a duplicate; use another ID".into()
        })
    }
}

impl TxnTask {
    /// A task that is due immediately and has five attempts.
    #[must_use]
    pub fn new(payload: impl Into<String>) -> Self {
        let body = TaskBody {
            payload: payload.into(),
            delay_ms: 0,
            priority: 5,
            attempts: 5,
            backoff_ms: 1000,
            traceparent: String::new(),
        };
        TxnTask { body, options: TaskOptions::default(), requires_new: false, starts_run: false }
    }

    /// Names the task. If the ID is taken, the transaction commits without it, and its result lists it among
    /// the [`duplicates`](super::TransactionResult::duplicates).
    #[must_use]
    pub fn id(mut self, id: impl Into<String>) -> Self {
        self.options.id = Some(id.into());
        self
    }

    /// Adds the condition that the task's [ID](Self::id) is not taken. It needs a finished upgrade to 0.5.0.
    #[must_use]
    pub fn require_new(self) -> Self {
        TxnTask { requires_new: true, ..self }
    }

    /// An attempt fails if it runs for longer.
    #[must_use]
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.options.timeout_ms = Some(timeout.as_millis().try_into().unwrap_or(u64::MAX));
        self
    }

    /// The minimum time from the commit to the first attempt.
    #[must_use]
    pub fn delay(mut self, delay: Duration) -> Self {
        self.body.delay_ms = delay.as_millis().try_into().unwrap_or(u64::MAX);
        self
    }

    /// 0 to 9; lower values run first. The default is 5.
    #[must_use]
    pub fn priority(mut self, priority: u8) -> Self {
        self.body.priority = priority.into();
        self
    }

    /// The maximum number of attempts.
    #[must_use]
    pub fn attempts(mut self, attempts: u32) -> Self {
        self.body.attempts = attempts;
        self
    }

    /// The delay after the first failure, by default a second. It doubles with each further one.
    #[must_use]
    pub fn backoff(mut self, backoff: Duration) -> Self {
        self.body.backoff_ms = backoff.as_millis().try_into().unwrap_or(u64::MAX);
        self
    }

    /// The W3C trace context that workers get over HTTP.
    #[must_use]
    pub fn traceparent(mut self, traceparent: impl Into<String>) -> Self {
        self.body.traceparent = traceparent.into();
        self
    }

    /// Marks it as the start of a workflow's run.
    #[doc(hidden)]
    #[must_use]
    pub fn starting_run(self) -> Self {
        TxnTask { starts_run: true, ..self }
    }

    fn check(&self, queue: &str) -> Result<(), TableError> {
        let TxnTask { body, options, requires_new, .. } = self;
        ensure(!requires_new || options.id.is_some(), || {
            "a task that must be new needs an ID".into()
        })?;
        check_task_name("a queue name", queue)?;
        options.id.iter().try_for_each(|id| check_task_name("a task ID", id))?;
        ensure(options.timeout_ms.is_none_or(|own| (1..=MAX_DELAY_MS).contains(&own)), || {
            "a task's timeout must be between a millisecond and 100 years".into()
        })?;
        ensure(body.priority <= 9, || "a task's priority must be 0 to 9".into())?;
        ensure(body.attempts > 0, || "a task must have at least one attempt".into())?;
        ensure(body.delay_ms.max(body.backoff_ms) <= MAX_DELAY_MS, || {
            "a task's delay and backoff must be at most 100 years".into()
        })?;
        ensure(body.traceparent.len() <= MAX_TRACEPARENT_BYTES, || {
            format!("a traceparent exceeds the limit of {MAX_TRACEPARENT_BYTES} bytes")
        })?;
        let escaped = body.payload.bytes().map(|byte| match byte {
            b'"' | b'\\' | b'\n' | b'\r' | b'\t' => 2,
            ..0x20 => 6,
            _ => 1,
        });
        ensure(escaped.sum::<usize>() <= MAX_PAYLOAD_BYTES, || {
            format!("a task's payload exceeds the limit of {MAX_PAYLOAD_BYTES} bytes as JSON")
        })
    }
}

pub(crate) fn check_task_name(what: &str, name: &str) -> Result<(), TableError> {
    ensure((1..=200).contains(&name.len()) && name.bytes().all(fits_name), || {
        format!("{what} must be 1 to 200 characters from a-z A-Z 0-9 - _ . : @")
    })
}

/// A schedule appends a time to its name, so the ID of its task may be longer than a name.
pub(super) fn check_existing_id(id: &str) -> Result<(), TableError> {
    match id.rsplit_once('@').filter(|(_, time)| time.len() <= 20 && time.parse::<u64>().is_ok()) {
        Some((name, _)) if !name.is_empty() => check_task_name("a task ID", name),
        _ => check_task_name("a task ID", id),
    }
}

fn fits_name(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"-_.:@".contains(&byte)
}

/// Numbers the items from `first` on, in their sorted order. Equal ones keep their order.
fn ranks(first: u32, items: impl Iterator<Item = impl Ord>) -> Vec<u32> {
    let sorted = BTreeSet::from_iter(items.zip(0..));
    let mut ranks = vec![0; sorted.len()];
    for (rank, (_, index)) in (first..).zip(sorted) {
        ranks[index] = rank;
    }
    ranks
}

const MAX_PAYLOAD_BYTES: usize = 512 * 1024;
/// It lies above the positions of rows. Receipts store them, so it must not change.
const FIRST_TASK_POSITION: u32 = 1 << 20;
