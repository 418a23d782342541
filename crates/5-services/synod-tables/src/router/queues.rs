//! Creates, calls and removes the partitions of task queues.

use futures_util::future::try_join_all;
use synod_base::{FormatVersion, GroupId, Wire};
use synod_client::Kv;
use synod_request::groups::{LeaderCall, PartitionKind};
use synod_request::tasks::{Answer, Command, Query, QueueCall, Status};

use super::{NewTopic, Router};
use crate::error::{TableError, ensure};
use crate::table::{MAX_QUEUE_PARTITIONS, QUEUE_PREFIX, Settings, Table};

type Result<T> = std::result::Result<T, TableError>;

impl Router {
    pub(super) async fn call_queue(&self, queue: &str, call: QueueCall) -> Result<Answer> {
        let table = format!("{QUEUE_PREFIX}{queue}");
        let has_format_5 = self.has_format(FormatVersion::V5).await;
        let result = match call {
            QueueCall::Create(count) => return Box::pin(self.create_queue(table, count)).await,
            QueueCall::Remove => Box::pin(self.remove_queue(&table)).await,
            QueueCall::RequireFormat5 => {
                self.require_format(FormatVersion::V5, "task options").await.map(|()| Answer::Done)
            }
            QueueCall::RequireFormat(number) => {
                let format = FormatVersion(number);
                self.require_format(format, "task options").await.map(|()| Answer::Done)
            }
            QueueCall::Write { partition, command } => {
                let format = match (self.has_format(FormatVersion::V6).await, has_format_5) {
                    (true, _) => FormatVersion::V6,
                    (false, true) => FormatVersion::V5,
                    (false, false) => FormatVersion::V4,
                };
                let command = command.for_format(format);
                let adds_tasks =
                    matches!(command, Command::Submit { .. } | Command::SubmitIndexed { .. });
                let call = LeaderCall::Write(command.to_bytes());
                self.call_by_index(&table, partition, call, adds_tasks).await
            }
            QueueCall::Read { query: Query::Find(_), .. } if !has_format_5 => {
                Ok(Answer::NotIndexed)
            }
            QueueCall::Read { partition, query } => {
                let call = LeaderCall::Read(query.to_bytes());
                self.call_by_index(&table, partition, call, false).await
            }
        };
        match result {
            Err(TableError::NoSuchTable(_)) => Ok(Answer::Nothing),
            result => result,
        }
    }

    /// A partition is never reported missing because of a stale cache.
    async fn call_by_index(
        &self,
        name: &str,
        index: u32,
        call: LeaderCall,
        adds_tasks: bool,
    ) -> Result<Answer> {
        let (mut table, mut is_fresh) = (self.retry_context(name).table().await?, false);
        loop {
            let is_usable = !adds_tasks || self.is_queue_published(&table).await?;
            let result = match table.partitions.get(index as usize).filter(|_| is_usable) {
                Some(partition) => self.call_queue_group(name, partition.group, call.clone()).await,
                None => Err(TableError::NoSuchTable(name.into())),
            };
            if is_fresh || !matches!(result, Err(TableError::NoSuchTable(_))) {
                return result;
            }
            (table, is_fresh) = (Box::pin(self.refresh(name)).await?, true);
        }
    }

    /// Whether the queue's key `partitions` leads workers and lookups to this table. Until then, only a
    /// submitter that remembers the queue's earlier partitions would use it.
    async fn is_queue_published(&self, table: &Table) -> Result<bool> {
        if self.cache().published_queues.contains(&table.id()) {
            return Ok(true);
        }
        let key = format!("synod/tasks/{}/partitions", &table.name[QUEUE_PREFIX.len()..]);
        let found = Box::pin(self.kv.get(key)).await;
        let (_, count) = found.map_err(|error| TableError::from(error).into_retryable())?;
        let is_published = count.is_some_and(|own| own.value == table.partitions.len().to_string());
        if is_published {
            self.cache().published_queues.insert(table.id());
        }
        Ok(is_published)
    }

    async fn call_queue_group(
        &self,
        name: &str,
        group: GroupId,
        call: LeaderCall,
    ) -> Result<Answer> {
        let answer = self.call_partition(name, group, call).await?;
        Answer::from_bytes(answer).map_err(|_| TableError::unexpected())
    }

    async fn create_queue(&self, name: String, partitions: u32) -> Result<Answer> {
        ensure((1..=MAX_QUEUE_PARTITIONS).contains(&partitions), || {
            format!("a queue can have at most {MAX_QUEUE_PARTITIONS} partitions")
        })?;
        self.check_versions("cannot use partitions of task queues").await?;
        let (replicas, config) = (Settings::default().replicas, Default::default());
        let new = NewTopic { table: name.clone(), partitions, replicas, config };
        match self.create_internal(&[(PartitionKind::TASKS, new)]).await.remove(0) {
            Ok(()) | Err(TableError::Exists(_)) => {}
            Err(error) => return Err(error),
        }
        let table = self.refresh(&name).await?;
        let all = self.queue_statuses(&table, LeaderCall::Read(Query::Status.to_bytes())).await?;
        ensure(all.iter().all(|status| !status.is_closed), || {
            "the queue's partitions are being removed: set their number to 0 to finish that".into()
        })?;
        ensure(all.len() == partitions as usize, || {
            format!("the queue already has {} partitions: set their number to 0 first", all.len())
        })?;
        Ok(Answer::Done)
    }

    /// A partition that is closed and empty stays empty.
    async fn remove_queue(&self, name: &str) -> Result<Answer> {
        let table = self.refresh(name).await?;
        let all = self.queue_statuses(&table, LeaderCall::Write(Command::Close.to_bytes())).await?;
        let left: u64 = all.iter().map(|own| own.ready + own.later + own.running + own.dead).sum();
        ensure(left == 0, || {
            format!(
                "the partitions take no new tasks now, but still hold {left}: repeat this when \
                 those have succeeded or were canceled"
            )
        })?;
        self.remove_topic(name, table.partitions[0].group).await?;
        Ok(Answer::Done)
    }

    async fn queue_statuses(&self, table: &Table, call: LeaderCall) -> Result<Vec<Status>> {
        let ask =
            async |group| match self.call_queue_group(&table.name, group, call.clone()).await? {
                Answer::Status(status) => Ok(status),
                _ => Err(TableError::unexpected()),
            };
        let calls = Vec::from_iter(table.partitions.iter().map(|own| ask(own.group)));
        try_join_all(calls).await
    }
}
