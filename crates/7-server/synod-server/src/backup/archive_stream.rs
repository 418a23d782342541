//! Streams a backup of the whole cluster from this node, at the pace of its reader.
//!
//! A task captures the cluster and fetches the partitions' views from their nodes. A blocking thread exports
//! this node's view of the key-value store, and compresses everything.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, join_all, try_join_all};
use synod_archive::{BackupRequest, Manifest, Message, Record};
use synod_backup::ExportError;
use synod_base::{NodeId, Revision};
use synod_client::NodeHandle;
use synod_node::{Request, Response};
use synod_request::groups::PartitionKind;
use synod_request::kv::KeyValue;
use synod_storage::engine::{Engine, EngineRead};
use synod_tables::{CATALOG_PREFIX, Capture, Router, Section, TableError};
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{Instant, sleep, timeout};

use super::archive_writer::ArchiveWriter;
use super::catalog::catalog_records;
use super::sending::SendingError;

/// Backups that one node streams at a time.
pub(crate) const MAX_BACKUPS: usize = 2;

type View = Box<dyn EngineRead + Send>;
type Sending = BoxFuture<'static, Result<(), TableError>>;

/// Takes backups. It checks no permissions.
#[derive(Clone)]
pub(crate) struct Backups {
    pub engine: Arc<dyn Engine>,
    node: NodeHandle,
    pub router: Router,
    stop: watch::Receiver<bool>,
    pub(super) permits: Arc<Semaphore>,
}

impl Backups {
    pub(crate) fn new(
        engine: Arc<dyn Engine>,
        node: NodeHandle,
        router: Router,
        stop: watch::Receiver<bool>,
    ) -> Self {
        Backups { engine, node, router, stop, permits: Arc::new(Semaphore::new(MAX_BACKUPS)) }
    }

    /// Starts a backup. Dropping the receiver cancels it.
    pub(crate) fn stream(&self, request: BackupRequest) -> mpsc::Receiver<Message> {
        self.spawn(|backups, out| Box::pin(async move { backups.send(request, out).await }))
    }

    /// Fails unless a backup could now capture every partition in full. This reads no data.
    pub(crate) async fn check_partitions(&self) -> Result<(), TableError> {
        let (capture, ()) = self.router.capture(fastrand::u64(..), |_| ()).await?;
        self.router.release(&capture).await;
        Ok(())
    }

    /// Runs `send` until the node stops. Its error becomes the last message.
    pub(super) fn spawn(
        &self,
        send: impl FnOnce(Self, mpsc::Sender<Message>) -> Sending,
    ) -> mpsc::Receiver<Message> {
        let (sender, messages) = mpsc::channel(MAX_QUEUED);
        let (sent, mut stop) = (send(self.clone(), sender.clone()), self.stop.clone());
        tokio::spawn(async move {
            let result = tokio::select! {
                result = sent => result,
                _ = stop.wait_for(|stop| *stop) => Err(unavailable("the node is shutting down")),
            };
            if let Err(error) = result {
                drop(timeout(READER_TIMEOUT, sender.send(Err(error))).await);
            }
        });
        messages
    }

    async fn send(
        &self,
        request: BackupRequest,
        out: mpsc::Sender<Message>,
    ) -> Result<(), TableError> {
        let permit = self.permits.clone().try_acquire_owned();
        let permit = permit.map_err(|_| unavailable(BUSY))?;
        let (manifest, view) = self.capture(&request).await?;
        let view = (!matches!(request, BackupRequest::StaleTable(_))).then_some(view);
        let capture = manifest.capture.clone();
        let (records, compressed) = start_file(manifest, view, permit, out);
        let fetched = async {
            self.fetch_partitions(&capture, &records).await?;
            records.send(None).await.map_err(|_| reader_gone())
        };
        let renew = async {
            loop {
                sleep(RENEW_INTERVAL).await;
                self.router.renew(&capture).await;
            }
        };
        let fetched = tokio::select! { fetched = fetched => fetched, never = renew => never };
        drop(records);
        self.router.release(&capture).await;
        compressed.await.map_err(unavailable)?.map_err(unavailable).and(fetched)
    }

    pub(super) async fn capture(
        &self,
        request: &BackupRequest,
    ) -> Result<(Manifest, View), TableError> {
        let (Ok((header, Response::Status(status))), Ok((_, Response::Consensus(protocol)))) =
            (self.node.request(Request::Status).await, self.node.request(Request::Consensus).await)
        else {
            return Err(unavailable("the node is shutting down or overloaded"));
        };
        let clock = self.node.clock();
        // A stale backup must work without a majority.
        if !matches!(request, BackupRequest::Stale | BackupRequest::StaleTable(_)) {
            clock.wait().await.map_err(unavailable)?;
        }
        let view = |revision: Revision| (revision, clock.now_ms(), self.engine.snapshot());
        let (capture, (revision, time, view)) = match request {
            BackupRequest::Consistent => {
                self.router.capture_available(fastrand::u64(..), view).await?
            }
            BackupRequest::Stale | BackupRequest::StaleTable(_) => {
                let (revision, time, view) = view(header.revision);
                let view = view.map_err(unavailable)?;
                let (capture, view) = self.capture_node(header.member, request, view).await?;
                (capture, (revision, time, Ok(view)))
            }
        };
        let intact = capture.partitions.iter().filter(|own| !own.is_damaged());
        let partition_bytes: u64 = intact.map(|own| own.bytes).sum();
        let manifest = Manifest {
            time_ms: time,
            cluster: header.cluster.0,
            revision: revision.0.unsigned_abs(),
            is_stale: *request != BackupRequest::Consistent,
            protocol,
            // The node's own size includes its replicas, which in a small cluster are all partitions.
            expected_bytes: status.stored_bytes.max(partition_bytes),
            capture,
        };
        Ok((manifest, view.map_err(unavailable)?))
    }

    /// The catalog comes from the view, because a node that restarted without a leader serves no reads.
    async fn capture_node(
        &self,
        node: NodeId,
        request: &BackupRequest,
        view: View,
    ) -> Result<(Capture, View), TableError> {
        let read = spawn_blocking(move || (catalog_records(&*view), view));
        let (records, view) = read.await.map_err(unavailable)?;
        let mut records = records.map_err(unavailable)?;
        if let BackupRequest::StaleTable(name) = request {
            records.retain(|record| record.key[CATALOG_PREFIX.len()..] == *name.as_bytes());
        }
        let mut capture =
            self.router.capture_node(fastrand::u64(..), node, records.clone()).await?;
        // The permission to read a table's rows does not cover Redis keys.
        if let BackupRequest::StaleTable(name) = request
            && capture.catalog.table(name)?.kind() != PartitionKind::ROWS
        {
            self.router.release(&capture).await;
            let why = format!("table {name} has no rows; use `synod backups create --stale`");
            return Err(TableError::Invalid(why));
        }
        self.add_other_nodes(&mut capture, node, records).await;
        Ok((capture, view))
    }

    /// Takes the partitions of which `node` has no intact replica from the other nodes that respond.
    async fn add_other_nodes(&self, capture: &mut Capture, node: NodeId, records: Vec<KeyValue>) {
        let mut claims = capture.catalog.claims();
        claims.retain(|claim| capture.partition(claim.group).is_none_or(|view| view.is_damaged()));
        let lacking = BTreeSet::from_iter(claims.iter().map(|claim| claim.group));
        let mut hosts = BTreeSet::from_iter(claims.into_iter().flat_map(|claim| claim.nodes));
        hosts.remove(&node);
        let ask = |host| self.router.capture_node(capture.id, host, records.clone());
        let answers = join_all(Vec::from_iter(hosts.iter().copied().map(ask))).await;
        let mut asked = Capture { id: capture.id, ..Capture::default() };
        for (host, answer) in hosts.into_iter().zip(answers) {
            match answer {
                Ok(other) => asked.partitions.extend(other.partitions),
                Err(error) => tracing::warn!("a stale copy does without member {host}: {error}"),
            }
        }
        let views = &mut capture.partitions;
        views.extend(asked.partitions.iter().filter(|view| lacking.contains(&view.group)));
        views.sort_by_key(|view| {
            (view.group, view.is_damaged(), Reverse((view.position.term, view.position.index)))
        });
        views.dedup_by_key(|view| view.group);
        let used = capture.nodes();
        asked.partitions.retain(|view| !used.contains(&view.node));
        self.router.release(&asked).await;
    }

    /// Reads from all nodes at once, one chunk at a time from each.
    async fn fetch_partitions(
        &self,
        capture: &Capture,
        records: &mpsc::Sender<Option<Record>>,
    ) -> Result<(), TableError> {
        let fetch = async |node, section: Section| {
            let mut throttle = Throttle::default();
            for partition in capture.partitions.iter().filter(|own| own.node == node) {
                let mut next = Some(section.start());
                while let Some(from) = next {
                    let pairs;
                    let started_at = Instant::now();
                    (pairs, next) =
                        self.router.read_captured(capture.id, partition, section, from).await?;
                    if !pairs.is_empty() {
                        throttle.after_read(started_at.elapsed()).await;
                        let record = Record::Partition { group: partition.group, pairs };
                        records.send(Some(record)).await.map_err(|_| reader_gone())?;
                    }
                }
            }
            Ok::<(), TableError>(())
        };
        for section in [Section::Metadata, Section::Data] {
            let fetches: Vec<_> = capture.nodes().into_iter().map(|n| fetch(n, section)).collect();
            try_join_all(fetches).await?;
        }
        Ok(())
    }
}

/// Pauses between the reads from one node. A busy node takes longer to read, and so gets longer pauses.
#[derive(Default)]
pub(super) struct Throttle {
    owed: Duration,
    /// Timers are coarser than a pause, so what was slept in excess counts towards the next ones.
    slept: Duration,
}

impl Throttle {
    pub async fn after_read(&mut self, took: Duration) {
        self.owed += (2 * took).min(MAX_PAUSE);
        if self.owed > self.slept {
            let started_at = Instant::now();
            sleep(self.owed - self.slept).await;
            self.slept += started_at.elapsed().min(4 * MAX_PAUSE);
        }
    }
}

/// Runs [`write_file`] on a blocking thread.
pub(super) fn start_file(
    manifest: Manifest,
    view: Option<View>,
    permit: OwnedSemaphorePermit,
    out: mpsc::Sender<Message>,
) -> (mpsc::Sender<Option<Record>>, JoinHandle<Result<(), SendingError>>) {
    let (records, to_compress) = mpsc::channel(MAX_QUEUED);
    let compressed = spawn_blocking(move || {
        let _permit = permit;
        write_file(&manifest, view, to_compress, out)
    });
    (records, compressed)
}

/// `None` in `records` completes the file. If the channel closes before that, the file has no end.
fn write_file(
    manifest: &Manifest,
    view: Option<View>,
    mut records: mpsc::Receiver<Option<Record>>,
    messages: mpsc::Sender<Message>,
) -> Result<(), SendingError> {
    let mut sink = |bytes| send(&messages, bytes);
    let mut writer = ArchiveWriter::start(manifest, &mut sink).map_err(ExportError::Io)?;
    if let Some(view) = view {
        writer.key_value_store(&*view)?;
    }
    while let Some(record) = records.blocking_recv() {
        let Some(record) = record else { return Ok(writer.finish().map_err(ExportError::Io)?) };
        writer.record(&record).map_err(ExportError::Io)?;
    }
    Ok(())
}

fn send(messages: &mpsc::Sender<Message>, bytes: Bytes) -> io::Result<()> {
    match Handle::current().block_on(timeout(READER_TIMEOUT, messages.send(Ok(bytes)))) {
        Ok(Ok(())) => Ok(()),
        _ => Err(io::Error::other(READER_GONE)),
    }
}

pub(super) fn reader_gone() -> TableError {
    unavailable(READER_GONE)
}

pub(super) fn unavailable(why: impl ToString) -> TableError {
    TableError::Unavailable(why.to_string())
}

pub(super) const BUSY: &str = "this node is already taking two backups";
const READER_GONE: &str = "the client stopped reading";

/// Records that wait for compression, and blocks that wait for the reader.
const MAX_QUEUED: usize = 8;
/// For a chunk of 128 KiB.
const MAX_PAUSE: Duration = Duration::from_millis(1);
const RENEW_INTERVAL: Duration = Duration::from_secs(10);

/// Views keep the engine from freeing disk space, so a reader that takes nothing for this long loses them.
const READER_TIMEOUT: Duration = Duration::from_secs(60);
