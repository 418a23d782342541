//! [`TxnFinish`]: the attempt of a task that a transaction ends.

use std::cell::Cell;

use synod_base::{LeaseId, wire};
use synod_request::tasks::MAX_RESULT_BYTES;

use super::tasks::{check_existing_id, check_task_name};
use crate::error::{TableError, ensure};

/// An attempt of a task, as its worker got it. `Task::completion` makes one.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct TxnFinish {
    pub queue: String,
    pub id: String,
    /// The first is 1.
    pub attempt: u32,
    /// It tells apart the attempts of tasks that had the same ID.
    pub due_ms: u64,
    /// Empty if the task has none.
    pub result: String,
}

/// Where a queue has the task of a running attempt.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct HeldTask {
    /// It distinguishes the task from others with the same ID.
    pub instance: u64,
    /// `None` stands for the queue's keys.
    pub partition: Option<u32>,
    /// The attempt's lease, if its partition takes part in the commit.
    pub worker: Option<LeaseId>,
}

impl TxnFinish {
    /// The task gets no result.
    #[must_use]
    pub fn new(queue: &str, id: &str, attempt: u32, due_ms: u64) -> Self {
        TxnFinish { queue: queue.into(), id: id.into(), attempt, due_ms, result: String::new() }
    }

    /// Sets the task's result.
    #[must_use]
    pub fn result(self, result: impl Into<String>) -> Self {
        TxnFinish { result: result.into(), ..self }
    }

    /// Runs the handler of this attempt. Also returns whether it has committed a transaction that finishes
    /// the attempt. It does not notice one in another Tokio task.
    #[doc(hidden)]
    pub async fn observe<T>(self, handler: impl Future<Output = T>) -> (T, bool) {
        let observed =
            async { (handler.await, OBSERVED.with(|(_, is_finished)| is_finished.get())) };
        OBSERVED.scope((self, Cell::new(false)), observed).await
    }

    /// The transaction that finishes this attempt has committed.
    pub(crate) fn on_committed(self) {
        let attempt = self.result("");
        let _in_a_handler_or_not =
            OBSERVED.try_with(|(observed, flag)| flag.set(flag.get() || *observed == attempt));
    }

    pub(super) fn check(&self) -> Result<(), TableError> {
        check_task_name("a queue name", &self.queue)?;
        check_existing_id(&self.id)?;
        ensure(self.result.len() <= MAX_RESULT_BYTES, || {
            format!("a task's result exceeds the limit of {MAX_RESULT_BYTES} bytes")
        })
    }
}

tokio::task_local! {
    static OBSERVED: (TxnFinish, Cell<bool>);
}

wire!(struct TxnFinish { queue, id, attempt, due_ms, result });
