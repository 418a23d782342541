//! [`Bases`]: makes backups the bases of the continuous backup, and deletes what has left its window.
//!
//! A scheduled backup becomes a base if the last one is old enough. If the chain needs a base in between, it
//! gets a backup of its own, so that the schedule and its retention are not affected.

use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use synod_archive::{BackupError, ChainStore, Chains, Listed, Record};
use synod_client::{Consistency, Embedded, Kv};
use synod_node::StoreReplay;
use synod_recovery::{BaseName, CHAIN_KEY, CapturedBase, Chain, LogStore, PendingBase, ShipError};
use synod_request::kv::{KeyRange, RangeRequest};
use synod_request::logs::COORDINATION;
use synod_storage::engine::{EngineError, EngineRead};
use synod_tables::{Capture, Section};
use tokio::runtime::Handle;
use tokio::time::sleep;

use crate::backup::Backups;

pub(super) struct Bases {
    pub window: Duration,
    pub location: String,
    pub key_file: Option<PathBuf>,
    pub kv: Embedded,
    pub backups: Backups,
}

/// A base whose backup is being taken.
pub(super) struct Begun {
    pub store: ChainStore,
    pending: PendingBase,
}

/// It lets the export of the key-value store and the writing of the file fail with one type.
struct ExportFailure(BackupError);

impl From<EngineError> for ExportFailure {
    fn from(error: EngineError) -> Self {
        ExportFailure(BackupError::Unavailable(error.to_string()))
    }
}

impl Bases {
    /// Whether the chain needs a base, as far as this node knows.
    pub async fn is_needed(&self) -> bool {
        let request = RangeRequest { range: KeyRange::one(CHAIN_KEY), ..RangeRequest::default() };
        let Ok((header, found)) = self.kv.range(request, Consistency::Serializable).await else {
            return false;
        };
        let chain = found.kvs.first().and_then(|record| Chain::decode(&record.value));
        chain.is_some_and(|chain| chain.id.cluster == header.cluster.0 && chain.needs_base())
    }

    pub async fn wait_until_needed(&self) {
        while !self.is_needed().await {
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Call it before a backup. `None` if that need not become a base.
    pub async fn begin(&self, is_scheduled: bool) -> Result<Option<Begun>, ShipError> {
        let Some(chain) = Chain::load(&self.kv).await?.0 else { return Ok(None) };
        let now = self.kv.cluster_clock().wait().await?;
        // A daily schedule is a little early as often as it is late.
        let max_age = self.window.min(MAX_BASE_AGE) * 9 / 10;
        let is_old = chain
            .base
            .as_ref()
            .is_some_and(|base| now >= Duration::from_millis(base.time_ms) + max_age);
        if !(chain.needs_base() || (is_scheduled && is_old)) {
            return Ok(None);
        }
        let store = ChainStore::open(&self.location, self.key_file.clone()).await?;
        if store.key_id() != chain.key_id {
            let why = "the log files have another key than this node's --backup-key-file";
            return Err(ShipError::Location(why.into()));
        }
        Ok(Some(Begun { pending: PendingBase::begin(&chain, &store).await?, store }))
    }

    /// Stores the base file for a backup that was saved. A backup that was taken only for this is deleted if
    /// it cannot be a base.
    pub async fn finish(
        &self,
        begun: Begun,
        backup: &Listed,
        owns_backup: bool,
    ) -> Result<(), ShipError> {
        let Begun { store, pending } = begun;
        let (name, size_bytes) =
            match Box::pin(self.store_base(&store, pending, backup, owns_backup)).await {
                Ok(stored) => stored,
                Err(error) if owns_backup => {
                    let path = backup.path.clone();
                    store.call(move |chains| chains.delete_backup(&path)).await?;
                    return Err(error);
                }
                Err(error) => return Err(error),
            };
        PendingBase::record(&self.kv, &name, size_bytes + backup.bytes).await?;
        tracing::info!("saved the base {name}");
        let (id, from_ms) =
            (name.chain, name.time_ms.saturating_sub(self.window.as_millis() as u64));
        match store.call(move |chains| chains.prune(&name, from_ms)).await {
            Ok(Some(first_ms)) => {
                drop(Chain::update(&self.kv, id, |chain| chain.forget_before(first_ms)).await?)
            }
            Ok(None) => {}
            Err(error) => {
                return Err(ShipError::Location(format!("cannot delete old log files: {error}")));
            }
        }
        Ok(())
    }

    async fn store_base(
        &self,
        store: &ChainStore,
        pending: PendingBase,
        backup: &Listed,
        owns_backup: bool,
    ) -> Result<(BaseName, u64), ShipError> {
        let manifest =
            backup.manifest.as_ref().map_err(|error| ShipError::Location(error.to_string()))?;
        if manifest.is_partial() {
            let gaps = manifest.gaps().join("; ");
            return Err(ShipError::Location(format!("a partial backup cannot be a base: {gaps}")));
        }
        let Backups { router, engine, .. } = &self.backups;
        let source = (Chains::stem_of(&backup.path), &manifest.capture);
        let captured =
            pending.capture(router, &self.kv, source, owns_backup, |_| engine.snapshot());
        let CapturedBase { name, header, rest, store: view } = captured.await?;
        let (backups, views, runtime, stored_name) =
            (self.backups.clone(), rest.clone(), Handle::current(), name.clone());
        let written = store.call(move |chains| {
            let view = view.map_err(|error| ExportFailure::from(error).0)?;
            chains.write_base(&stored_name, &header, &mut |write| {
                write_store(&*view, write)?;
                write_partitions(&backups, &views, &runtime, write)
            })
        });
        let renew = async {
            loop {
                sleep(RENEW_INTERVAL).await;
                router.renew(&rest).await;
            }
        };
        let written = tokio::select! { written = written => written, never = renew => never };
        router.release(&rest).await;
        Ok((name, written?))
    }
}

type Sink<'a> = &'a mut dyn FnMut(&Record) -> Result<(), BackupError>;

fn write_store(view: &dyn EngineRead, write: Sink<'_>) -> Result<(), BackupError> {
    let mut add =
        |pairs| write(&Record::Partition { group: COORDINATION, pairs }).map_err(ExportFailure);
    StoreReplay::export(view, &mut add).map_err(|failure| failure.0)
}

fn write_partitions(
    backups: &Backups,
    views: &Capture,
    runtime: &Handle,
    write: Sink<'_>,
) -> Result<(), BackupError> {
    for &partition in &views.partitions {
        // The last section has no end, so this reads both.
        let mut next = Some(Bytes::new());
        while let Some(from) = next {
            let (router, id) = (backups.router.clone(), views.id);
            // If the runtime shuts down, a task is cancelled, whereas a timer on this thread would panic.
            let read = runtime.spawn(async move {
                router.read_captured(id, &partition, Section::Data, from).await
            });
            let pairs;
            (pairs, next) =
                runtime.block_on(read).map_err(|error| BackupError::Io(error.into()))??;
            write(&Record::Partition { group: partition.group, pairs })?;
        }
    }
    Ok(())
}

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const RENEW_INTERVAL: Duration = Duration::from_secs(10);
const MAX_BASE_AGE: Duration = Duration::from_hours(24);
