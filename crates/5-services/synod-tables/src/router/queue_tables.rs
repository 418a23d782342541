//! Creates, grows and removes the table that holds the partitions of a task queue.

use futures_util::future::try_join_all;
use synod_base::{FormatVersion, Wire};
use synod_request::groups::{LeaderCall, PartitionKind};
use synod_request::tasks::{Answer, ClaimLimits, Command, Query, Status};

use super::queue_storage::{BEING_MOVED, CHANGED};
use super::{NewTopic, Router};
use crate::error::{TableError, ensure};
use crate::queue_layout::{PartitionStorage, QueueLayout, queue_key};
use crate::table::{MAX_QUEUE_PARTITIONS, Settings, Table, queue_table};

type Result<T> = std::result::Result<T, TableError>;

impl Router {
    pub(super) async fn create_queue(&self, queue: &str, partitions: u32) -> Result<()> {
        ensure((1..=MAX_QUEUE_PARTITIONS).contains(&partitions), || {
            format!("a queue can have at most {MAX_QUEUE_PARTITIONS} partitions")
        })?;
        self.check_versions("cannot use partitions of task queues").await?;
        // The table of a deleted queue must not serve the next one with its name.
        if self.confirm_format(FormatVersion::V6).await? {
            self.remove_abandoned_table(queue).await?;
        }
        let (name, layout) = (queue_table(queue), self.queue_layout(queue).await?);
        match layout.partitioned() {
            Some(storage) => self.grow_queue(queue, &layout, storage, partitions).await?,
            None => self.create_queue_table(&name, partitions).await?,
        }
        let count = self.open_partition_count(&name).await?;
        ensure(count == partitions as usize, || {
            format!("the queue already has {count} partitions: set their number to 0 first")
        })
    }

    /// A partition that is closed and empty stays empty.
    pub(super) async fn remove_queue(&self, queue: &str) -> Result<()> {
        if self.confirm_format(FormatVersion::V6).await? {
            self.leave_partitions(queue).await?;
            self.remove_abandoned_table(queue).await?;
        }
        let table = self.refresh(&queue_table(queue)).await?;
        let all = self.queue_statuses(&table, LeaderCall::Write(Command::Close.to_bytes())).await?;
        if self.queue_layout(queue).await?.partitioned().is_some() {
            return Err(TableError::Unavailable(CHANGED.into()));
        }
        let left: u64 = all.iter().map(|own| own.ready + own.later + own.running + own.dead).sum();
        ensure(left == 0, || {
            format!(
                "the partitions take no new tasks now, but still hold {left}: repeat this when \
                 those have succeeded or were canceled"
            )
        })?;
        self.remove_topic(&table.name, table.id()).await
    }

    /// It does nothing if the table exists, and waits briefly while an earlier one is being removed.
    pub(super) async fn create_queue_table(&self, name: &str, partitions: u32) -> Result<()> {
        let context = self.retry_context(name);
        loop {
            let (replicas, config) = (Settings::default().replicas, Default::default());
            let new = NewTopic { table: name.into(), partitions, replicas, config };
            match self.create_internal(&[(PartitionKind::TASKS, new)]).await.remove(0) {
                Ok(()) | Err(TableError::Exists(_)) => return Ok(()),
                Err(TableError::Unavailable(why)) => context.backoff(&why).await?,
                Err(error) => return Err(error),
            }
        }
    }

    /// Waits until all partitions of the table serve. Fails if one is closed.
    pub(super) async fn open_partition_count(&self, name: &str) -> Result<usize> {
        let table = self.refresh(name).await?;
        let all = self.queue_statuses(&table, LeaderCall::Read(Query::Status.to_bytes())).await?;
        ensure(all.iter().all(|status| !status.is_closed), || {
            "the queue's partitions are being removed: set their number to 0 to finish that".into()
        })?;
        Ok(all.len())
    }

    pub(super) async fn queue_statuses(
        &self,
        table: &Table,
        call: LeaderCall,
    ) -> Result<Vec<Status>> {
        let ask = async |group| match self
            .call_queue_group(&table.name, group, call.clone(), false)
            .await?
        {
            Answer::Status(status) => Ok(status),
            _ => Err(TableError::unexpected()),
        };
        let calls = Vec::from_iter(table.partitions.iter().map(|own| ask(own.group)));
        try_join_all(calls).await
    }

    /// No task moves, because the first partition keeps all reserved IDs.
    async fn grow_queue(
        &self,
        queue: &str,
        layout: &QueueLayout,
        storage: &PartitionStorage,
        count: u32,
    ) -> Result<()> {
        ensure(storage.moving.is_none(), || BEING_MOVED.into())?;
        ensure(count >= layout.partitions, || {
            format!(
                "the queue already has {} partitions, and their number can only grow",
                layout.partitions
            )
        })?;
        if count == layout.partitions {
            return Ok(());
        }
        ensure(layout.limits == ClaimLimits::default(), || {
            "a queue cannot have both limits and partitions that share its tasks: remove one of them".into()
        })?;
        let name = queue_table(queue);
        if self.refresh(&name).await?.partitions.len() < count as usize {
            self.grow_topic(&name, count as usize).await?;
        }
        let count = self.open_partition_count(&name).await?;
        let change = layout.if_unchanged().put(queue_key(queue, "partitions"), count.to_string());
        let is_done = self.change_queue(change).await?;
        is_done.then_some(()).ok_or_else(|| TableError::Unavailable(CHANGED.into()))
    }
}
