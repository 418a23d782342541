//! [`Partitions`]: sends calls to the partitions of one queue, with the rights of its `Kv`.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, join_all};
use synod_base::checksum::crc32c;
use synod_base::{FormatVersion, Revision, lock};
use synod_client::kv::Backend;
use synod_client::{ClientError, Happened, NodeHandle, Remote, RequestError};
use synod_request::auth::Identity;
use synod_request::tasks::{
    Answer, ClaimId, Command, Features, MAX_TASKS, Query, QueueCall, QueuedTask, Suspects,
};
use synod_tables::{Ask, Reply, Router, TableError, Tables};
use tokio::time::Instant;

use super::endings::PendingEndings;
use crate::claim::Claim;
use crate::record::TaskRecord;
use crate::txn::Change;

pub(super) type Result<T> = std::result::Result<T, ClientError>;

pub(crate) struct Partitions {
    queue: String,
    /// `None` for a `Kv` that a program has implemented itself.
    pub(super) transport: Option<Transport>,
    /// For submissions, with the time when it was read.
    pub(super) recent_count: Mutex<Option<(Instant, u32)>>,
    /// When the node has last said that the queue uses its keys.
    pub(super) in_keys_at: Mutex<Option<Instant>>,
    /// The condition of a write to the keys, from when the layout was last read.
    pub(super) if_in_keys: Mutex<Option<Change>>,
    /// When a node has last served a call only in the form of 0.4.0.
    older_node_at: Mutex<Option<Instant>>,
    /// Reads need no leader, and may be stale.
    pub(super) reads_stale: AtomicBool,
    pub(super) endings: PendingEndings,
    /// The highest that the cluster has confirmed.
    format: AtomicU32,
}

pub(super) enum Transport {
    /// The router has all rights, so each call is authorized for `user` first.
    Node {
        user: NodeHandle,
        router: Box<Router>,
    },
    Remote(Remote),
}

impl Partitions {
    /// For the tasks that this node adds. `None` outside a node.
    pub fn listen(&self) -> Option<synod_tables::Listener> {
        let Some(Transport::Node { router, .. }) = &self.transport else { return None };
        Some(router.listen(&self.queue))
    }

    pub fn new(queue: &str, backend: Option<Backend<'_>>, router: Option<&Router>) -> Arc<Self> {
        let transport = backend.map(|backend| match backend {
            Backend::Remote(remote) => Transport::Remote(remote.clone()),
            Backend::Node(user) => {
                let own = || Router::new(user.on_behalf_of(Identity::Node));
                let router = Box::new(router.cloned().unwrap_or_else(own));
                Transport::Node { user: user.clone(), router }
            }
        });
        let (recent_count, in_keys_at, if_in_keys, older_node_at, reads_stale, endings, format) =
            Default::default();
        let queue = queue.into();
        Arc::new(Partitions {
            queue,
            transport,
            recent_count,
            in_keys_at,
            if_in_keys,
            older_node_at,
            reads_stale,
            endings,
            format,
        })
    }

    pub fn queue(&self) -> &str {
        &self.queue
    }

    /// For settings that an older node would drop or ignore when it hands out tasks.
    pub async fn require_format(&self, format: FormatVersion, feature: &str) -> Result<()> {
        let FormatVersion(number) = format;
        if self.transport.is_none() || self.format.load(Ordering::Relaxed) >= number {
            return Ok(());
        }
        let call = match format {
            FormatVersion::V5 => QueueCall::RequireFormat5,
            _ => QueueCall::RequireFormat(number),
        };
        match self.call(call).await {
            Err(error) if is_refusal(&error) => Err(ClientError::Status {
                code: "InvalidArgument".into(),
                message: format!(
                    "cannot use {feature} before the cluster has format {number}: upgrade all \
                     members, and run `synod upgrade finish`"
                ),
                happened: Happened::No,
            }),
            result => result.map(|_| _ = self.format.fetch_max(number, Ordering::Relaxed)),
        }
    }

    /// Stores tasks in one of `count` partitions. False if that has certainly not taken them.
    pub async fn submit(&self, count: u32, tasks: &[TaskRecord], now_ms: u64) -> Result<bool> {
        if count == 0 || self.transport.is_none() {
            return Ok(false);
        }
        let partition = crc32c(tasks[0].id.as_bytes()) % count;
        let tasks = tasks.iter().cloned().map(to_queued).collect();
        match self.write(partition, Command::Submit { tasks, now_ms }).await {
            Ok(answer) => Ok(answer == Answer::Done),
            Err(ClientError::Status { code, happened: Happened::No, .. }) if code == TRANSIENT => {
                Ok(false)
            }
            Err(error) => Err(error),
        }
    }

    /// After an unknown outcome, the tasks stay claimed until the claim is undone or its lease ends.
    /// `None` is the answer to [`Suspects::Report`].
    pub async fn claim(
        &self,
        partition: u32,
        id: ClaimId,
        wanted: usize,
        suspects: Suspects,
        now_ms: u64,
    ) -> Result<Option<Vec<Claim>>> {
        let limit = wanted.min(MAX_TASKS) as u32;
        let command = Command::ClaimIsolated { id, limit, now_ms, suspects };
        let answer = match self.write(partition, command.clone()).await {
            Err(error) if is_refusal(&error) => {
                self.write(partition, command.for_format(FormatVersion::V4)).await?
            }
            answer => answer?,
        };
        Ok((answer != Answer::Suspect).then(|| claims_in(partition, answer)))
    }

    pub fn write(&self, partition: u32, command: Command) -> BoxFuture<'_, Result<Answer>> {
        Box::pin(self.call_with_features(move |is_known| match (is_known, command.clone()) {
            (true, command) => QueueCall::WriteWithFeatures { partition, command },
            (false, command) => QueueCall::Write { partition, command },
        }))
    }

    pub fn read(&self, partition: u32, query: Query) -> BoxFuture<'_, Result<Answer>> {
        Box::pin(self.call_with_features(move |is_known| match (is_known, query.clone()) {
            (true, query) => QueueCall::ReadWithFeatures { partition, query },
            (false, query) => QueueCall::Read { partition, query },
        }))
    }

    /// `form` gives the call for a node that knows the features of format 6, or for one that does not. Any
    /// queue may get them at any time.
    async fn call_with_features(&self, form: impl Fn(bool) -> QueueCall) -> Result<Answer> {
        if lock(&self.older_node_at).is_some_and(|at| at.elapsed() < MAX_OLDER_NODE_AGE) {
            return self.call(form(false)).await;
        }
        match self.call(form(true)).await {
            Err(error) if is_refusal(&error) => {
                let answer = self.call(form(false)).await?;
                *lock(&self.older_node_at) = Some(Instant::now());
                Ok(answer)
            }
            result => result,
        }
    }

    pub async fn read_all(&self, count: u32, query: Query) -> Vec<Result<Answer>> {
        join_all((0..count).map(|partition| self.read(partition, query.clone()))).await
    }

    pub fn call(&self, call: QueueCall) -> BoxFuture<'_, Result<Answer>> {
        Box::pin(async move {
            let queue = self.queue.clone();
            let reply = match &self.transport {
                Some(Transport::Remote(remote)) => remote.ask(Ask::Queue { queue, call }).await,
                Some(Transport::Node { user, router }) => {
                    user.authorize(call.needs(&queue)).await?;
                    match &call {
                        QueueCall::Read { partition, query }
                        | QueueCall::ReadWithFeatures { partition, query }
                            if self.reads_stale.load(Ordering::Relaxed) =>
                        {
                            let read = Box::pin(router.read_queue_stale(&queue, *partition, query));
                            read.await.map(Reply::Queue)
                        }
                        _ => router.ask(Ask::Queue { queue, call }).await,
                    }
                }
                None => {
                    return Err(refusal("a queue with partitions needs `Remote` or `Embedded`"));
                }
            };
            match reply.map_err(to_client_error)? {
                Reply::Queue(answer) => Ok(answer),
                _ => Err(ClientError::UnexpectedAnswer { request: "a call to a queue" }),
            }
        })
    }
}

/// An error that a retry does not help.
pub(super) fn refusal(why: &str) -> ClientError {
    to_client_error(TableError::Invalid(why.into()))
}

/// A node before 0.4.0 responds in this way to a call that it does not know.
pub(super) fn is_refusal(error: &ClientError) -> bool {
    matches!(error, ClientError::Status { code, happened: Happened::No, .. } if code == REFUSED)
}

pub(super) fn to_client_error(error: TableError) -> ClientError {
    let happened = error.happened();
    let (code, message) = match error {
        TableError::NoRoom => return RequestError::DiskFull.into(),
        TableError::Unavailable(why) | TableError::Unknown(why) => (TRANSIENT, why),
        TableError::Forbidden(why) => ("PermissionDenied", why),
        other => (REFUSED, other.to_string()),
    };
    ClientError::Status { code: code.into(), message, happened }
}

pub(super) fn claims_in(partition: u32, answer: Answer) -> Vec<Claim> {
    let (partition, mod_revision) = (Some(partition), Revision(0));
    tasks_in(answer).map(|(key, task)| Claim { task, key, mod_revision, partition }).collect()
}

/// A partition that has been removed has none.
pub(super) fn tasks_in(answer: Answer) -> impl Iterator<Item = (Bytes, TaskRecord)> {
    let tasks = if let Answer::Tasks(tasks) = answer { tasks } else { Vec::new() };
    tasks.into_iter().map(|(key, task)| (key, from_queued(task)))
}

pub(crate) fn to_queued(task: TaskRecord) -> QueuedTask {
    let TaskRecord { is_named, timeout_ms, started_ms, after, .. } = task;
    QueuedTask {
        id: task.id,
        payload: task.payload,
        priority: task.priority.into(),
        due_ms: task.due_ms,
        begun: task.begun,
        attempts: task.attempts,
        backoff_ms: task.backoff_ms,
        error: task.error,
        traceparent: task.traceparent,
        features: Features { is_named, is_scheduled: false, timeout_ms, started_ms, after },
    }
}

pub(crate) fn from_queued(task: QueuedTask) -> TaskRecord {
    let Features { is_named, timeout_ms, started_ms, after, .. } = task.features;
    TaskRecord {
        id: task.id,
        is_named,
        payload: task.payload,
        priority: task.priority as u8,
        due_ms: task.due_ms,
        begun: task.begun,
        attempts: task.attempts,
        backoff_ms: task.backoff_ms,
        after,
        error: task.error,
        traceparent: task.traceparent,
        timeout_ms,
        started_ms,
        instance: 0,
    }
}

/// gRPC's code for a failure that is worth a retry.
const TRANSIENT: &str = "Unavailable";
const REFUSED: &str = "FailedPrecondition";
const MAX_OLDER_NODE_AGE: Duration = Duration::from_secs(1);
