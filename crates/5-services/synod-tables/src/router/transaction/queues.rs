//! The parts of a transaction in the partitions of task queues.
//!
//! They are prepared beside the rows, and never wait for a lock, so they cannot be part of a deadlock. The
//! caller gets its result only after they have the decision, because claims and counts see no prepared task.
//! A queue that stores its tasks in its keys takes no part, and gets them from an outbox.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use synod_base::{GroupId, Wire};
use synod_request::groups::LeaderCall;
use synod_request::kv::KeyRange;
use synod_request::rows::{self, PartResult, TxnId};
use synod_request::tasks::{Answer, Command, Features, Query, QueuePart, QueueStep, QueuedTask};

use super::parts::MARKER_POSITION;
use crate::error::{TableError, ensure};
use crate::queue_layout::queue_key;
use crate::router::queue_storage::{OpenQueue, TASK_KINDS};
use crate::router::rows::LockWait;
use crate::router::{RetryContext, Router};
use crate::table::{QUEUE_PREFIX, queue_table};
use crate::transaction::{HeldTask, Transaction, TxnFinish, TxnTask};

type Result<T> = std::result::Result<T, TableError>;

/// What a transaction does in queues.
#[derive(Default)]
pub(super) struct QueuePlan {
    /// By table and group.
    pub parts: BTreeMap<(String, GroupId), QueuePart>,
    /// What the IDs in the queues' keys already tell.
    pub known: PartResult,
    /// The indexes of the transaction's tasks that need no outbox.
    pub placed_tasks: BTreeSet<usize>,
    /// The same for the task that it finishes.
    pub is_finish_placed: bool,
}

/// Why the parts were not all prepared.
pub(super) enum QueueRefusal {
    Locked {
        table: String,
        group: GroupId,
        holder: TxnId,
    },
    /// A partition is closed, gone or busy. The transaction needs a new plan.
    Changed,
}

impl Router {
    /// The cluster must have format 6.
    pub(super) async fn plan_queues(
        &self,
        txn: &Transaction,
        held: Option<HeldTask>,
    ) -> Result<QueuePlan> {
        let mut plan = QueuePlan::default();
        for queue in txn.all_queues() {
            let ids = Vec::from_iter(txn.task_ids_in(queue));
            let is_finishing = txn.finished_task().is_some_and(|task| task.queue == queue);
            let worker = held.and_then(|held| held.worker).filter(|_| is_finishing);
            let open = self.open_queue(queue, &ids, worker).await?;
            if open.is_worker_lost {
                return Err(TableError::TaskLost);
            }
            let mut groups = Vec::new();
            if open.layout.partitioned().is_some() {
                let (name, count) = (queue_table(queue), open.layout.partitions as usize);
                let mut table = self.retry_context(&name).table().await?;
                if table.partitions.len() < count {
                    table = Box::pin(self.refresh(&name)).await?;
                }
                groups.extend(table.partitions.iter().take(count).map(|partition| partition.group));
            }
            if !groups.is_empty() && !txn.cancellations.is_empty() {
                Box::pin(self.check_cancellations(txn, queue, &open)).await?;
            }
            let mut one = OneQueue { queue, open, groups, plan: &mut plan };
            one.add_finish(txn, held);
            one.add_cancellations(txn)?;
            one.add_tasks(txn, self.clock().now_ms())?;
        }
        Ok(plan)
    }

    /// Refuses to cancel a task that may be in the queue's keys, which take no part in the commit.
    async fn check_cancellations(
        &self,
        txn: &Transaction,
        queue: &str,
        open: &OpenQueue,
    ) -> Result<()> {
        let ids = Vec::from_iter(
            txn.cancellations.iter().filter(|(of, _)| of == queue).map(|(_, id)| id),
        );
        let fired = ids.iter().map(|id| KeyRange::one(queue_key(queue, &format!("fired/{id}"))));
        let others = TASK_KINDS.map(|kind| KeyRange::prefix(queue_key(queue, kind)));
        let found = self.read_ranges(Vec::from_iter(fired.chain(others)), 1).await?;
        let Some(first) = found.first() else { return Ok(()) };
        if first.key.starts_with(&queue_key(queue, "fired/")) {
            return Err(TableError::Unavailable(
                "a schedule is enqueuing the task to cancel".into(),
            ));
        }
        for id in ids {
            let mut is_known = open.names_in_keys.get(id) == Some(&true);
            for partition in
                (0..open.layout.partitions).filter(|_| !open.names_in_keys.contains_key(id))
            {
                let found = self.read_partition(queue, partition, Query::Find(id.clone())).await?;
                is_known |= matches!(found, Answer::Found { .. });
            }
            let result = Query::Result { id: id.clone(), now_ms: 0 };
            is_known = is_known || self.read_partition(queue, 0, result).await? != Answer::Nothing;
            ensure(is_known, || {
                format!(
                    "a transaction cannot cancel task {id}, which queue {queue} may have in the key-value \
                     store: cancel it outside a transaction, or wait until the tasks of older clients have ended"
                )
            })?;
        }
        Ok(())
    }

    /// Prepares all parts at once.
    pub(super) async fn prepare_queues(
        &self,
        id: Option<TxnId>,
        plan: &QueuePlan,
    ) -> Result<std::result::Result<PartResult, QueueRefusal>> {
        let mut all = plan.known.clone();
        let Some(id) = id.filter(|_| !plan.parts.is_empty()) else { return Ok(Ok(all)) };
        let (now_ms, mut calls) = (self.clock().now_ms(), Vec::new());
        for ((table, group), part) in &plan.parts {
            let command = Command::Prepare { id, part: part.clone(), now_ms };
            let call = LeaderCall::Write(command.to_bytes());
            calls.push(self.call_partition_with(table, *group, call, true));
        }
        for ((table, group), answer) in plan.parts.keys().cloned().zip(join_all(calls).await) {
            let answer = match answer {
                Err(TableError::NoSuchTable(_)) => return Ok(Err(QueueRefusal::Changed)),
                answer => Answer::from_bytes(answer?).map_err(|_| TableError::unexpected())?,
            };
            match answer {
                Answer::Evaluated(result) => all.merge(result),
                Answer::Locked(holder) => {
                    return Ok(Err(QueueRefusal::Locked { table, group, holder }));
                }
                Answer::Closed => {
                    Box::pin(self.on_closed_queue(&table[QUEUE_PREFIX.len()..])).await?;
                    return Ok(Err(QueueRefusal::Changed));
                }
                _ => return Ok(Err(QueueRefusal::Changed)),
            }
        }
        Ok(Ok(all))
    }

    /// For the retry of a committed transaction: its first router may have died before it told the queues.
    pub(super) async fn wait_for_queues(&self, txn: &Transaction) -> Result<()> {
        for queue in txn.all_queues() {
            let name = queue_table(queue);
            if self.queue_layout(queue).await?.partitioned().is_none() {
                continue;
            }
            let context = self.retry_context(&name);
            for partition in &self.refresh(&name).await?.partitions {
                let open = context.open_in_queue(partition.group).await?;
                context.wait_until_decided(partition.group, open).await?;
            }
        }
        Ok(())
    }
}

/// Adds the steps in one queue to a plan.
struct OneQueue<'a> {
    queue: &'a str,
    open: OpenQueue,
    /// Empty unless the queue's partitions take all its tasks.
    groups: Vec<GroupId>,
    plan: &'a mut QueuePlan,
}

impl OneQueue<'_> {
    fn add_finish(&mut self, txn: &Transaction, held: Option<HeldTask>) {
        let group = held.and_then(|held| self.groups.get(held.partition? as usize).copied());
        let finished = txn.finished_task().filter(|task| task.queue == self.queue);
        if let Some((group, task)) = group.zip(finished) {
            let TxnFinish { id, attempt, due_ms, result, .. } = task.clone();
            self.add(group, MARKER_POSITION, QueueStep::Finish { id, attempt, due_ms, result });
            self.plan.is_finish_placed = true;
        }
    }

    /// A generated ID does not tell its partition.
    fn add_cancellations(&mut self, txn: &Transaction) -> Result<()> {
        for ((queue, id), position) in txn.cancellations.iter().zip(txn.cancellation_positions()) {
            if queue != self.queue {
                continue;
            }
            self.require_partitions("cancel a task")?;
            for group in self.groups.clone() {
                self.add(group, position, QueueStep::Cancel { id: id.clone() });
            }
        }
        Ok(())
    }

    fn add_tasks(&mut self, txn: &Transaction, now_ms: u64) -> Result<()> {
        let (tasks, queue) = (txn.tasks.iter().zip(txn.task_positions()).enumerate(), self.queue);
        for (index, ((_, task), position)) in tasks.filter(|(_, ((to, _), _))| to == queue) {
            let (id, requires_new) = (task.options.id.as_ref(), task.requires_new);
            if requires_new {
                self.require_partitions("require a new ID")?;
            }
            if id.is_some_and(|id| self.open.names_in_keys.contains_key(id)) {
                self.plan.known.sums.push((position, 1));
                self.plan.known.false_conditions.extend(requires_new.then_some(position));
                self.plan.known.has_failed |= requires_new;
            } else if self.groups.is_empty() {
                continue;
            } else {
                let partition = if id.is_some() { 0 } else { now_ms % self.groups.len() as u64 };
                let group = self.groups[partition as usize];
                let task = Box::new(queued(task, group));
                self.add(group, position, QueueStep::Enqueue { task, requires_new });
            }
            self.plan.placed_tasks.insert(index);
        }
        Ok(())
    }

    fn add(&mut self, group: GroupId, position: u32, step: QueueStep) {
        self.plan.parts.entry((queue_table(self.queue), group)).or_default().push((position, step));
    }

    fn require_partitions(&self, action: &str) -> Result<()> {
        let queue = self.queue;
        ensure(!self.groups.is_empty(), || {
            format!(
                "a transaction cannot {action} in queue {queue}, which stores its tasks in the \
                 key-value store: run `synod tasks upgrade {queue}`"
            )
        })
    }
}

/// See [`QueueStep::Enqueue`]. The group makes a generated ID unique among the partitions.
fn queued(TxnTask { body, options, .. }: &TxnTask, group: GroupId) -> QueuedTask {
    QueuedTask {
        id: options.id.clone().unwrap_or_else(|| group.0.to_string()),
        payload: body.payload.clone(),
        priority: body.priority,
        due_ms: body.delay_ms,
        attempts: body.attempts,
        backoff_ms: body.backoff_ms,
        traceparent: body.traceparent.clone(),
        features: Features {
            is_named: options.id.is_some(),
            timeout_ms: options.timeout_ms.unwrap_or(0),
            ..Features::default()
        },
        ..QueuedTask::default()
    }
}

impl RetryContext<'_> {
    pub(in crate::router) fn is_queue(self) -> bool {
        self.name.starts_with(QUEUE_PREFIX)
    }

    /// Sends a queue's partition what ends a prepared part, so that it is resolved like a part with rows.
    pub(in crate::router) async fn decide_in_queue(
        self,
        group: GroupId,
        command: &rows::Command,
    ) -> Result<rows::Answer> {
        let (ids, commit) = match command {
            rows::Command::Decide { id, commit } => (vec![*id], *commit),
            rows::Command::CommitAll(ids) => (ids.clone(), true),
            // Nothing waits in line there.
            rows::Command::Dismiss { .. } => return Ok(rows::Answer::Done),
            _ => return Err(TableError::unexpected()),
        };
        let now_ms = self.router.clock().wait().await?.as_millis() as u64;
        let call = LeaderCall::Write(Command::Decide { ids, commit, now_ms }.to_bytes());
        match self.call_leader(group, call, false).await {
            Ok(_) | Err(TableError::NoSuchTable(_)) => Ok(rows::Answer::Done),
            Err(error) => Err(error),
        }
    }

    /// The transactions that are prepared in a queue's partition.
    pub(in crate::router) async fn open_in_queue(self, group: GroupId) -> Result<Vec<TxnId>> {
        let call = LeaderCall::Read(Query::Open.to_bytes());
        match self.router.call_partition(self.name, group, call).await.map(Answer::from_bytes) {
            Ok(Ok(Answer::Open(ids))) => Ok(ids),
            Ok(_) => Err(TableError::unexpected().into_retryable()),
            Err(TableError::NoSuchTable(_)) => Ok(Vec::new()),
            Err(error) => Err(error.into_retryable()),
        }
    }

    pub(super) async fn wait_until_decided(
        self,
        group: GroupId,
        mut ids: Vec<TxnId>,
    ) -> Result<()> {
        let mut wait = LockWait::new(self, group);
        while let Some(first) = ids.first() {
            wait.pause(*first).await?;
            let open = self.open_in_queue(group).await?;
            ids.retain(|id| open.contains(id));
        }
        Ok(())
    }
}
