//! Takes, reads, renews and releases the snapshot of a table input.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use synod_tables::{Ask, Page, Reply, SnapshotCall, Span, TableError, TableSnapshot};
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::stores::ClusterData;

pub(super) struct Snapshot {
    data: ClusterData,
    table: String,
    pub views: TableSnapshot,
    is_lost: AtomicBool,
}

/// Renews a snapshot until it is dropped. The snapshot then expires, unless another process renews it.
pub(crate) struct Renewal {
    snapshot: Arc<Snapshot>,
    task: JoinHandle<()>,
    runtime: Handle,
}

/// A table's snapshot for a reader outside a job. It is renewed on the runtime that took it.
pub struct HeldSnapshot(Renewal);

impl Snapshot {
    pub fn new(data: &ClusterData, table: &str, views: TableSnapshot) -> Arc<Self> {
        Arc::new(Snapshot { data: data.clone(), table: table.into(), views, is_lost: false.into() })
    }

    pub async fn take(data: &ClusterData, table: &str) -> Result<Arc<Self>, TableError> {
        let call = || SnapshotCall::Take { seed: fastrand::u64(..) };
        match ask_with_retries(data, table, TAKE_TIMEOUT, &call).await? {
            Reply::Snapshot(views) => Ok(Snapshot::new(data, table, views)),
            _ => Err(super::unexpected()),
        }
    }

    pub async fn scan(&self, span: &Span) -> Result<Page, TableError> {
        let call = || SnapshotCall::Scan { snapshot: self.views.clone(), span: span.clone() };
        self.read_page(&call).await
    }

    async fn read_page(&self, call: &dyn Fn() -> SnapshotCall) -> Result<Page, TableError> {
        ask_with_retries(&self.data, &self.table, SCAN_TIMEOUT, call).await.and_then(super::page_of)
    }

    /// Records that current rows are read in its place.
    pub fn give_up(&self) {
        self.is_lost.store(true, Relaxed);
    }

    pub fn is_lost(&self) -> bool {
        self.is_lost.load(Relaxed)
    }

    /// A missed renewal shows in a later scan, and a missed release ends with the expiry.
    async fn notify(&self, call: fn(TableSnapshot) -> SnapshotCall) {
        let ask = Ask::Snapshot { table: self.table.clone(), call: call(self.views.clone()) };
        drop(timeout(RENEWAL_INTERVAL, (self.data.ask_tables)(ask)).await);
    }
}

impl Renewal {
    pub(super) fn start(snapshot: Arc<Snapshot>, runtime: &Handle) -> Self {
        let own = snapshot.clone();
        let task = runtime.spawn(async move {
            loop {
                own.notify(SnapshotCall::Renew).await;
                sleep(RENEWAL_INTERVAL).await;
            }
        });
        Renewal { snapshot, task, runtime: runtime.clone() }
    }

    pub async fn release(self) {
        self.snapshot.notify(SnapshotCall::Release).await;
    }

    pub(super) fn release_blocking(self) {
        self.runtime.clone().block_on(self.release());
    }
}

impl HeldSnapshot {
    /// Retries for the length of several elections.
    pub async fn take(data: &ClusterData, table: &str) -> Result<Self, TableError> {
        Ok(HeldSnapshot(Renewal::start(Snapshot::take(data, table).await?, &Handle::current())))
    }

    /// The first rows of the span.
    pub async fn scan(&self, span: &Span) -> Result<Page, TableError> {
        self.0.snapshot.scan(span).await
    }

    /// Like [`HeldSnapshot::scan`], and each value is an encoded `ExpiringValue`.
    pub async fn scan_with_deadlines(&self, span: &Span) -> Result<Page, TableError> {
        let snapshot = &self.0.snapshot;
        let call = || SnapshotCall::ScanWithDeadlines {
            snapshot: snapshot.views.clone(),
            span: span.clone(),
        };
        snapshot.read_page(&call).await
    }

    /// Frees the snapshot before it would expire.
    pub async fn release(self) {
        self.0.release().await;
    }
}

impl Drop for Renewal {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn ask_with_retries(
    data: &ClusterData,
    table: &str,
    limit: Duration,
    call: &dyn Fn() -> SnapshotCall,
) -> Result<Reply, TableError> {
    let started_at = Instant::now();
    loop {
        let why = match (data.ask_tables)(Ask::Snapshot { table: table.into(), call: call() }).await
        {
            Ok(Reply::NoSnapshot(why))
            | Err(TableError::Unavailable(why) | TableError::Unknown(why)) => why,
            result => return result,
        };
        if started_at.elapsed() >= limit {
            return Err(TableError::Unavailable(why));
        }
        // Writers get time between the pauses, and two exports of one table drift apart.
        sleep(started_at.elapsed() / 4 + Duration::from_millis(fastrand::u64(10..100))).await;
    }
}

/// Covers several elections.
const TAKE_TIMEOUT: Duration = Duration::from_secs(15);
const SCAN_TIMEOUT: Duration = Duration::from_secs(5);
/// Nodes keep a view for a minute.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(10);
