//! Transactions on tables that finish a running task.
//!
//! A partition that takes all tasks of its queue is part of the commit. Any other task may be lost between
//! the check and the commit. So each of its submissions has a marker row, which only one transaction can
//! insert. Once one has, its outbox makes the task succeed in whatever state it is. The marker expires only
//! after that.

use std::time::Duration;

use futures_util::future::try_join_all;
use synod_client::Embedded;
use synod_tables::{
    Ask, HeldTask, Reply, Router, TableError, Tables, Transaction, TransactionResult, TxnFinish,
};
use tokio::time::timeout;

use crate::queue::{Queue, TaskError};
use crate::task::Task;

impl Task {
    /// The argument of [`Transaction::finish`] for this attempt.
    #[must_use]
    pub fn completion(&self, queue: &str) -> TxnFinish {
        TxnFinish::new(queue, &self.id, self.begun, self.due_ms)
    }
}

/// Runs [`Tables::commit_transaction`] on the node in this process, whose [`Router`] cannot finish a task by
/// itself. A remote client does not need it.
pub async fn commit_step(
    router: &Router,
    txn: Transaction,
) -> Result<TransactionResult, TableError> {
    TablesWithTasks(router.clone()).commit_transaction(txn).await
}

/// A router whose transactions can finish tasks.
#[derive(Clone)]
pub struct TablesWithTasks(pub Router);

impl Tables for TablesWithTasks {
    async fn ask(&self, ask: Ask) -> Result<Reply, TableError> {
        if let Ask::Commit(txn) = &ask
            && let Some(task) = txn.finished_task()
        {
            return Box::pin(commit(&self.0, txn, task)).await.map(Reply::Commit);
        }
        self.0.ask(ask).await
    }
}

/// Makes the tasks of committed transactions succeed. Each has an ID, an instance and a result.
pub async fn deliver_completions(
    router: &Router,
    name: &str,
    tasks: &[(String, u64, String)],
) -> Result<(), TableError> {
    for some in tasks.chunks(MAX_CONCURRENT_COMPLETIONS) {
        let queue = open(router, name)?;
        let (mut calls, mut markers) = (Vec::new(), Vec::new());
        for (id, instance, result) in some {
            calls.push(queue.finish_instance(id, *instance, result));
            markers.push((id.as_str(), *instance));
        }
        try_join_all(calls).await.map_err(to_table_error)?;
        router.expire_task_markers(name, &markers).await?;
    }
    Ok(())
}

async fn commit(
    router: &Router,
    txn: &Transaction,
    task: &TxnFinish,
) -> Result<TransactionResult, TableError> {
    txn.check()?;
    router.clock().wait().await?;
    if let Some(held) = router.find_running(task).await {
        return Box::pin(router.run_checked(txn, Some(held))).await;
    }
    let queue = open(router, &task.queue)?;
    let held =
        queue.held_task(&task.id, task.attempt, task.due_ms).await.map_err(to_table_error)?;
    let result = Box::pin(router.run_checked(txn, held)).await?;
    if let Some(HeldTask { instance, .. }) =
        held.filter(|held| result.succeeded && held.worker.is_none())
    {
        // This only saves waiting for the outbox, whose relay repeats it and reports its errors.
        let finish = Box::pin(queue.finish_instance(&task.id, instance, &task.result));
        let _finished_or_not = timeout(FINISH_TIMEOUT, finish).await;
    }
    Ok(result)
}

pub(crate) fn open(router: &Router, name: &str) -> Result<Queue<Embedded>, TableError> {
    Ok(Queue::new(router.store(), name).map_err(to_table_error)?.with_router(router))
}

/// All calls to the queue may be repeated.
pub(crate) fn to_table_error(error: TaskError) -> TableError {
    match error {
        TaskError::Client(error) => TableError::from(error).into_retryable(),
        other => TableError::Invalid(other.to_string()),
    }
}

const FINISH_TIMEOUT: Duration = Duration::from_secs(1);
const MAX_CONCURRENT_COMPLETIONS: usize = 128;
