//! Reads of tasks and jobs take several requests at one revision, which a compaction may remove meanwhile.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};

use synod::client::{
    Answer, ClientError, Consistency, Deleted, Embedded, Kv, LeaseGranted, LeaseTimeToLive,
    WatchSpec, Watcher,
};
use synod::server::{Server, ServerOptions, read_jobs};
use synod::tasks::{NewTask, Queue, TaskState};
use synod_base::{LeaseId, Revision};
use synod_client::retry_if_compacted;
use synod_request::kv::{
    Command, DeleteRangeRequest, KeyValue, PutRequest, RangeRequest, RangeResult, Refusal,
    TxnRequest, TxnResult,
};
use synod_request::{Request, RequestError};
use tempfile::TempDir;

#[tokio::test]
async fn tasks_and_jobs_are_read_although_a_compaction_removes_the_first_revision() {
    let data = TempDir::new().unwrap();
    let server = Server::start(ServerOptions::new(data.path(), "n1")).unwrap();
    let kv = Compacting::new(Embedded::new(server.node().clone()));
    let queue = Queue::new(&kv, "mails").unwrap();
    let id = queue.submit(NewTask::new("first")).await.unwrap();
    assert_eq!(kv.with_compaction(queue.counts()).await.unwrap().ready, 1);
    assert_eq!(kv.with_compaction(queue.list(TaskState::Ready, 9)).await.unwrap().len(), 1);
    assert!(kv.with_compaction(queue.get(&id)).await.unwrap().is_some());
    kv.with_compaction(read_jobs(&kv)).await.unwrap();
    server.stop().unwrap();
}

#[tokio::test]
async fn a_read_that_every_compaction_interrupts_ends_with_advice() {
    let compacted = || RequestError::Refused(Refusal::Compacted { compacted: Revision(7) });
    let read = || async { Err::<(), _>(ClientError::Request(compacted())) };
    let error = retry_if_compacted(read, |error| Some(error)).await.unwrap_err().to_string();
    assert!(error.contains("each of 5 attempts") && error.contains("--keep-history"), "{error}");
}

/// A store that can hold a range at an explicit revision until it has compacted that revision.
#[derive(Clone)]
struct Compacting {
    store: Embedded,
    holds_next_range: Arc<AtomicBool>,
    refusals: Arc<AtomicUsize>,
}

impl Compacting {
    fn new(store: Embedded) -> Self {
        Compacting { store, holds_next_range: Arc::default(), refusals: Arc::default() }
    }

    /// Runs a read, of which exactly one request must fail because of a compaction.
    async fn with_compaction<T>(&self, read: impl Future<Output = T>) -> T {
        self.holds_next_range.store(true, SeqCst);
        let result = Box::pin(read).await;
        assert_eq!(self.refusals.swap(0, SeqCst), 1, "the compaction did not interrupt the read");
        result
    }

    async fn compact(&self) {
        let put = PutRequest { key: "other".into(), ..PutRequest::default() };
        let revision = self.store.put(put).await.unwrap().0.revision;
        self.store.node().request(Request::Write(Command::Compact { revision })).await.unwrap();
    }
}

impl Kv for Compacting {
    async fn range(&self, request: RangeRequest, consistency: Consistency) -> Answer<RangeResult> {
        let is_held = request.revision.0 > 0 && self.holds_next_range.swap(false, SeqCst);
        if is_held {
            self.compact().await;
        }
        let answer = self.store.range(request, consistency).await;
        self.refusals.fetch_add(usize::from(is_held && answer.is_err()), SeqCst);
        answer
    }

    async fn put(&self, request: PutRequest) -> Answer<Option<KeyValue>> {
        self.store.put(request).await
    }

    async fn delete(&self, request: DeleteRangeRequest) -> Answer<Deleted> {
        self.store.delete(request).await
    }

    async fn txn(&self, request: TxnRequest) -> Answer<TxnResult> {
        self.store.txn(request).await
    }

    async fn lease_grant(&self, id: LeaseId, ttl_seconds: i64) -> Answer<LeaseGranted> {
        self.store.lease_grant(id, ttl_seconds).await
    }

    async fn lease_revoke(&self, id: LeaseId) -> Answer<()> {
        self.store.lease_revoke(id).await
    }

    async fn lease_keep_alive(&self, id: LeaseId) -> Answer<i64> {
        self.store.lease_keep_alive(id).await
    }

    async fn lease_time_to_live(&self, id: LeaseId, keys: bool) -> Answer<LeaseTimeToLive> {
        self.store.lease_time_to_live(id, keys).await
    }

    async fn watch(&self, spec: WatchSpec) -> Result<Watcher, ClientError> {
        self.store.watch(spec).await
    }
}
