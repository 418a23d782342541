//! Serves the calls of clients to a task queue's partitions, and wakes the queue's workers.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use futures_util::future::select_ok;
use synod_base::checksum::crc32c;
use synod_base::{FormatVersion, GroupId, NodeId, Wire, lock};
use synod_client::{ClientError, Consistency, Kv};
use synod_request::groups::{BackupCall, Call, LeaderCall, Outcome};
use synod_request::kv::{KeyRange, PutRequest, RangeRequest};
use synod_request::tasks::{
    Answer, Command, Ending, Item, Place, Query, QueueCall, QueuedTask, State, Suspects,
};
use tokio::sync::OwnedMutexGuard;
use tokio::time::Instant;

use super::Router;
use super::queue_storage::{BEING_MOVED, OpenQueue};
use super::records::{decode_table, key_of};
use super::rows::LockWait;
use crate::error::{TableError, ensure};
use crate::queue_layout::{WAKE_KEY, queue_key};
use crate::snapshot::tagged;
use crate::table::{QUEUE_PREFIX, Table, queue_table};
use crate::transaction::{HeldTask, TxnFinish, check_task_name};

type Result<T> = std::result::Result<T, TableError>;

/// What the calls of one router share.
#[derive(Debug, Default)]
pub(super) struct QueueCache {
    /// By queue: held while its table is created.
    creating: Mutex<BTreeMap<String, Weak<tokio::sync::Mutex<()>>>>,
    /// By queue: when this router has last added a task, if that was recently.
    added_at: Mutex<BTreeMap<String, Instant>>,
}

#[derive(Clone, Copy, PartialEq)]
enum CallKind {
    /// It adds tasks without a look at the queue's keys, and has a small result.
    Submission,
    /// Any other write with a small result.
    Small,
    /// Its result may contain tasks.
    Other,
}

impl QueueCache {
    pub fn creating(&self, queue: &str) -> impl Future<Output = OwnedMutexGuard<()>> + use<> {
        let mut all = lock(&self.creating);
        all.retain(|_, mutex| mutex.strong_count() > 0);
        let mutex = all.get(queue).and_then(Weak::upgrade).unwrap_or_default();
        all.insert(queue.into(), Arc::downgrade(&mutex));
        mutex.lock_owned()
    }
}

impl Router {
    pub(super) async fn call_queue(&self, queue: &str, call: QueueCall) -> Result<Answer> {
        check_task_name("a queue name", queue)?;
        let done = |()| Answer::Done;
        let result = match call {
            QueueCall::Create(count) => {
                return Box::pin(self.create_queue(queue, count)).await.map(done);
            }
            QueueCall::Remove => Box::pin(self.remove_queue(queue)).await.map(done),
            QueueCall::RequireFormat5 => {
                self.require_format(FormatVersion::V5, "task options").await.map(done)
            }
            QueueCall::RequireFormat(number) => {
                self.require_format(FormatVersion(number), "task options").await.map(done)
            }
            QueueCall::Upgrade => {
                self.require_format(FormatVersion::V6, FEATURE).await?;
                return Box::pin(self.upgrade_queue(queue)).await.map(done);
            }
            QueueCall::Open => return self.add_tasks(queue, Vec::new(), 0).await,
            QueueCall::Add { tasks, submitted_ms } => {
                return self.add_tasks(queue, tasks, submitted_ms).await;
            }
            QueueCall::Write { partition, command } => {
                let answer = self.write_queue(queue, partition, command, false).await;
                answer.map(Answer::without_features)
            }
            QueueCall::WriteWithFeatures { partition, command } => {
                self.write_queue(queue, partition, command, true).await
            }
            QueueCall::Read { partition, query } => {
                self.read_partition(queue, partition, query).await.map(Answer::without_features)
            }
            QueueCall::ReadWithFeatures { partition, query } => {
                self.read_partition(queue, partition, query).await
            }
        };
        match result {
            Err(TableError::NoSuchTable(_)) => Ok(Answer::Nothing),
            Ok(Answer::Closed) => {
                Box::pin(self.on_closed_queue(queue)).await?;
                Err(TableError::Unavailable(BEING_MOVED.into()))
            }
            result => result,
        }
    }

    /// Answers `Nothing` if the queue stores its tasks in its keys.
    async fn add_tasks(
        &self,
        queue: &str,
        tasks: Vec<QueuedTask>,
        submitted_ms: u64,
    ) -> Result<Answer> {
        if !self.confirm_format(FormatVersion::V6).await? {
            return Ok(Answer::Nothing);
        }
        if !tasks.is_empty() {
            self.check_queue_quota(queue, size_of_tasks(&tasks)).await?;
        }
        let table = queue_table(queue);
        let (context, mut ids) = (self.retry_context(&table), Vec::new());
        for task in &tasks {
            ids.extend(task.reserves_id().then_some(task.id.as_str()));
            ids.extend(task.features.after.iter().map(String::as_str));
        }
        loop {
            let open = self.open_queue(queue, &ids, None).await?;
            if open.layout.partitioned().is_none() {
                return Ok(Answer::Nothing);
            }
            let Some(first) = tasks.first() else { return Ok(Answer::Done) };
            let (mut tasks, names) = (tasks.clone(), &open.names_in_keys);
            for task in &mut tasks {
                if names.contains_key(&task.id) {
                    return Ok(Answer::Duplicate { due_ms: 0 });
                }
                task.features.after.retain(|id| names.get(id) != Some(&true));
                if let Some(id) = task.features.after.iter().find(|id| names.contains_key(*id)) {
                    return Ok(Answer::DependencyInKeys(id.clone()));
                }
            }
            let partition = match first.needs_first_partition() {
                true => 0,
                false => crc32c(first.id.as_bytes()) % open.layout.partitions,
            };
            let now_ms = self.clock().wait().await?.as_millis() as u64;
            let call = LeaderCall::Write(Command::Add { tasks, submitted_ms, now_ms }.to_bytes());
            match self.call_by_index(&table, partition, call, CallKind::Small).await {
                Ok(Answer::Closed) | Err(TableError::NoSuchTable(_)) => {
                    Box::pin(self.on_closed_queue(queue)).await?;
                    context.backoff(BEING_MOVED).await?;
                }
                Ok(Answer::Done) => {
                    self.wake_workers(queue);
                    return Ok(Answer::Done);
                }
                result => return result,
            }
        }
    }

    /// `is_current` says that the client knows the features of format 6.
    async fn write_queue(
        &self,
        queue: &str,
        partition: u32,
        command: Command,
        is_current: bool,
    ) -> Result<Answer> {
        use Command::{Add, ClaimWithin, Decide, Finish, Import, Prepare};
        ensure(
            !matches!(command, Add { .. } | ClaimWithin { .. } | Prepare { .. } | Decide { .. }),
            || "only a node can send this command to a queue".into(),
        )?;
        if matches!(command, Finish { .. } | Import { .. }) {
            self.require_format(FormatVersion::V6, FEATURE).await?;
        }
        let format = match self.kv.node().summary() {
            Some(summary) if summary.format >= FormatVersion::V6 => summary.format,
            _ => Box::pin(self.roster()).await?.format,
        };
        let mut command = command.for_format(format);
        if format >= FormatVersion::V6 {
            match self.with_features(queue, partition, command, is_current).await? {
                Some(changed) => command = changed,
                None => return Ok(Answer::Tasks(Vec::new())),
            }
        }
        if let Finish { now_ms, .. } | Import { now_ms, .. } = &mut command {
            *now_ms = self.clock().wait().await?.as_millis() as u64;
        }
        if let Command::Submit { tasks, .. } | Command::SubmitIndexed { tasks, .. } = &command {
            self.check_queue_quota(queue, size_of_tasks(tasks)).await?;
        }
        if let Import { item, .. } = &command
            && !Box::pin(self.admit_import(queue, item)).await?
        {
            return Ok(Answer::Nothing);
        }
        let kind = match command {
            Command::Submit { .. } | Command::SubmitIndexed { .. } => CallKind::Submission,
            Command::End(_) | Finish { .. } => CallKind::Small,
            _ => CallKind::Other,
        };
        let call = LeaderCall::Write(command.to_bytes());
        let answer = match self.call_by_index(&queue_table(queue), partition, call, kind).await {
            // `Nothing` would tell the importer that the partition has the task.
            Err(TableError::NoSuchTable(_)) if matches!(command, Import { .. }) => {
                return Err(TableError::Unavailable(BEING_MOVED.into()));
            }
            answer => answer?,
        };
        if is_current && matches!(command, Command::Retry { .. } | Import { .. }) {
            self.wake_workers(queue);
        }
        Ok(answer)
    }

    /// Checks an import against the team's quota. Returns false if the item must be skipped.
    async fn admit_import(&self, queue: &str, item: &Item) -> Result<bool> {
        let (bytes, is_scheduled) = match item {
            Item::Task { task, .. } => (task.payload.len(), task.features.is_scheduled),
            Item::Success { result, .. } => (result.len(), false),
        };
        let checked = self.check_queue_quota(queue, (item.id().len() + bytes) as u64).await;
        if checked.is_ok() || !is_scheduled {
            return checked.map(|()| true);
        }
        // A schedule's task only moves from a key that already counts, and workers need it to move. If that
        // key is gone, another importer was faster.
        let fired = KeyRange::one(queue_key(queue, &format!("fired/{}", item.id())));
        Ok(self.read_ranges([fired], 0).await?.iter().any(|key| key.value.len() >= bytes))
    }

    /// The form of a command for partitions that take all tasks. `None` for a claim that must get nothing.
    async fn with_features(
        &self,
        queue: &str,
        partition: u32,
        command: Command,
        is_current: bool,
    ) -> Result<Option<Command>> {
        let (id, limit, now_ms, suspects) = match &command {
            Command::Claim { id, limit, now_ms } => (*id, *limit, *now_ms, Suspects::TakeOne),
            Command::ClaimSkipping { id, limit, now_ms, suspects } => {
                (*id, *limit, *now_ms, *suspects)
            }
            Command::End(endings) if !is_current => {
                let forced = Box::pin(self.forced_cancellation(queue, partition, endings)).await?;
                return Ok(forced.or(Some(command)));
            }
            _ => return Ok(Some(command)),
        };
        let OpenQueue { layout, is_worker_lost, .. } =
            self.read_queue(queue, &[], Some(id.worker)).await?;
        // Without partitions, the queue has been deleted, and its table is about to be removed.
        let Some(storage) = layout.partitioned() else {
            return Ok((layout.partitions > 0).then_some(command));
        };
        // The tasks of a worker without a registration would count as lost.
        let may_claim =
            !is_worker_lost && self.admit_worker(queue, &layout, storage, is_current).await?;
        let limits = layout.limits;
        Ok(may_claim.then_some(Command::ClaimWithin { id, limit, now_ms, suspects, limits }))
    }

    /// A client of 0.4.0 cancels a running task by writing a marker and ending the attempt. For a named task,
    /// that would record a success.
    async fn forced_cancellation(
        &self,
        queue: &str,
        partition: u32,
        endings: &[Ending],
    ) -> Result<Option<Command>> {
        let [Ending { key, id, failure: None, .. }] = endings else { return Ok(None) };
        let markers = KeyRange::prefix(queue_key(queue, &format!("canceled/{id}@")));
        let markers = self.read_ranges([markers], 0).await?;
        if markers.is_empty() {
            return Ok(None);
        }
        let found = self.read_partition(queue, partition, Query::Find(id.clone())).await?;
        let Answer::Found { task, .. } = found else { return Ok(None) };
        let marker = queue_key(queue, &format!("canceled/{id}@{}", task.due_ms));
        let is_canceled = task.reserves_id() && markers.iter().any(|found| found.key == marker);
        Ok(is_canceled.then(|| Command::Cancel { key: key.clone(), id: id.clone() }))
    }

    pub(super) async fn read_partition(
        &self,
        queue: &str,
        partition: u32,
        mut query: Query,
    ) -> Result<Answer> {
        if let Query::Result { now_ms, .. } = &mut query {
            *now_ms = self.request_time_ms(true).await?;
        }
        match query {
            Query::Find(_) if !self.has_format(FormatVersion::V5).await => {
                return Ok(Answer::NotIndexed);
            }
            Query::List { state: State::Waiting, .. }
            | Query::Result { .. }
            | Query::Canceled(_)
            | Query::Export { .. }
            | Query::Open => {
                self.require_format(FormatVersion::V6, FEATURE).await?;
            }
            _ => {}
        }
        let call = LeaderCall::Read(query.to_bytes());
        self.call_by_index(&queue_table(queue), partition, call, CallKind::Other).await
    }

    /// The usual way to find a step's task: it is running in a partition with features, which this router
    /// knows. The transaction checks its worker's lease.
    #[doc(hidden)]
    pub async fn find_running(&self, attempt: &TxnFinish) -> Option<HeldTask> {
        let name = queue_table(&attempt.queue);
        let count = self.cache().tables.get(&name)?.1.partitions.len() as u32;
        let find = async |partition| {
            let query = Query::Find(attempt.id.clone());
            match self.read_partition(&attempt.queue, partition, query).await {
                Ok(Answer::Found { task, place: Place::HeldBy(worker), .. })
                    if task.features.started_ms > 0 =>
                {
                    Ok(HeldTask { instance: 0, partition: Some(partition), worker: Some(worker) })
                }
                // The caller then looks everywhere, and reports what does not respond.
                _ => Err(()),
            }
        };
        let calls = (0..count).map(|partition| Box::pin(find(partition)));
        Some(select_ok(Vec::from_iter(calls)).await.ok()?.0)
    }

    /// Answers from any replica as it is, which needs no leader.
    #[doc(hidden)]
    pub async fn read_queue_stale(
        &self,
        queue: &str,
        partition: u32,
        query: &Query,
    ) -> Result<Answer> {
        let range = KeyRange::one(key_of(&queue_table(queue)));
        let request = RangeRequest { range, ..RangeRequest::default() };
        let (_, found) = self.kv.range(request, Consistency::Serializable).await?;
        let table = found.kvs.first().map(decode_table).transpose()?;
        let Some(partition) =
            table.and_then(|table| table.partitions.get(partition as usize).cloned())
        else {
            return Ok(Answer::Nothing);
        };
        let (group, number) = (partition.group, NEXT_VIEW.fetch_add(1, Ordering::Relaxed));
        let backup = tagged((self.clock().now_ms() << 12).wrapping_add(number).to_be_bytes());
        for node in [NodeId::NONE].into_iter().chain(partition.nodes) {
            let call = |call| self.call(node, Call::Backup { backup, call });
            if call(BackupCall::Capture(group)).await.is_ok() {
                let answer = call(BackupCall::Export { group, request: query.to_bytes() }).await;
                // If this fails, the view expires.
                let _released_or_not = call(BackupCall::Release).await;
                if let Ok(Outcome::Answer(answer)) = answer {
                    return Answer::from_bytes(answer).map_err(|_| TableError::unexpected());
                }
            }
        }
        Err(TableError::Unavailable(format!("no replica of queue {queue} responds")))
    }

    /// Idle workers poll ever more slowly, so the first task after a pause is announced. If that fails, they
    /// find it with their next poll.
    pub(super) fn wake_workers(&self, queue: &str) {
        self.announce(queue);
        let (mut recent, now) = (lock(&self.queues.added_at), Instant::now());
        if let Some(at) = recent.get_mut(queue)
            && now - std::mem::replace(at, now) < PAUSE
        {
            return;
        }
        recent.retain(|_, at| now - *at < PAUSE);
        recent.insert(queue.into(), now);
        let (kv, queue) = (self.kv.clone(), queue.to_owned());
        tokio::spawn(async move {
            let range = KeyRange::prefix(queue_key(&queue, "worker/"));
            let workers = RangeRequest { range, count_only: true, ..RangeRequest::default() };
            if kv.range(workers, Consistency::Serializable).await?.1.count > 0 {
                kv.put(PutRequest { key: queue_key(&queue, WAKE_KEY), ..Default::default() })
                    .await?;
            }
            Ok::<(), ClientError>(())
        });
    }

    /// A partition is never reported missing because of a stale cache.
    async fn call_by_index(
        &self,
        name: &str,
        index: u32,
        call: LeaderCall,
        kind: CallKind,
    ) -> Result<Answer> {
        let (mut table, mut is_fresh) = (self.retry_context(name).table().await?, false);
        loop {
            let is_usable = kind != CallKind::Submission || self.is_queue_published(&table).await?;
            let result = match table.partitions.get(index as usize).filter(|_| is_usable) {
                Some(partition) => {
                    self.call_queue_group(
                        name,
                        partition.group,
                        call.clone(),
                        kind != CallKind::Other,
                    )
                    .await
                }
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
        let key = queue_key(&table.name[QUEUE_PREFIX.len()..], "partitions");
        let found = Box::pin(self.kv.get(key)).await;
        let (_, count) = found.map_err(|error| TableError::from(error).into_retryable())?;
        let is_published = count.is_some_and(|own| own.value == table.partitions.len().to_string());
        if is_published {
            self.cache_mut().published_queues.insert(table.id());
        }
        Ok(is_published)
    }

    /// It waits while a transaction has locked the call's task.
    pub(super) async fn call_queue_group(
        &self,
        name: &str,
        group: GroupId,
        call: LeaderCall,
        may_combine: bool,
    ) -> Result<Answer> {
        let mut wait = LockWait::new(self.retry_context(name), group);
        loop {
            let answer = self.call_partition_with(name, group, call.clone(), may_combine).await?;
            match Answer::from_bytes(answer).map_err(|_| TableError::unexpected())? {
                Answer::Locked(holder) => Box::pin(wait.pause(holder)).await?,
                answer => return Ok(answer),
            }
        }
    }
}

fn size_of_tasks(tasks: &[QueuedTask]) -> u64 {
    tasks.iter().map(|task| (task.id.len() + task.payload.len()) as u64).sum()
}

/// With the time, it gives concurrent reads different views, also through several routers.
static NEXT_VIEW: AtomicU64 = AtomicU64::new(0);

const FEATURE: &str = "queues whose partitions take all tasks";
/// After this time without a task, a worker's polls are about as far apart.
const PAUSE: Duration = Duration::from_millis(25);
